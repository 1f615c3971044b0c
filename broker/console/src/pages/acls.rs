//! The ACLs, and the forms that add and remove one.

use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, CLUSTER_NAME, PatternType,
    ResourcePattern, ResourceType, WILDCARD,
};
use chronik_client::admin;
use maud::{Html, html};
use serde::Serialize;

use super::users::{ALTER_CLUSTER, header};
use crate::components::form::{self, Emphasis, Field, Form};
use crate::components::table::{self, Column};
use crate::components::{Icon, Level, empty, notice, state, text};
use crate::failure::Failure;
use crate::listing::{Listing, Words};
use crate::params::{Params, Url};
use crate::view::{Action, Context, Outcome, Page, View};

/// The parameters that describe an ACL, in the order of [`Acl::values`].
const PARAMETERS: [&str; 7] = [
    "principal",
    "permission",
    "operation",
    "resource_type",
    "pattern",
    "name",
    "host",
];

#[derive(Serialize)]
struct Acl {
    principal: String,
    permission: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    pattern: &'static str,
    name: String,
    host: String,
}

impl From<&AclBinding> for Acl {
    fn from(AclBinding { pattern, entry }: &AclBinding) -> Self {
        Self {
            principal: entry.principal.as_str().to_owned(),
            permission: entry.permission_type.name(),
            operation: entry.operation.name(),
            resource_type: pattern.resource_type.name(),
            pattern: pattern.pattern_type.name(),
            name: pattern.name.to_string(),
            host: entry.host.to_string(),
        }
    }
}

impl Acl {
    fn values(&self) -> [&str; 7] {
        [
            &self.principal,
            self.permission,
            self.operation,
            self.resource_type,
            self.pattern,
            &self.name,
            &self.host,
        ]
    }

    fn permission(&self) -> Html {
        if self.permission == AclPermissionType::Deny.name() {
            state(Level::Bad, "Deny")
        } else {
            state(Level::Good, "Allow")
        }
    }

    fn resource(&self) -> Html {
        html! {
            span.muted { (self.resource_type.to_lowercase().replace('_', " ")) " " }
            (text::name(&self.name))
            @if self.pattern == PatternType::Prefixed.name() { span.tag { "prefix" } }
        }
    }
}

fn binding(params: &Params) -> Result<AclBinding, Failure> {
    /// Kafka's name of a kind, in any case.
    fn kind<T>(
        params: &Params,
        name: &str,
        default: Option<T>,
        parse: fn(&str) -> Option<T>,
    ) -> Result<T, Failure> {
        let kind = params.get(name).map_or(default, parse);
        kind.ok_or_else(|| Failure::invalid(name, "is missing or unknown"))
    }
    let resource_type = kind(params, "resource_type", None, ResourceType::from_name)?;
    let name = match params.get("name") {
        None if resource_type == ResourceType::Cluster => CLUSTER_NAME,
        _ => params.name("name")?,
    };
    let principal = match params.name("principal")? {
        typed if typed.contains(':') => typed
            .parse()
            .map_err(|why| Failure::invalid("principal", &format!("is not valid: {why}")))?,
        user => Principal::user(user),
    };
    Ok(AclBinding {
        pattern: ResourcePattern {
            resource_type,
            pattern_type: kind(
                params,
                "pattern",
                Some(PatternType::Literal),
                PatternType::from_name,
            )?,
            name: name.into(),
        },
        entry: AccessControlEntry {
            principal,
            host: params.get("host").unwrap_or(WILDCARD).into(),
            operation: kind(params, "operation", None, AclOperation::from_name)?,
            permission_type: kind(
                params,
                "permission",
                Some(AclPermissionType::Allow),
                AclPermissionType::from_name,
            )?,
        },
    })
}

#[derive(Serialize)]
pub(crate) struct Acls {
    has_authorizer: bool,
    acls: Listing<Acl>,
}

