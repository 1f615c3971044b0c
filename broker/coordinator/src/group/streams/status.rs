//! What a heartbeat tells a member about its group. A status is not an error: the member stays.

/// The most items that a status lists.
const MAX_LISTED: usize = 3;

/// The numbers are those of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub(super) fn with(self, detail: impl Into<String>) -> Status {
        Status {
            code: self,
            detail: detail.into(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    /// The text that the application logs.
    pub detail: String,
}

/// Lists the first few items and counts the others.
pub fn short_list(items: impl IntoIterator<Item: ToString>) -> String {
    let mut items = items.into_iter();
    let first = items.by_ref().take(MAX_LISTED);
    let listed = first
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ");
    match items.count() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
