//! Answers the requests that the gate has let in: pages and actions, the same as JSON below
//! `/api/v1`, and the assets.

mod api;
mod assets;
mod routes;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use assets::asset;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, LOCATION};
use axum::http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use bytes::Bytes;
use futures::future::BoxFuture;
pub use routes::ROUTES;

use crate::Viewer;
use crate::assets::ASSETS;
use crate::components::frame::{self, Section};
use crate::failure::Failure;
use crate::pages::{error, export, record};
use crate::params::{Params, Url};
use crate::view::{Action, Context, Format, Outcome, Page, View, within};

/// Each path of [`ROUTES`] is served as JSON below this one.
pub const API_PREFIX: &str = "/api/v1";
const LOAD_TIMEOUT: Duration = Duration::from_secs(8);
/// Also that of a download.
const ACTION_TIMEOUT: Duration = Duration::from_secs(20);

enum Reply {
    Page(Page),
    Json(Vec<u8>),
    Done(Outcome),
    Download(record::Download),
}

type Replying<'a> = BoxFuture<'a, Result<Reply, Failure>>;

pub struct Route {
    pub method: Method,
    pub path: &'static str,
    section: Section,
    /// What the page after an action says.
    done: Option<&'static str>,
    timeout: Duration,
    handler: Handler,
}

type Handler = for<'a> fn(&'a Context<'a>) -> Replying<'a>;

impl Route {
    const fn view<V: View>(section: Section, path: &'static str) -> Self {
        Self {
            method: Method::GET,
            path,
            section,
            done: None,
            timeout: LOAD_TIMEOUT,
            handler: show::<V>,
        }
    }

    const fn download(section: Section, path: &'static str, handler: Handler) -> Self {
        Self {
            method: Method::GET,
            path,
            section,
            done: None,
            timeout: ACTION_TIMEOUT,
            handler,
        }
    }

    const fn action<A: Action>(section: Section, path: &'static str) -> Self {
        Self {
            method: Method::POST,
            path,
            section,
            done: Some(A::DONE),
            timeout: ACTION_TIMEOUT,
            handler: perform::<A>,
        }
    }

    fn find(method: &Method, path: &str) -> Option<&'static Self> {
        ROUTES
            .iter()
            .find(|it| it.method == method && it.path == path)
    }

    async fn reply(&self, cx: &Context<'_>) -> Result<Reply, Failure> {
        let replying = (self.handler)(cx);
        if self.method == Method::GET {
            return within(self.timeout, replying).await;
        }
        let late = "The cluster did not answer in time. The change may still take effect.";
        let reply = tokio::time::timeout(self.timeout, replying).await;
        reply.unwrap_or_else(|_| Err(Failure::unavailable(late)))
    }
}

fn show<'a, V: View>(cx: &'a Context<'a>) -> Replying<'a> {
    Box::pin(async move {
        let view = V::load(cx).await?;
        Ok(match cx.format {
            Format::Html => Reply::Page(view.render(cx)),
            Format::Json => Reply::Json(api::view(&view, &cx.missing())?),
        })
    })
}

fn perform<'a, A: Action>(cx: &'a Context<'a>) -> Replying<'a> {
    Box::pin(async move { A::perform(cx).await.map(Reply::Done) })
}

fn download_records<'a>(cx: &'a Context<'a>) -> Replying<'a> {
    Box::pin(async move { export::download(cx).await.map(Reply::Download) })
}

fn download_record<'a>(cx: &'a Context<'a>) -> Replying<'a> {
    Box::pin(async move { record::download(cx).await.map(Reply::Download) })
}

/// The paths of all pages and assets, and that of the API.
pub(crate) fn paths<'a>() -> impl Iterator<Item = &'a str> {
    let pages = ROUTES.iter().map(|it| it.path);
    pages
        .chain(ASSETS.iter().map(|it| it.path))
        .chain([API_PREFIX])
}

