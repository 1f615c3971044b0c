//! The pages that say why a request has failed.

use axum::http::StatusCode;
use maud::{Html, html};

use crate::components::{Icon, frame, text};
use crate::failure::Failure;
use crate::view::Page;

fn title_and_icon(status: StatusCode) -> (&'static str, Icon) {
    match status {
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => ("Not allowed", Icon::Lock),
        StatusCode::NOT_FOUND => ("Not found", Icon::Search),
        StatusCode::SERVICE_UNAVAILABLE => ("Not available now", Icon::Alert),
        _ => ("The request failed", Icon::Alert),
    }
}

fn explanation(status: StatusCode, message: &str) -> Html {
    let (title, icon) = title_and_icon(status);
    html! {
        section.panel {
            div.empty {
                (icon)
                h1 { (title) }
                p { (text::text(message)) }
                @if status == StatusCode::SERVICE_UNAVAILABLE {
                    a.button href="" { "Try again" }
                } @else {
                    a.button href="/" { "Go to the overview" }
                }
            }
        }
    }
}

/// For someone who is not logged in.
pub(crate) fn render(status: StatusCode, message: &str) -> Html {
    frame::alone(title_and_icon(status).0, explanation(status, message))
}

pub(crate) fn page(why: &Failure) -> Page {
    Page::fixed(
        title_and_icon(why.status).0,
        explanation(why.status, &why.message),
    )
}
