//! Subscriptions by regular expression.
//!
//! With an authorizer, an expression stands for the matching topics that a member may describe. As
//! in Kafka, one member counts for all that have the same expression.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::Arc;

use chronik_core::metadata::{Image, TopicChange};
use chronik_protocol::ErrorCode;

use super::{ConsumerGroup, Record};
use crate::group::modern::{GroupError, ModernContext, ReplayedGroup as _};
use crate::group::records::consumer::ResolvedRegex;
use crate::name_pattern::NamePattern;

type TopicPredicate = dyn Fn(&Image, &str) -> bool + Send + Sync;

/// Decides whether a member may describe a topic, by the ACLs of an image.
#[derive(Clone)]
pub struct TopicFilter {
    allows: Arc<TopicPredicate>,
    /// Stands for what the decisions depend on besides the image, such as the groups of the member's user.
    fingerprint: u64,
}

impl TopicFilter {
    pub fn new(
        fingerprint: u64,
        allows: impl Fn(&Image, &str) -> bool + Send + Sync + 'static,
    ) -> Self {
        let allows = Arc::new(allows);
        Self {
            allows,
            fingerprint,
        }
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TopicFilter")
    }
}

/// A compiled expression, with the topics that match it in one image.
#[derive(Debug)]
pub(super) struct RegexMatcher {
    regex: NamePattern,
    image: Image,
    topics: BTreeSet<Arc<str>>,
}

impl RegexMatcher {
    pub(super) fn new(pattern: &str) -> Result<Self, GroupError> {
        let regex = NamePattern::new(pattern).map_err(|error| {
            let message = format!("The regular expression `{pattern}` is not valid: {error}.");
            GroupError::new(ErrorCode::InvalidRegularExpression, message)
        })?;
        Ok(Self {
            regex,
            image: Image::empty(""),
            topics: BTreeSet::new(),
        })
    }

    /// The matching topics. Only topics that were created since the last call are tested.
    pub(super) fn topics(&mut self, image: &Image) -> &BTreeSet<Arc<str>> {
        for change in image.changed_topics(&self.image) {
            match change {
                TopicChange::Created(topic) if self.regex.matches(&topic.name) => {
                    self.topics.insert(topic.name.clone());
                }
                TopicChange::Deleted(topic) if image.topic(&topic.name).is_none() => {
                    self.topics.remove(&topic.name);
                }
                _ => {}
            }
        }
        self.image = image.clone();
        &self.topics
    }
}

impl ConsumerGroup {
    /// Brings the topics of the members' expressions up to date, and deletes unused expressions.
    pub(super) fn resolve_regexes(&mut self, cx: &mut ModernContext<'_>) {
        let in_use = self.subscriptions.regexes.iter();
        let patterns: BTreeSet<_> = in_use
            .chain(self.subscriptions.resolved.keys())
            .cloned()
            .collect();
        for pattern in patterns {
            if !self.subscriptions.regexes.contains(&pattern) {
                self.matchers.remove(&pattern);
                self.write(cx, Record::Regex(pattern, None));
            } else if let Err(error) = self.resolve_regex(cx, pattern) {
                // Only another version can have accepted the expression.
                tracing::warn!(group = %self.id, ?error, "a regular expression keeps its former topics");
            }
        }
    }

    /// Keeps the filter of a member's latest heartbeat.
    pub(super) fn set_topic_filter(&mut self, id: &str, filter: Option<TopicFilter>) {
        let member = self.members.get_mut(id).expect("the member has joined");
        let former = member.topic_filter.as_ref().map(|it| it.fingerprint);
        let is_new = filter
            .as_ref()
            .is_some_and(|it| former != Some(it.fingerprint));
        if is_new && !member.metadata.regex.is_empty() {
            self.checked_image = None;
        }
        member.topic_filter = filter;
    }

    fn resolve_regex(
        &mut self,
        cx: &mut ModernContext<'_>,
        pattern: Arc<str>,
    ) -> Result<(), GroupError> {
        let matcher = match self.matchers.entry(pattern.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(RegexMatcher::new(&pattern)?),
        };
        let mut topics = Cow::Borrowed(matcher.topics(cx.image));
        let former = self.subscriptions.resolved.get(&pattern);
        if cx.broker.has_authorizer() {
            let members = self.members.values();
            let filter = members
                .filter(|member| member.metadata.regex == pattern)
                .find_map(|member| member.topic_filter.as_ref());
            topics.to_mut().retain(|topic| match filter {
                Some(TopicFilter { allows, .. }) => allows(cx.image, topic),
                // The group was just loaded. New topics wait for the next heartbeat of such a member.
                None => former.is_some_and(|former| former.contains(topic)),
            });
        }
        if former == Some(&*topics) {
            return Ok(());
        }
        let resolved = ResolvedRegex {
            topics: topics.into_owned(),
            version: cx.image.index() as i64,
            timestamp_ms: cx.now.wall_ms,
        };
        let record = Record::Regex(pattern, Some(resolved));
        if self.fits_into_batch(cx, record.clone()) {
            self.write(cx, record);
        } else {
            // The log can do without it, because the next coordinator resolves the expression again.
            self.apply(record);
        }
        Ok(())
    }
}