/// Answers a request of a person who is logged in.
pub async fn respond(viewer: &Viewer, request: Request<Bytes>) -> Response<Bytes> {
    let (format, path) = match request.uri().path().strip_prefix(API_PREFIX) {
        Some("") => (Format::Json, "/"),
        Some(path) => (Format::Json, path),
        None => (Format::Html, request.uri().path()),
    };
    let (route, params) =
        match find_route(request.method(), path).and_then(|it| Ok((it, read_params(&request)?))) {
            Ok(found) => found,
            Err(why) => return failed(&Context::new(viewer, Url::new("/"), format), None, &why),
        };
    let mut cx = Context::new(viewer, Url::with_params(route.path, params), format);
    let why = match route.reply(&cx).await {
        Ok(reply) => return succeeded(&cx, route, reply),
        Err(why) => why,
    };
    if let (Format::Html, Some(_), Some(form)) =
        (format, route.done, Route::find(&Method::GET, path))
    {
        // The form comes back with its input. If it can't be shown, the action's error is still the
        // one that matters.
        cx.failure = Some(why.clone());
        if let Ok(Reply::Page(page)) = form.reply(&cx).await {
            return html(why.status, &cx, Some(route.section), &page);
        }
    }
    failed(&cx, Some(route.section), &why)
}

fn find_route(method: &Method, path: &str) -> Result<&'static Route, Failure> {
    Route::find(method, path).ok_or_else(|| match Route::find(&Method::GET, path) {
        Some(_) => Failure::new(
            StatusCode::METHOD_NOT_ALLOWED,
            format!("This path does not take {method}."),
        ),
        None => Failure::not_found("The console has no such page."),
    })
}

fn read_params(request: &Request<Bytes>) -> Result<Params, Failure> {
    let mut params = Params::default();
    params.add_query(request.uri().query().unwrap_or_default().as_bytes())?;
    let content_type = request
        .headers()
        .get(CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    match request.body() {
        body if body.is_empty() => {}
        body if content_type.is_some_and(|it| it.starts_with(b"application/json")) => {
            params.add_json(body)?;
        }
        body => params.add_form(body)?,
    }
    Ok(params)
}

fn succeeded(cx: &Context<'_>, route: &Route, reply: Reply) -> Response<Bytes> {
    match (reply, cx.format) {
        (Reply::Page(page), _) => html(StatusCode::OK, cx, Some(route.section), &page),
        (Reply::Json(body), _) => json(StatusCode::OK, body),
        (Reply::Done(outcome), Format::Json) => {
            let fields = outcome.with("done", route.done).fields;
            json(
                StatusCode::OK,
                serde_json::Value::Object(fields).to_string().into(),
            )
        }
        (Reply::Done(outcome), Format::Html) => {
            let location = outcome.next.with("done", route.path).to_string();
            response(
                StatusCode::SEE_OTHER,
                &[(LOCATION, &location)],
                Bytes::new(),
            )
        }
        (Reply::Download(file), _) => {
            let disposition = format!("attachment; filename=\"{}\"", file.name);
            let headers = [
                (CONTENT_TYPE, "application/octet-stream"),
                (CONTENT_DISPOSITION, &disposition),
            ];
            response(StatusCode::OK, &headers, file.content)
        }
    }
}

fn failed(cx: &Context<'_>, section: Option<Section>, why: &Failure) -> Response<Bytes> {
    match cx.format {
        Format::Html => html(why.status, cx, section, &error::page(why)),
        Format::Json => json(why.status, serde_json::json!(why).to_string().into()),
    }
}

fn html(
    status: StatusCode,
    cx: &Context<'_>,
    section: Option<Section>,
    page: &Page,
) -> Response<Bytes> {
    // The parameter names an action, so a link can't make the console say anything else.
    let done = Route::find(&Method::POST, cx.params().text("done")).and_then(|it| it.done);
    let body = frame::render(cx, section, page, done).into_string();
    response(
        status,
        &[(CONTENT_TYPE, "text/html; charset=utf-8")],
        body.into(),
    )
}

fn json(status: StatusCode, body: Vec<u8>) -> Response<Bytes> {
    response(status, &[(CONTENT_TYPE, "application/json")], body.into())
}

fn response(status: StatusCode, headers: &[(HeaderName, &str)], body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in headers {
        let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) else {
            tracing::error!(%name, "the console has made an invalid header");
            return self::response(StatusCode::INTERNAL_SERVER_ERROR, &[], Bytes::new());
        };
        response.headers_mut().insert(name, value);
    }
    response
}
