//! Findings and other texts for users. They may quote the source, so they are escaped and short.

use std::cmp::Reverse;
use std::fmt::Display;

use chronik_base::ids::NodeId;
use chronik_client::ClientError;

use crate::proto::{Finding, FindingKind, Severity};
use crate::source::{SourceError, source_text};

// Releases before 0.4 have no `FindingKind`, and recognize findings by these texts. Don't reword them.
const FENCE_SUBJECT: &str = "fence";
const STALE_SUBJECT: &str = "metadata";
const NODE_PREFIX: &str = "node ";
const NOT_COPIED: &str = "it is not copied";

/// The advice in a refusal that the user can override.
pub(crate) const ACCEPT_LOSS: &str =
    "to accept the loss, pass --accept-loss (acceptLoss in a ChronikMirror)";

/// Stands between the obstacles in the error that refuses a promotion.
pub(crate) const OBSTACLE_SEPARATOR: &str = " | ";

const MAX_FINDINGS: usize = 1000;
/// How many names a message lists.
const MAX_NAMES: usize = 5;

/// One printable line of limited length.
pub(crate) fn line(text: impl Display) -> String {
    source_text(&text.to_string())
}

/// An error of the source with advice for mirrors, instead of the one for the command line.
pub(crate) fn explained(error: &ClientError) -> String {
    SourceError::from(error.clone()).to_string()
}

/// Such as "a, b, c, d, e and 2 more".
pub(crate) fn some_of(names: impl IntoIterator<Item = impl Display>) -> String {
    some_joined(names, ", ")
}

pub(crate) fn some_joined(
    names: impl IntoIterator<Item = impl Display>,
    separator: &str,
) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(MAX_NAMES).map(|it| it.to_string());
    let first = first.collect::<Vec<_>>().join(separator);
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn finding(severity: Severity, subject: impl Display, message: impl Display) -> Finding {
    Finding {
        severity: severity.into(),
        subject: line(subject),
        message: line(message),
        kind: FindingKind::Other.into(),
    }
}

pub(crate) fn note(subject: impl Display, message: impl Display) -> Finding {
    finding(Severity::Note, subject, message)
}

pub(crate) fn warning(subject: impl Display, message: impl Display) -> Finding {
    finding(Severity::Warning, subject, message)
}

pub(crate) fn error(subject: impl Display, message: impl Display) -> Finding {
    finding(Severity::Error, subject, message)
}

/// The mirror includes a topic, but can't create it.
pub(crate) fn topic_not_copied(severity: Severity, topic: &str, why: impl Display) -> Finding {
    finding(
        severity,
        format!("topic {topic}"),
        format!("{NOT_COPIED}: {why}"),
    )
    .with_kind(FindingKind::TopicNotCopied)
}

/// A node has not answered.
pub(crate) fn silent_node(node: NodeId, message: impl Display) -> Finding {
    warning(format!("{NODE_PREFIX}{node}"), message).with_kind(FindingKind::SilentNode)
}

/// A promotion's ACL has yet to be removed at the source.
pub(crate) fn fence_remains(message: impl Display) -> Finding {
    error(FENCE_SUBJECT, message).with_kind(FindingKind::FenceRemains)
}

/// A description may lack the latest changes.
pub(crate) fn stale_metadata(message: impl Display) -> Finding {
    warning(STALE_SUBJECT, message).with_kind(FindingKind::StaleMetadata)
}

impl Finding {
    /// Whether the finding is of this kind. Use this instead of `kind`, which old nodes don't set.
    pub fn is(&self, kind: FindingKind) -> bool {
        match self.kind() {
            FindingKind::Unspecified => self.kind_by_text() == kind,
            own => own == kind,
        }
    }

    /// The name of the topic that the finding is about.
    pub fn topic(&self) -> Option<&str> {
        self.subject.strip_prefix("topic ")
    }

    fn with_kind(mut self, kind: FindingKind) -> Self {
        self.set_kind(kind);
        self
    }

    fn kind_by_text(&self) -> FindingKind {
        match self.subject.as_str() {
            FENCE_SUBJECT => FindingKind::FenceRemains,
            STALE_SUBJECT => FindingKind::StaleMetadata,
            subject if subject.starts_with(NODE_PREFIX) => FindingKind::SilentNode,
            _ if self.topic().is_some() && self.message.starts_with(NOT_COPIED) => {
                FindingKind::TopicNotCopied
            }
            _ => FindingKind::Other,
        }
    }
}

/// Puts the most severe findings first, and limits their number.
pub(crate) fn ranked(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|it| Reverse(it.severity));
    if let Some(first_left_out) = findings.get(MAX_FINDINGS) {
        let message = format!("{} more are not listed", findings.len() - MAX_FINDINGS);
        let rest = finding(first_left_out.severity(), "findings", message);
        findings.truncate(MAX_FINDINGS);
        findings.push(rest);
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_the_source_stays_one_short_line() {
        assert_eq!(line("a\n\u{1b}[2J"), r"a\n\u{1b}[2J");
        assert!(line("é".repeat(9000)).len() < 2000);
        assert_eq!(some_of(1..=7), "1, 2, 3, 4, 5 and 2 more");
    }

    #[test]
    fn the_text_of_a_finding_decides_only_if_it_has_no_kind() {
        use FindingKind::{FenceRemains, Other, SilentNode, StaleMetadata, TopicNotCopied};
        let of_old_node = |subject: &str, message: &str| Finding {
            subject: subject.to_owned(),
            message: message.to_owned(),
            ..Default::default()
        };
        for (new, kind, subject, message) in [
            (
                topic_not_copied(Severity::Warning, "t", "why"),
                TopicNotCopied,
                "topic t",
                "it is not copied: why",
            ),
            (
                silent_node(NodeId::new(2), "why"),
                SilentNode,
                "node 2",
                "why",
            ),
            (fence_remains("why"), FenceRemains, "fence", "why"),
            (stale_metadata("why"), StaleMetadata, "metadata", "why"),
            (note("topic t", "why"), Other, "topic t", "why"),
        ] {
            assert_eq!(
                (&*new.subject, &*new.message),
                (subject, message),
                "old commands read these"
            );
            assert_eq!(new.kind(), kind);
            assert!(new.is(kind) && of_old_node(subject, message).is(kind));
            assert!(note(subject, message).is(Other), "{subject}: {message}");
        }
        assert!(of_old_node("setting s", "it is not copied for t: why").is(Other));
    }

    #[test]
    fn an_error_is_not_lost_among_many_notes() {
        let mut findings = vec![note("a", "b"); 2 * MAX_FINDINGS];
        findings.push(error("c", "d"));
        let findings = ranked(findings);
        assert_eq!(findings[0], error("c", "d"));
        assert_eq!(
            findings[MAX_FINDINGS..],
            [note("findings", "1001 more are not listed")]
        );
    }
}
