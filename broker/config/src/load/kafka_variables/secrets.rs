//! The images of Apache and Confluent take stores, and files with their passwords, from one directory.

use std::path::Path;

use chronik_base::io::path;

use super::{Variables, variable_name};
use crate::{ConfigError, Machine};

const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// The variables that name a file, each with the setting that gets its path.
const STORES: [(&str, &str); 2] = [
    ("ssl.keystore.filename", "ssl.keystore.location"),
    ("ssl.truststore.filename", "ssl.truststore.location"),
];
/// The variables that name a file, each with the setting that gets its content.
const PASSWORDS: [(&str, &str); 3] = [
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// A password that can't be read is only a warning here, because the store may need none.
pub(super) fn derive(
    variables: &mut Variables<'_>,
    machine: &dyn Machine,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    for (name, setting) in STORES.into_iter().chain(PASSWORDS) {
        let is_wanted = variables.is_read() && variables.effective(setting).is_none();
        let file_name = variables.value(name);
        let is_wanted = is_wanted && !file_name.is_empty() && path::check(file_name).is_ok();
        let Some(raw) = variables.get(name).filter(|_| is_wanted).cloned() else {
            continue;
        };
        let file = Path::new(SECRETS_DIR).join(raw.value.trim());
        let value = if STORES.contains(&(name, setting)) {
            Ok(file.display().to_string())
        } else {
            machine.read_text(&file)
        };
        match value {
            // The password's setting would drop it, as in Kafka, although the store may have been made with it.
            Ok(value) if value.trim() != value.trim_end_matches(['\r', '\n']) => {
                return Err(ConfigError::Variables(format!(
                    "the password in {} ({}) begins or ends with white space, which may or may not be a part of it; remove that",
                    file.display(),
                    variable_name(&raw)
                )));
            }
            Ok(value) => {
                variables.derive(&raw, setting, value);
                variables.interpreted.push(name);
            }
            // The value is not shown, because people put the password itself there.
            Err(why) => warnings.push(format!(
                "{} must name a file in {SECRETS_DIR} that has the password: {why}",
                variable_name(&raw)
            )),
        }
    }
    Ok(())
}
