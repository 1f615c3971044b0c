//! The names that topics may have, and those of the internal topics.

use super::Image;

/// The topic that stores the state of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic that stores the state of all transactional ids.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The topic that stores the state of all share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topic of the schema registry. It is not internal, so that mirrors copy it.
pub const SCHEMAS_TOPIC: &str = "_schemas";
/// The topic name of Kafka's metadata log.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Names that would conflict with other directories in the data directory: the metadata log and the
/// journal.
const RESERVED: &[&str] = &["__meta", "__commit"];
/// A directory name has at most 255 characters, including the partition number.
const MAX_NAME_LENGTH: usize = 249;

/// The reason for which a topic can't have a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    #[error("Topic name is invalid: {0}")]
    Invalid(String),
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    Collision { name: String, existing: String },
}

/// Whether the topic is reported as internal. Only admin tools can write to it.
pub fn is_internal(name: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC].contains(&name)
}

/// Whether the topic stores the positions of groups in other topics.
pub fn has_group_offsets(name: &str) -> bool {
    [OFFSETS_TOPIC, SHARE_STATE_TOPIC].contains(&name)
}

pub fn check_name(name: &str) -> Result<(), TopicNameError> {
    let invalid = |why: String| Err(TopicNameError::Invalid(why));
    if name.is_empty() {
        return invalid("it is empty".to_owned());
    }
    if RESERVED.contains(&name) {
        return invalid(format!(
            "{name:?} is reserved for a directory of the broker"
        ));
    }
    if name == "." || name == ".." {
        return invalid(format!("{name:?} is not allowed"));
    }
    if name.len() > MAX_NAME_LENGTH {
        return invalid(format!(
            "it has {} characters, more than {MAX_NAME_LENGTH}",
            name.len()
        ));
    }
    if !name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    {
        return invalid(format!(
            "{name:?} has other characters than ASCII letters, digits, '.', '_' and '-'"
        ));
    }
    Ok(())
}

/// Rejects a name that only differs from an existing one in '.' and '_'. Metrics replace '.' by
/// '_', so both topics would have the same metrics.
pub fn check_collision(image: &Image, name: &str) -> Result<(), TopicNameError> {
    if !name.contains(['.', '_']) {
        return Ok(());
    }
    let collides = |other: &str| {
        other.len() == name.len()
            && other
                .bytes()
                .zip(name.bytes())
                .all(|(a, b)| a == b || (b"._".contains(&a) && b"._".contains(&b)))
    };
    // Colliding names are equal up to the first `.` or `_`, so they share this prefix.
    let prefix = name.split(['.', '_']).next().unwrap_or_default();
    let existing = image
        .topics_from(prefix)
        .map(|topic| &*topic.name)
        .take_while(|other| other.starts_with(prefix))
        .find(|other| collides(other));
    match existing {
        Some(existing) => Err(TopicNameError::Collision {
            name: name.to_owned(),
            existing: existing.to_owned(),
        }),
        None => Ok(()),
    }
}
