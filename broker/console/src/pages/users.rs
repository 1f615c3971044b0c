//! The users that have a password, and the forms that set and delete one.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_base::security::scram::{ITERATIONS, ScramMechanism};
use chronik_client::admin;
use maud::{Html, html};
use serde::Serialize;

use crate::components::form::{self, Emphasis, Field, Form};
use crate::components::table::{self, Column};
use crate::components::{Icon, command, empty, head, tabs, text};
use crate::failure::Failure;
use crate::listing::{Listing, Words};
use crate::params::Url;
use crate::view::{Action, Context, Outcome, Page, View};

/// What a change of users or ACLs needs.
pub(super) const ALTER_CLUSTER: [(AclOperation, Resource<'_>); 1] =
    [(AclOperation::Alter, Resource::Cluster)];

/// The title and the tabs of the section Access.
pub(super) fn header(cx: &Context<'_>, action: Html) -> Html {
    let views = [
        ("Users", "/users"),
        ("ACLs", "/acls"),
        ("Quotas", "/quotas"),
    ];
    html! {
        (head("Access", html! {}, action))
        (tabs(cx, &views.map(|(label, path)| (label, Url::new(path)))))
    }
}

#[derive(Serialize)]
struct User {
    name: String,
    mechanisms: Vec<&'static str>,
}

#[derive(Serialize)]
pub(crate) struct Users {
    users: Listing<User>,
}

impl View for Users {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let (mut users, words) = (
            admin::list_users(&cx.viewer.client).await?,
            Words::new(cx.params()),
        );
        users.retain(|it| words.are_in(&[&it.name]));
        let users = Listing::new(cx.params(), users)?.map(|it| User {
            mechanisms: it.credentials.iter().map(|(it, _)| it.name()).collect(),
            name: it.name,
        });
        Ok(Self { users })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let create = form::button(
            cx,
            "Create user",
            Emphasis::Primary,
            &Url::new("/user/set"),
            &ALTER_CLUSTER,
        );
        let columns = [
            Column::text("User"),
            Column::text("Mechanisms"),
            Column::actions(),
        ];
        let row = |it: &User| {
            let url = |path| Url::new(path).with("user", &it.name);
            html! {
                tr data-key=(it.name) {
                    td {
                        a href=(Url::new("/acls").with("q", format!("User:{}", it.name))) title="Show its ACLs" {
                            (text::name(&it.name))
                        }
                    }
                    td { @for mechanism in &it.mechanisms { span.tag { (mechanism) } } }
                    td {
                        div.actions {
                            (form::button(
                                cx,
                                "Change password",
                                Emphasis::Plain,
                                &url("/user/set").with("existing", true),
                                &ALTER_CLUSTER,
                            ))
                            (form::button(cx, "Delete", Emphasis::Danger, &url("/user/delete"), &ALTER_CLUSTER))
                        }
                    }
                }
            }
        };
        let explanation = "Users with a password for SCRAM or PLAIN appear here. Those with a token \
                           or a certificate need no entry.";
        let if_empty = empty(
            Icon::Access,
            "No users",
            explanation,
            html! { (create) (command(cx, "user create alice")) },
        );
        let body = html! {
            (header(cx, create))
            section.panel {
                (table::filter(cx, "Filter users", html! {}))
                (table::list(cx, "user", &self.users, &columns, row, if_empty))
            }
        };
        Page::live("Users", body)
    }
}

/// The mechanisms and iterations of a user; none if there is no such user.
async fn credentials(cx: &Context<'_>, user: &str) -> Result<Vec<(ScramMechanism, u32)>, Failure> {
    let mut users = admin::list_users(&cx.viewer.client).await?.into_iter();
    Ok(users
        .find(|it| it.name == user)
        .map_or_default(|it| it.credentials))
}

fn no_user(user: &str) -> Failure {
    Failure::not_found(format!("There is no user {user}."))
}

/// Creates a user, or with `existing` changes the password of one.
#[derive(Serialize)]
pub(crate) struct SetPassword {
    existing: bool,
}

impl View for SetPassword {
    fn load(cx: &Context<'_>) -> impl Future<Output = Result<Self, Failure>> + Send {
        std::future::ready(Ok(Self {
            existing: cx.params().flag("existing"),
        }))
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let fields = html! {
            (form::operator_warning(cx, "ChronikUser"))
            @if self.existing {
                p {
                    "The old password of " (text::name(cx.params().text("user")))
                        " stops working, and its console sessions end."
                }
            } @else {
                (Field::new(cx, "user", "Name").required().input())
            }
            (Field::new(cx, "password", "Password").hint("The cluster keeps only its salted hashes.").password())
        };
        let (title, subject): (_, &[&str]) = if self.existing {
            ("Change password", &["user", "existing"])
        } else {
            ("Create user", &[])
        };
        Form::new(cx, title, subject, Url::new("/users")).page(cx, fields)
    }
}

impl Action for SetPassword {
    const DONE: &'static str = "The password was set.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let (user, password) = (cx.params().name("user")?, cx.params().name("password")?);
        let mut credentials = credentials(cx, user).await?;
        match (cx.params().flag("existing"), credentials.is_empty()) {
            (true, true) => return Err(no_user(user)),
            (false, false) => return Err(Failure::invalid("user", "exists already")),
            (false, true) => {
                credentials = ScramMechanism::VALUES
                    .map(|it| (it, *ITERATIONS.start()))
                    .to_vec();
            }
            (true, false) => {}
        }
        for credential in credentials {
            admin::set_credential(&cx.viewer.client, user, credential, password).await?;
        }
        Ok(Url::new("/users").into())
    }
}

#[derive(Serialize)]
pub(crate) struct Delete {
    user: String,
    #[serde(skip)]
    credentials: Vec<(ScramMechanism, u32)>,
}

impl View for Delete {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let user = cx.params().name("user")?.to_owned();
        let credentials = credentials(cx, &user).await?;
        if credentials.is_empty() {
            return Err(no_user(&user));
        }
        Ok(Self { user, credentials })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let fields = html! {
            (form::operator_warning(cx, "ChronikUser"))
            p { (text::name(&self.user)) " can no longer log in with a password. Its ACLs and quotas stay." }
            (form::confirmation(cx, &self.user))
        };
        Form::new(cx, "Delete user", &["user"], Url::new("/users"))
            .destructive()
            .page(cx, fields)
    }
}

impl Action for Delete {
    const DONE: &'static str = "The user was deleted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        form::check_confirmation(cx, cx.params().name("user")?)?;
        let Self { user, credentials } = Self::load(cx).await?;
        for (mechanism, _) in credentials {
            admin::delete_credential(&cx.viewer.client, &user, mechanism).await?;
        }
        Ok(Url::new("/users").into())
    }
}
