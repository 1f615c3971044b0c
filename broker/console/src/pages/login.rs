//! The login form.

use maud::{Markup, html};

use crate::components::{Level, frame, notice};

pub(crate) struct LoginForm<'a> {
    /// Whether the listener takes a user and a password.
    pub password: bool,
    /// Whether it takes a token.
    pub token: bool,
    pub user: &'a str,
    /// Where the browser goes after the login.
    pub next: &'a str,
    pub error: Option<&'a str>,
}

pub(crate) fn render(form: &LoginForm<'_>) -> Markup {
    let way = |fields: Markup, button: &str, is_first: bool| {
        html! {
            form method="post" action="/login" {
                input type="hidden" name="next" value=(form.next);
                div.body {
                    @if let Some(error) = form.error.filter(|_| is_first) { (notice(Level::Bad, html! { (error) })) }
                    (fields)
                }
                footer { button.button.primary[is_first] { (button) } }
            }
        }
    };
    let password = html! {
        div.field {
            label for="user" { "User" }
            input #user name="user" value=(form.user) required autocomplete="username" autocapitalize="off"
                spellcheck="false" autofocus[form.user.is_empty()];
        }
        div.field {
            label for="password" { "Password" }
            input #password name="password" type="password" required autocomplete="current-password"
                autofocus[!form.user.is_empty()];
        }
    };
    let token = html! {
        div.field {
            label for="token" { "OAuth token" }
            textarea #token name="token" rows="3" required autocomplete="off" spellcheck="false"
                autofocus[!form.password] {

            }
        }
    };
    let body = html! {
        section.panel.sheet {
            header { h1 { "Log in" } }
            @if form.password { (way(password, "Log in", true)) }
            @if form.token { (way(token, "Log in with the token", !form.password)) }
        }
        p.muted.centre { "Use the credentials of a Kafka client. Its ACLs apply." }
    };
    frame::alone("Log in", body)
}
