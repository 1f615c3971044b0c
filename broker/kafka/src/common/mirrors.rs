//! What clients can't do because of a mirror (mirroring rule 12).

use chronik_base::ids::TopicId;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::MirrorPhase;
use chronik_core::metadata::topic_names::is_internal;
use chronik_protocol::ErrorCode;

use super::errors::ApiError;

/// The names of topics that only a mirror may create.
pub(crate) struct ReservedNames<'a>(Vec<(&'a str, NameMatcher)>);

impl<'a> ReservedNames<'a> {
    pub(crate) fn of(image: &'a Image) -> Self {
        let mirrors = image.mirrors();
        let mirrors =
            mirrors.filter(|it| matches!(it.phase, MirrorPhase::Running | MirrorPhase::Paused));
        // A mirror with an invalid expression creates no topics, and reports that.
        let names =
            mirrors.filter_map(|it| Some((&*it.name, NameMatcher::new(&it.spec.topics).ok()?)));
        Self(names.collect())
    }

    pub(crate) fn check(&self, topic: &str) -> Result<(), ApiError> {
        match self.0.iter().find(|(_, names)| names.matches(topic)) {
            Some((mirror, _)) if !is_internal(topic) => {
                let message = format!(
                    "Mirror {mirror} includes this name. Create the topic at the mirror's source, or \
                     exclude it: chronik mirror alter {mirror} --exclude-topics PATTERN"
                );
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            }
            _ => Ok(()),
        }
    }
}

/// The mirror of a topic that is neither promoted nor failed over.
pub(crate) fn mirror_of(image: &Image, topic: TopicId) -> Option<&str> {
    let topic = image.mirror_topic(topic).filter(|it| !it.is_stopped())?;
    Some(&topic.mirror)
}

/// Fails for a mirror topic. `change` says what to do at the source instead.
pub(crate) fn check_not_mirrored(
    image: &Image,
    topic: TopicId,
    change: &str,
) -> Result<(), ApiError> {
    let Some(mirror) = mirror_of(image, topic) else {
        return Ok(());
    };
    let message = format!(
        "The topic is a read-only copy in mirror {mirror}. {change} at the source, or promote the \
         topic: chronik mirror promote {mirror} --topic NAME"
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}
