//! Reads the options of `sasl.jaas.config`.

use chronik_base::security::jaas::JaasConfig;

use super::{Properties, PropertyError};

pub(super) const JAAS_CONFIG: &str = "sasl.jaas.config";

/// The options of the login module, or none if the property is missing. The module's name does not
/// matter, because `sasl.mechanism` says what to do.
pub(super) fn options(properties: &Properties) -> Result<Properties, PropertyError> {
    let Some(text) = properties.get(JAAS_CONFIG) else {
        return Ok(Properties::default());
    };
    match text.parse::<JaasConfig>() {
        Ok(jaas) => Ok(jaas.options.into_iter().collect()),
        Err(error) => Err(PropertyError::new(JAAS_CONFIG, error.to_string())),
    }
}