impl View for Acls {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let has_authorizer = cx.viewer.about.has_authorizer;
        let bindings = if has_authorizer {
            admin::list_acls(&cx.viewer.client).await?
        } else {
            Vec::new()
        };
        let words = Words::new(cx.params());
        let mut rows: Vec<_> = bindings
            .iter()
            .map(Acl::from)
            .filter(|it| words.are_in(&it.values()))
            .collect();
        rows.sort_by(|a, b| {
            (&a.principal, a.resource_type, &a.name).cmp(&(&b.principal, b.resource_type, &b.name))
        });
        Ok(Self {
            has_authorizer,
            acls: Listing::new(cx.params(), rows)?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        if !self.has_authorizer {
            let explanation = "Every client may do everything. To enforce ACLs, set \
                               authorizer.class.name on all nodes.";
            let body = empty(
                Icon::Access,
                "The cluster has no authorizer",
                explanation,
                html! {},
            );
            return Page::fixed(
                "ACLs",
                html! { (header(cx, html! {})) section.panel { (body) } },
            );
        }
        let add = form::button(
            cx,
            "Add ACL",
            Emphasis::Primary,
            &Url::new("/acl/create"),
            &ALTER_CLUSTER,
        );
        let mut columns = [
            "Principal",
            "Permission",
            "Operation",
            "Resource",
            "From host",
        ]
        .map(Column::text)
        .to_vec();
        columns.push(Column::actions());
        let row = |it: &Acl| {
            let values = PARAMETERS.into_iter().zip(it.values());
            let url = values.fold(Url::new("/acl/delete"), |url, (name, value)| {
                url.with(name, value)
            });
            html! {
                tr data-key=(url) {
                    td { (text::name(&it.principal)) }
                    td { (it.permission()) }
                    td.mono { (it.operation) }
                    td { (it.resource()) }
                    td { @if it.host == WILDCARD { span.muted { "any" } } @else { (text::name(&it.host)) } }
                    td { div.actions { (form::button(cx, "Remove", Emphasis::Danger, &url, &ALTER_CLUSTER)) } }
                }
            }
        };
        let explanation = "An ACL allows or denies one operation on a topic, a group or the cluster. \
                           Super users need none.";
        let if_empty = empty(Icon::Access, "No ACLs", explanation, add.clone());
        let body = html! {
            (header(cx, add))
            section.panel {
                (table::filter(cx, "Filter by principal or resource", html! {}))
                (table::list(cx, "ACL", &self.acls, &columns, row, if_empty))
            }
        };
        Page::live("ACLs", body)
    }
}

#[derive(Serialize)]
pub(crate) struct Create {
    operations: Vec<&'static str>,
}

impl View for Create {
    fn load(_: &Context<'_>) -> impl Future<Output = Result<Self, Failure>> + Send {
        let is_usable = |it: &&AclOperation| {
            !matches!(
                it,
                AclOperation::CreateTokens | AclOperation::DescribeTokens
            )
        };
        let operations = AclOperation::VALUES
            .iter()
            .filter(is_usable)
            .map(|it| it.name())
            .collect();
        std::future::ready(Ok(Self { operations }))
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let operations: Vec<_> = self.operations.iter().map(|it| (*it, *it)).collect();
        let types = [
            ("TOPIC", "Topic"),
            ("GROUP", "Group"),
            ("TRANSACTIONAL_ID", "Transactional id"),
            ("CLUSTER", "Cluster"),
        ];
        let fields = html! {
            (form::operator_warning(cx, "ChronikUser"))
            div.fields {
                (Field::new(cx, "principal", "Principal").required().placeholder("User:alice or Group:sales").input())
                (Field::new(cx, "host", "From host").placeholder("any").input())
            }
            div.fields {
                (Field::new(cx, "permission", "Permission").select(&[("ALLOW", "Allow"), ("DENY", "Deny")]))
                (Field::new(cx, "operation", "Operation").initial("READ").select(&operations))
            }
            div.fields {
                (Field::new(cx, "resource_type", "Resource").select(&types))
                (Field::new(cx, "pattern", "Its name").select(&[("LITERAL", "Is"), ("PREFIXED", "Begins with")]))
            }
            (Field::new(cx, "name", "Name or prefix").hint("* stands for all. The cluster needs no name.").input())
        };
        Form::new(cx, "Add ACL", &[], Url::new("/acls")).page(cx, fields)
    }
}

impl Action for Create {
    const DONE: &'static str = "The ACL was added.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let binding = binding(cx.params())?;
        let (resource, operation) = (binding.pattern.resource_type, binding.entry.operation);
        if operation != AclOperation::All && !resource.operations().contains(&operation) {
            return Err(Failure::invalid(
                "operation",
                &format!("does not exist for {resource}, so the ACL would have no effect"),
            ));
        }
        admin::create_acls(&cx.viewer.client, &[binding]).await?;
        Ok(Url::new("/acls").into())
    }
}

#[derive(Serialize)]
pub(crate) struct Delete {
    acl: Acl,
}

impl View for Delete {
    fn load(cx: &Context<'_>) -> impl Future<Output = Result<Self, Failure>> + Send {
        std::future::ready(binding(cx.params()).map(|it| Self {
            acl: Acl::from(&it),
        }))
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let it = &self.acl;
        let fields = html! {
            (form::operator_warning(cx, "ChronikUser"))
            dl.facts {
                dt { "Principal" } dd { (text::name(&it.principal)) }
                dt { "Permission" } dd { (it.permission()) }
                dt { "Operation" } dd.mono { (it.operation) }
                dt { "Resource" } dd { (it.resource()) }
                dt { "From host" } dd { (text::name(&it.host)) }
            }
            @if cx.viewer.principals().any(|own| own.as_str() == it.principal) {
                (notice(Level::Warning, html! { "This is one of your own ACLs." }))
            }
        };
        Form::new(cx, "Remove ACL", &PARAMETERS, Url::new("/acls"))
            .destructive()
            .page(cx, fields)
    }
}

impl Action for Delete {
    const DONE: &'static str = "The ACL was removed.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        admin::delete_acls(&cx.viewer.client, &[binding(cx.params())?]).await?;
        Ok(Url::new("/acls").into())
    }
}
