//! Reads the settings of the web console.

use hyper::Uri;

use super::{EffectiveSettings, optional_setting, parse, web_port};
use crate::{ConfigError, ConsoleConfig, ExternalRegistry, ListenerConfig, OidcConfig};

const CLIENT_SECRET: &str = "console_oidc_client_secret";
const REGISTRY_URL: &str = "console_schema_registry_url";
const REGISTRY_FILE: &str = "console_schema_registry_file";
/// The settings whose values no error shows.
pub(super) const SECRETS: [&str; 2] = [CLIENT_SECRET, REGISTRY_URL];
/// The parameters of an authorization request that the console sets itself. The operator's CRD repeats them.
const OWN_PARAMETERS: [&str; 9] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

pub(super) fn read(
    settings: &EffectiveSettings,
    listeners: &[ListenerConfig],
    without_effect: &mut Vec<String>,
) -> Result<Option<ConsoleConfig>, ConfigError> {
    let Some((address, listener, settings)) =
        web_port("console", settings, listeners, without_effect)?
    else {
        return Ok(None);
    };
    let urls = optional_setting(&settings, REGISTRY_URL, text)?;
    let properties_file = optional_setting(&settings, REGISTRY_FILE, parse::file)?;
    if urls.is_none() && properties_file.is_some() {
        return Err(needs(REGISTRY_FILE, REGISTRY_URL));
    }
    Ok(Some(ConsoleConfig {
        address,
        listener,
        url: optional_setting(&settings, "console_url", str::parse)?,
        read_only: optional_setting(&settings, "console_read_only", parse::boolean)?,
        oidc: oidc(&settings, &listeners[listener])?,
        schema_registry: urls.map(|urls| ExternalRegistry {
            urls,
            properties_file,
        }),
    }))
}

fn oidc(
    settings: &EffectiveSettings,
    listener: &ListenerConfig,
) -> Result<Option<OidcConfig>, ConfigError> {
    const CLIENT_ID: &str = "console_oidc_client_id";
    let Some(client_id) = optional_setting(settings, CLIENT_ID, text)? else {
        let other = settings.keys().find(|it| it.starts_with("console_oidc_"));
        return other.map_or(Ok(None), |name| Err(needs(name, CLIENT_ID)));
    };
    if !settings.contains_key("console_url") {
        return Err(needs(
            CLIENT_ID,
            "console_url, to which the provider sends the browser back",
        ));
    }
    let sasl = listener.sasl.as_ref();
    let issuer = sasl.and_then(|it| it.token_rules.issuer.clone());
    let is_url = |it: &String| {
        let url = it.parse::<Uri>();
        url.is_ok_and(|url| {
            matches!(url.scheme_str(), Some("http" | "https")) && url.query().is_none()
        })
    };
    let issuer = issuer.filter(is_url).ok_or_else(|| {
        let what = "OAUTHBEARER on the console's listener, with the provider's URL in sasl.oauthbearer.expected.issuer";
        needs(CLIENT_ID, what)
    })?;
    Ok(Some(OidcConfig {
        issuer,
        client_id,
        client_secret: optional_setting(settings, CLIENT_SECRET, text)?,
        scope: optional_setting(settings, "console_oidc_scope", scope)?,
        parameters: optional_setting(settings, "console_oidc_parameters", parameters)?,
    }))
}

fn needs(name: &str, what: &str) -> ConfigError {
    ConfigError::Contradiction(format!("{name} needs {what}"))
}

fn text(text: &str) -> Result<String, String> {
    if text.contains(char::is_control) {
        return Err("must be one line of text".to_owned());
    }
    Ok(text.to_owned())
}

fn scope(scopes: &str) -> Result<String, String> {
    if !scopes.split(' ').any(|it| it == "openid") {
        return Err("must have openid among its scopes, which are separated by spaces".to_owned());
    }
    text(scopes)
}

fn parameters(query: &str) -> Result<String, String> {
    for pair in query.split('&') {
        let is_encoded = pair.bytes().all(|it| it.is_ascii_graphic() && it != b'#');
        match pair.split_once('=').filter(|_| is_encoded) {
            None => return Err("must be NAME=VALUE[&NAME=VALUE…], percent-encoded".to_owned()),
            Some((name, _)) if OWN_PARAMETERS.contains(&name) => {
                return Err(format!("can't have {name}, which the console sets itself"));
            }
            Some(_) => {}
        }
    }
    Ok(query.to_owned())
}
