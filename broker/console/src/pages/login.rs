//! The login form.

use maud::{Html, html};

use crate::components::{Level, frame, notice, text};

pub(crate) struct LoginForm<'a> {
    /// Whether the listener takes a user and a password.
    pub password: bool,
    /// Whether it takes a token.
    pub token: bool,
    /// Where single sign-on begins, if there is any.
    pub provider_url: Option<String>,
    pub user: &'a str,
    /// Where the browser goes after the login.
    pub next: &'a str,
    pub error: Option<&'a str>,
}

pub(crate) fn render(form: &LoginForm<'_>) -> Html {
    let has_provider = form.provider_url.is_some();
    let way = |fields: Html, button: &str, is_first: bool| {
        html! {
            form method="post" action="/login" {
                input type="hidden" name="next" value=(form.next);
                div.body { (fields) }
                footer { button.button.primary[is_first] { (button) } }
            }
        }
    };
    let password = html! {
        div.field {
            label for="user" { "User" }
            input #user name="user" value=(form.user) required autocomplete="username" autocapitalize="off"
                spellcheck="false" autofocus[form.user.is_empty() && !has_provider];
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
                autofocus[!form.password && !has_provider] {

            }
        }
    };
    let ways = html! {
        @if form.password { (way(password, "Log in", !has_provider)) }
        @if form.token { (way(token, "Log in with the token", !form.password && !has_provider)) }
    };
    let body = html! {
        section.panel.sheet {
            header { h1 { "Log in" } }
            @if let Some(error) = form.error { div.body { (notice(Level::Bad, text::text(error))) } }
            @if let Some(url) = &form.provider_url {
                div.body { a.button.primary href=(url) autofocus { "Log in with single sign-on" } }
                details open[!form.user.is_empty()] { summary { "Other ways to log in" } (ways) }
            } @else {
                (ways)
            }
        }
        p.muted.centre {
            @if has_provider { "The cluster's ACLs apply to your user." } @else {
                "Use the credentials of a Kafka client. Its ACLs apply."
            }
        }
    };
    frame::alone("Log in", body)
}
