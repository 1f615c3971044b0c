//! Hashes of objects. The hashed JSON is always the same for equal objects, because maps are sorted
//! by key.

use serde_json::Value;
use sha2::{Digest, Sha256};

/// Number of hexadecimal digits of a hash: unique enough for the templates of one pool, and short
/// enough for a label's value.
const HASH_DIGITS: usize = 16;

/// Environment variables that are not hashed. They may change during a cluster's life, and brokers
/// need them only for their first start.
const UNHASHED_VARIABLES: [&str; 2] = ["CHRONIK_INITIAL_VOTERS", "CHRONIK_SEEDS"];

pub fn hash(value: &Value) -> String {
    let digest = Sha256::digest(value.to_string().as_bytes());
    let bytes = digest.iter().take(HASH_DIGITS / 2);
    let number = bytes.fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
    format!("{number:0HASH_DIGITS$x}")
}

/// The hash of a pod template, which shows whether a pod is outdated. Variables that only the first
/// start of a broker needs are left out.
pub fn template_hash(template: &Value) -> String {
    let mut template = template.clone();
    let containers = template["spec"]["containers"].as_array_mut();
    for container in containers.into_iter().flatten() {
        if let Some(variables) = container["env"].as_array_mut() {
            variables.retain(|variable| {
                !UNHASHED_VARIABLES
                    .iter()
                    .any(|name| variable["name"] == *name)
            });
        }
    }
    hash(&template)
}
