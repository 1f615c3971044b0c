//! Serves the stylesheet, the script and the icon.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{Response, StatusCode};
use bytes::Bytes;

use crate::assets::ASSETS;

/// The asset at this path. It needs no login.
pub fn asset(path: &str) -> Option<Response<Bytes>> {
    let asset = ASSETS.iter().find(|it| it.path == path)?;
    let headers = [
        (CONTENT_TYPE, asset.content_type),
        (CACHE_CONTROL, "max-age=86400"),
    ];
    Some(super::response(
        StatusCode::OK,
        &headers,
        asset.content.into(),
    ))
}
