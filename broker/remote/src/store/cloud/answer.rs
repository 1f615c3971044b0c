//! What the refusals of stores and token services mean.
//!
//! Errors get only the code and the message of an answer. The rest may repeat the request, with its
//! token.

use std::error::Error;

use hyper::http::response::Parts;
use hyper::{Method, StatusCode};

use super::token_service::ServiceKind;
use crate::store::{ErrorKind, Failure};

const MAX_QUOTED_CHARACTERS: usize = 200;

/// An answer whose status is not a success.
pub(super) struct Refusal<'a> {
    pub(super) head: &'a Parts,
    pub(super) body: &'a str,
}

impl Refusal<'_> {
    /// What it means if the store gives this answer.
    pub(super) fn of_store(&self, method: &Method) -> Failure {
        let (status, code) = (self.head.status, self.code());
        let kind = match (status.as_u16(), code.as_str()) {
            // A 404 without such a code may be that of another server at the store's address.
            (404, "NoSuchKey" | "BlobNotFound") if method != Method::PUT => {
                return Failure::not_found();
            }
            (304 | 412, _) | (409, "BlobAlreadyExists") if method == Method::PUT => {
                return Failure::already_exists();
            }
            (416, _) => {
                return Failure::invalid("the object ends before the bytes that are needed");
            }
            // Two puts of one key at the same time; it is open whether the other one succeeds.
            (409, _) | (400, "RequestTimeout" | "IncompleteBody" | "BadDigest") => {
                ErrorKind::Transient
            }
            _ => kind_of(status),
        };
        let advice = match (code.as_str(), self.header("x-amz-bucket-region")) {
            ("NoSuchBucket" | "ContainerNotFound", _) => {
                "; create the bucket, or correct chronik.remote.url".to_owned()
            }
            (_, Some(region)) if matches!(status.as_u16(), 301 | 307 | 400) => {
                format!("; the bucket's region is {}", quoted(region))
            }
            ("RequestTimeTooSkewed", _) => "; set the node's clock".to_owned(),
            _ if matches!(status.as_u16(), 401 | 403) => {
                "; check the credentials and their permissions".to_owned()
            }
            _ => String::new(),
        };
        Failure::new(kind, format!("the store answered {}{advice}", self.text()))
    }

    /// What it means if the token service gives this answer.
    pub(super) fn of_token_service(&self, origin: &str, service: ServiceKind) -> Failure {
        use ErrorKind::{Denied, Transient};
        let status = self.head.status;
        let (kind, advice) = match (service, status.as_u16(), self.code().as_str()) {
            (ServiceKind::AzureMetadata, 404 | 410, _) => (
                Transient,
                "; this passes when Azure has updated the service",
            ),
            (ServiceKind::AwsMetadata, 404, _) => (Denied, "; give the instance a role"),
            // STS has not got the keys of the token's issuer, or not yet.
            (_, 400, "InvalidIdentityToken" | "IDPCommunicationError") => (
                Transient,
                "; this often passes; if it lasts, check the OIDC provider in IAM and the token's audience",
            ),
            // The file is read again for each request.
            (_, 400, "ExpiredToken" | "ExpiredTokenException") => {
                (Transient, "; this passes when the token's file is renewed")
            }
            (_, 400, "Throttling" | "ThrottlingException" | "RequestLimitExceeded")
            | (_, _, "temporarily_unavailable") => (Transient, ""),
            _ => (kind_of(status), ""),
        };
        let text = self.text();
        Failure::new(
            kind,
            format!("the token service {origin} answered {text}{advice}"),
        )
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Returns a field of an error in XML, as the stores and AWS have them, or in OAuth's JSON.
    fn field(&self, xml_name: &str, json_name: &str) -> Option<String> {
        if let Ok(json) = serde_json::from_str::<serde_json::Value>(self.body) {
            return json[json_name].as_str().map(quoted);
        }
        let (_, rest) = self.body.split_once(&format!("<{xml_name}>"))?;
        rest.split_once('<').map(|(text, _)| quoted(text))
    }

    fn code(&self) -> String {
        let code = self.field("Code", "error");
        code.or_else(|| self.header("x-ms-error-code").map(quoted))
            .unwrap_or_default()
    }

    fn text(&self) -> String {
        let message = self.field("Message", "error_description");
        let status = self.head.status.to_string();
        let mut parts = vec![status, self.code(), message.unwrap_or_default()];
        parts.retain(|part| !part.is_empty());
        parts.join(": ")
    }
}

fn kind_of(status: StatusCode) -> ErrorKind {
    match status.as_u16() {
        408 | 429 | 500 | 502.. => ErrorKind::Transient,
        _ => ErrorKind::Denied,
    }
}

/// The beginning of a text's first line.
fn quoted(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    let line = line.trim_end_matches('.');
    line.chars().take(MAX_QUOTED_CHARACTERS).collect()
}

/// An error and all its sources.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        if let Some(failure) = causes(&error).find_map(|it| it.downcast_ref::<Self>()) {
            return failure.clone();
        }
        // The library has failed by itself: with a file, an answer, or a part of one of Azure's batches.
        let text = quoted(&error.to_string());
        match error {
            object_store::Error::NotFound { .. } => Self::not_found(),
            object_store::Error::PermissionDenied { .. }
            | object_store::Error::Unauthenticated { .. } => Self::denied(text),
            _ => Self::transient(text),
        }
    }
}
