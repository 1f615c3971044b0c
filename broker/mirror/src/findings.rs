//! Findings and other texts for users. They may quote the source, so they are escaped and short.

use std::cmp::Reverse;
use std::fmt::Display;

use chronik_client::ClientError;

use crate::proto::{Finding, Severity};
use crate::source::{SourceError, source_text};

/// The subject of the finding that a promotion's ACL has yet to be removed at the source.
pub(crate) const FENCE_SUBJECT: &str = "fence";
/// The subject of the finding that a description may lack the latest changes.
pub(crate) const STALE_SUBJECT: &str = "metadata";
/// How the finding about a topic that the mirror lacks begins.
pub const NOT_COPIED: &str = "it is not copied";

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
