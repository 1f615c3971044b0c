//! The settings of the web console.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use hyper::Uri;

use super::HostPort;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleConfig {
    pub address: HostPort,
    /// The index of the listener whose authentication and TLS settings apply.
    pub listener: usize,
    pub url: Option<ConsoleUrl>,
    /// `None`: read-only for anonymous users, unless the console is reachable only on loopback.
    pub read_only: Option<bool>,
    pub oidc: Option<OidcConfig>,
    /// `None` for the cluster's own registry.
    pub schema_registry: Option<ExternalRegistry>,
}

/// Single sign-on with OpenID Connect.
#[derive(Clone, PartialEq, Eq)]
pub struct OidcConfig {
    /// The issuer that the console's listener expects.
    pub issuer: String,
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<String>,
    /// `None` asks for what the listener's claims need.
    pub scope: Option<String>,
    /// Further parameters of the authorization request, as a query.
    pub parameters: Option<String>,
}

impl fmt::Debug for OidcConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} of {}", self.client_id, self.issuer)
    }
}

/// Another schema registry, whose schemas the console shows and decodes with.
#[derive(Clone, PartialEq, Eq)]
pub struct ExternalRegistry {
    /// Separated by commas. They may have passwords.
    pub urls: String,
    pub properties_file: Option<PathBuf>,
}

impl fmt::Debug for ExternalRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExternalRegistry")
    }
}

/// The URL at which browsers reach the console, if its host is a name other than `localhost`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleUrl {
    /// As browsers send it: `SCHEME://HOST[:PORT]` in lower case, without the default port.
    pub origin: String,
    /// Empty, or a path without a slash at its end.
    pub prefix: String,
}

impl fmt::Display for ConsoleUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin, self.prefix)
    }
}

/// The prefix gets into links and cookies as it is, so it has only characters that need no escape there.
fn prefix(path: &str) -> Result<String, String> {
    let prefix = path.strip_suffix('/').unwrap_or(path);
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-._~".contains(&it);
    let is_segment = |it: &str| !matches!(it, "" | "." | "..") && it.bytes().all(is_plain);
    if !prefix.split('/').skip(1).all(is_segment) {
        return Err(
            "its path may have only letters, digits and -._~ between single slashes".to_owned(),
        );
    }
    Ok(prefix.to_owned())
}

impl FromStr for ConsoleUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || "must be http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]".to_owned();
        let url: Uri = text.parse().map_err(|_| invalid())?;
        let (scheme, default_port) = match url.scheme_str() {
            Some("http") => ("http", 80),
            Some("https") => ("https", 443),
            _ => return Err(invalid()),
        };
        let (host, authority) = url.host().zip(url.authority()).ok_or_else(invalid)?;
        let port = url.port_u16();
        let has_only_host_and_port = match port {
            Some(port) => authority.as_str() == format!("{host}:{port}"),
            None => authority.as_str() == host,
        };
        if host.is_empty() || !has_only_host_and_port || text.contains(['?', '#']) {
            return Err(invalid());
        }
        let host = host.to_ascii_lowercase();
        let origin = match port.filter(|port| *port != default_port) {
            Some(port) => format!("{scheme}://{host}:{port}"),
            None => format!("{scheme}://{host}"),
        };
        let prefix = prefix(url.path())?;
        Ok(Self { origin, prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn console(settings: &[(&str, &str)]) -> Result<Option<ConsoleConfig>, String> {
        let settings = settings
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()));
        let config = crate::load(None, [], settings).map_err(|why| why.to_string())?;
        Ok(config.console)
    }

    #[test]
    fn the_console_is_off_unless_it_has_an_address() {
        assert_eq!(console(&[]), Ok(None));
        assert_eq!(console(&[("console_addr", "")]), Ok(None));
        assert_eq!(console(&[("console_url", "https://a.example")]), Ok(None));
        assert!(matches!(
            console(&[("console_addr", "127.0.0.1:1")]),
            Ok(Some(_))
        ));
    }

    #[test]
    fn of_several_listeners_one_must_be_named() {
        let with = |listener| {
            console(&[
                ("console_addr", "127.0.0.1:1"),
                ("console_listener", listener),
                ("listeners", "A://:2,B://:3"),
                ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT"),
            ])
        };
        assert_eq!(with("b").map(|it| it.map(|it| it.listener)), Ok(Some(1)));
        assert!(
            with("")
                .unwrap_err()
                .ends_with("set console_listener to one of A, B")
        );
        assert!(
            with("c")
                .unwrap_err()
                .ends_with("but the listeners are A, B")
        );
    }

    #[test]
    fn a_url_becomes_the_origin_that_browsers_send() {
        for (url, origin) in [
            ("https://Kafka.Example/", Some("https://kafka.example")),
            ("https://kafka.example:443", Some("https://kafka.example")),
            ("http://[::1]:8080", Some("http://[::1]:8080")),
            ("kafka.example", None),
            ("ftp://kafka.example", None),
            ("https://user@kafka.example", None),
            ("https://kafka.example:99999", None),
            (
                "HTTPS://A.example/Tools/kafka/",
                Some("https://a.example/Tools/kafka"),
            ),
            ("https://kafka.example//console", None),
            ("https://kafka.example/a/../b", None),
            ("https://kafka.example/a;b", None),
            ("https://kafka.example/a?b", None),
        ] {
            let parsed = url.parse::<ConsoleUrl>().ok();
            assert_eq!(parsed.map(|it| it.to_string()).as_deref(), origin, "{url}");
        }
    }

    #[test]
    fn single_sign_on_needs_a_url_and_a_listener_that_expects_an_issuer() {
        let all = [
            ("console_addr", "127.0.0.1:1"),
            ("console_oidc_client_id", "console"),
            ("console_oidc_client_secret", "hush"),
            ("listeners", "SASL_PLAINTEXT://:2"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys"),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.allow.unverified.issuer", "true"),
            ("console_url", "https://a.example"),
            ("sasl.oauthbearer.expected.issuer", "https://id.example"),
        ];
        let config = console(&all).unwrap().unwrap();
        assert!(!format!("{config:?}").contains("hush"));
        let oidc = config.oidc.unwrap();
        assert_eq!(
            (&*oidc.issuer, oidc.scope.as_deref()),
            ("https://id.example", None)
        );
        for missing in [
            "console_url",
            "sasl.oauthbearer.expected.issuer",
            "console_oidc_client_id",
        ] {
            let others: Vec<_> = all.into_iter().filter(|it| it.0 != missing).collect();
            let error = console(&others).unwrap_err();
            assert!(
                error.contains(missing) && !error.contains("hush"),
                "{error}"
            );
        }
    }
}
