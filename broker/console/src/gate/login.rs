//! The routes that begin and end a session: with a password, a token, or at an OpenID provider.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Response, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use super::guards::text;
use super::{Browser, Gate, Reply, credentials, fields, html_response, read_body, redirect};
use crate::backend::{Credentials, LoginError, ProviderAnswer, SessionTicket};
use crate::pages::login::{self, LoginForm};
use crate::params::{Params, Url};

/// Sends the browser to the OpenID provider.
pub(super) const PROVIDER_PATH: &str = "/login/oidc";
/// The path below `console_url` to which the provider sends it back.
pub const CALLBACK_PATH: &str = "/login/callback";
/// Enough for a long token.
pub(super) const MAX_LOGIN_BYTES: usize = 64 << 10;
/// The time that a person has at the provider.
const PROVIDER_TIMEOUT: Duration = Duration::from_mins(15);
/// With a longer path to return to, the cookie would exceed the 4 KiB that browsers keep.
const MAX_NEXT_BYTES: usize = 2500;

impl Gate {
    /// `fields` are those of the query, or of the form that has failed.
    pub(super) fn login_page(
        &self,
        status: StatusCode,
        fields: &Params,
        error: Option<&str>,
    ) -> Response<Bytes> {
        let (methods, options) = (self.backend.login_methods(), &self.options);
        let next = credentials::local_path(fields.text("next"));
        // The provider returns to `console_url`, so the login must set its cookie there.
        let provider_url = options
            .origin
            .as_ref()
            .filter(|_| methods.provider)
            .map(|origin| {
                format!(
                    "{origin}{}{}",
                    options.prefix,
                    Url::new(PROVIDER_PATH).with("next", next)
                )
            });
        let page = login::render(&LoginForm {
            password: methods.password,
            token: methods.token,
            provider_url,
            user: fields.text("user"),
            next,
            error,
        });
        html_response(status, page)
    }

    pub(super) async fn log_in(&self, request: &Parts, body: Body, browser: &Browser) -> Reply {
        let form = fields(&read_body(body, MAX_LOGIN_BYTES).await?)?;
        let credentials = credentials::from_form(&form);
        let refusal = match credentials {
            Credentials::Password { .. } => "The user name or the password is wrong.",
            Credentials::Token(_) => "The token is not valid, or has expired.",
        };
        let ticket = self
            .backend
            .open_session(credentials, browser.address)
            .await;
        Ok(self.finish_login(ticket, &form, refusal, uses_https(request, browser)))
    }

    /// The browser keeps the login's secret in a cookie, so any node can finish it.
    pub(super) async fn go_to_provider(&self, query: &Params) -> Response<Bytes> {
        let login = match self.backend.begin_provider_login().await {
            Ok(login) => login,
            Err(why) => return self.login_page(StatusCode::SERVICE_UNAVAILABLE, query, Some(&why)),
        };
        let next = Some(query.text("next")).filter(|it| it.len() <= MAX_NEXT_BYTES);
        let value = format!(
            "{}.{}",
            login.secret,
            URL_SAFE_NO_PAD.encode(next.unwrap_or_default())
        );
        let mut response = redirect(&login.url);
        self.set_cookie(
            &mut response,
            (&self.login_cookie_name(), &value),
            PROVIDER_TIMEOUT,
            self.has_https_url(),
        );
        response
    }

    pub(super) async fn return_from_provider(
        &self,
        request: &Parts,
        query: &Params,
        browser: &Browser,
    ) -> Response<Bytes> {
        let name = self.login_cookie_name();
        let cookie = credentials::cookie(&request.headers, &name).and_then(|it| it.split_once('.'));
        let (secret, next) = cookie.unwrap_or_default();
        let next = URL_SAFE_NO_PAD.decode(next).unwrap_or_default();
        let form = Url::new("/login").with("next", String::from_utf8_lossy(&next));
        let answer = ProviderAnswer {
            secret,
            state: query.text("state"),
            code: query.text("code"),
            issuer: query.get("iss"),
            error: query.get("error"),
        };
        let ticket = self
            .backend
            .finish_provider_login(answer, browser.address)
            .await;
        let refusal = "The cluster does not accept the identity provider's token. The cause is in the node's log, and under Clients → Refused.";
        let is_done = ticket.is_ok();
        let mut response = self.finish_login(ticket, form.params(), refusal, self.has_https_url());
        // After a failure the cookie may be that of a later login in another tab.
        if is_done {
            self.set_cookie(
                &mut response,
                (&name, ""),
                Duration::ZERO,
                self.has_https_url(),
            );
        }
        response
    }

    fn finish_login(
        &self,
        ticket: Result<SessionTicket, LoginError>,
        form: &Params,
        refusal: &str,
        is_https: bool,
    ) -> Response<Bytes> {
        match ticket {
            Ok(ticket) => {
                let mut response = redirect(credentials::local_path(form.text("next")));
                self.set_cookie(
                    &mut response,
                    (&self.cookie_name, &ticket.id),
                    ticket.lifetime,
                    is_https,
                );
                response
            }
            Err(LoginError::Refused) => self.login_page(StatusCode::FORBIDDEN, form, Some(refusal)),
            Err(LoginError::Invalid(why)) => {
                self.login_page(StatusCode::FORBIDDEN, form, Some(&why))
            }
            Err(LoginError::Unavailable(why)) => {
                self.login_page(StatusCode::SERVICE_UNAVAILABLE, form, Some(&why))
            }
        }
    }

    pub(super) async fn log_out(&self, request: &Parts, browser: &Browser) -> Response<Bytes> {
        let ended = match credentials::cookie(&request.headers, &self.cookie_name) {
            Some(id) => self.backend.end_session(id).await,
            None => Ok(()),
        };
        let mut response = match ended {
            Ok(()) => redirect("/login"),
            Err(why) => {
                let message = format!(
                    "This browser has forgotten the session, but the node that opened it could not end it: {why}."
                );
                self.login_page(
                    StatusCode::SERVICE_UNAVAILABLE,
                    &Params::default(),
                    Some(&message),
                )
            }
        };
        self.set_cookie(
            &mut response,
            (&self.cookie_name, ""),
            Duration::ZERO,
            uses_https(request, browser),
        );
        response
    }

    fn login_cookie_name(&self) -> String {
        format!("{}_login", self.cookie_name)
    }

    fn has_https_url(&self) -> bool {
        let origin = self.options.origin.as_ref();
        origin.is_some_and(|it| it.starts_with("https://"))
    }

    fn set_cookie(
        &self,
        response: &mut Response<Bytes>,
        (name, value): (&str, &str),
        lifetime: Duration,
        is_https: bool,
    ) {
        let cookie = format!(
            "{name}={value}; Path={}; Max-Age={}; HttpOnly; SameSite=Lax{}",
            Some(self.options.prefix.as_str())
                .filter(|it| !it.is_empty())
                .unwrap_or("/"),
            lifetime.as_secs(),
            if is_https { "; Secure" } else { "" }
        );
        match HeaderValue::from_bytes(cookie.as_bytes()) {
            Ok(cookie) => drop(response.headers_mut().append(header::SET_COOKIE, cookie)),
            Err(error) => tracing::error!(%error, "the console has built an invalid cookie"),
        }
    }
}

/// Behind a proxy, only the origin of a form shows that the browser uses HTTPS.
fn uses_https(request: &Parts, browser: &Browser) -> bool {
    browser.is_tls || text(&request.headers, "origin").is_some_and(|it| it.starts_with("https://"))
}
