//! Parses the URL of a store and of its endpoint. Errors say what is allowed.

use std::net::IpAddr;
use std::path::PathBuf;

use hyper::Uri;

const SCHEMES: &str =
    "must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";
const NO_SECRETS: &str = "can't have a user, a password or a query; keys belong in the files of \
                          chronik.remote.keys.dir";
/// Keys have at most 1024 bytes in all clouds.
const MAX_PREFIX_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    S3,
    Gcs,
    Azure,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoreUrl {
    Directory(PathBuf),
    Bucket {
        scheme: Scheme,
        bucket: String,
        /// Empty, or with a slash at its end.
        prefix: String,
    },
}

/// Whether a URL has a part in which people put passwords and tokens.
pub(super) fn may_have_secret(url: &str) -> bool {
    url.contains(['@', '?']) && !url.starts_with("file:///")
}

pub(super) fn store_url(text: &str) -> Result<StoreUrl, String> {
    if may_have_secret(text) {
        return Err(NO_SECRETS.to_owned());
    }
    let (scheme, rest) = text.split_once("://").ok_or(SCHEMES)?;
    let rest = rest.trim_end_matches('/');
    let scheme = match scheme {
        "file" if rest.starts_with('/') => return Ok(StoreUrl::Directory(rest.into())),
        "file" => return Err("must have an absolute path, as in file:///mnt/backups".to_owned()),
        "s3" => Scheme::S3,
        "gs" => Scheme::Gcs,
        "az" => Scheme::Azure,
        "http" | "https" => {
            return Err(format!(
                "{SCHEMES}; the address of the server belongs in chronik.remote.endpoint"
            ));
        }
        _ => return Err(SCHEMES.to_owned()),
    };
    let (bucket, prefix) = match rest.split_once('/') {
        Some((bucket, prefix)) => (bucket, format!("{prefix}/")),
        None => (rest, String::new()),
    };
    let is_bucket_byte = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit();
    let is_bucket = (3..=222).contains(&bucket.len())
        && bucket.bytes().next().is_some_and(is_bucket_byte)
        && bucket
            .bytes()
            .all(|it| is_bucket_byte(it) || b"._-".contains(&it));
    if !is_bucket {
        return Err(
            "must begin with the name of a bucket: at least 3 lower-case letters, digits, '.', '_' and '-'"
                .to_owned(),
        );
    }
    if scheme == Scheme::S3 && bucket.ends_with("--x-s3") {
        return Err(
            "names a directory bucket (S3 Express), which does not list its keys in order"
                .to_owned(),
        );
    }
    if prefix.len() > MAX_PREFIX_BYTES || !prefix.split_terminator('/').all(is_path_segment) {
        return Err(format!(
            "must have a prefix of at most {MAX_PREFIX_BYTES} letters, digits, '.', '_', '-' and '=', with single \
             slashes between its parts"
        ));
    }
    Ok(StoreUrl::Bucket {
        scheme,
        bucket: bucket.to_owned(),
        prefix,
    })
}

fn is_path_segment(segment: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"._-=".contains(&it);
    !["", ".", ".."].contains(&segment) && segment.bytes().all(is_allowed)
}

/// Returns the endpoint without a slash at its end. Only Azure's emulator has a path, for the account.
pub(super) fn endpoint(text: &str, scheme: Scheme) -> Result<String, String> {
    if may_have_secret(text) {
        return Err(NO_SECRETS.to_owned());
    }
    let invalid = || "must be https://HOST[:PORT] or http://HOST[:PORT]".to_owned();
    let url: Uri = text.parse().map_err(|_| invalid())?;
    let (Some(protocol @ ("http" | "https")), Some(authority)) =
        (url.scheme_str(), url.authority())
    else {
        return Err(invalid());
    };
    let host = authority.host();
    let has_valid_port = authority.port_u16().is_some_and(|port| port > 0) || authority == host;
    if !is_host(host) || !has_valid_port || text.contains('#') {
        return Err(invalid());
    }
    let path = url.path().trim_end_matches('/');
    let is_account = scheme == Scheme::Azure && path.split('/').skip(1).all(is_path_segment);
    if !path.is_empty() && !is_account {
        return Err(
            "can't have a path; the bucket and the prefix belong in chronik.remote.url".to_owned(),
        );
    }
    let authority = authority.as_str().to_ascii_lowercase();
    Ok(format!("{protocol}://{authority}{path}"))
}

fn ip_address(host: &str) -> Option<IpAddr> {
    match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse().ok().map(IpAddr::V6),
        None => host.parse().ok().map(IpAddr::V4),
    }
}

/// Accepts only what every parser of URLs reads the same way. To some, a name whose last label is a
/// number is an address, and one with `xn--` is Punycode.
fn is_host(host: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"_-".contains(&it);
        !label.is_empty()
            && label.bytes().all(is_allowed)
            && !label.to_ascii_lowercase().starts_with("xn--")
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    let last = name.rsplit('.').next().unwrap_or_default();
    let is_number =
        last.bytes().all(|it| it.is_ascii_digit()) || last.to_ascii_lowercase().starts_with("0x");
    ip_address(host).is_some() || name.split('.').all(is_label) && !is_number
}

/// Whether what is sent to an endpoint leaves the machine without TLS.
pub(super) fn is_plaintext_to_others(endpoint: &str) -> bool {
    endpoint.parse::<Uri>().is_ok_and(|url| {
        let host = url.host().unwrap_or_default();
        let is_local = host == "localhost" || ip_address(host).is_some_and(|it| it.is_loopback());
        url.scheme_str() == Some("http") && !is_local
    })
}
