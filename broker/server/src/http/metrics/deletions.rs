//! Metrics of what this node has deleted, by reason.

use std::fmt;

use chronik_base::deletion::{self, Amount};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode_by_reason;

/// The names of the reasons of each layer.
const REASONS: &[&[&str]] = &[
    // Logs
    chronik_core::log::DELETION_REASONS,
    // The object store
    chronik_remote::DELETION_REASONS,
    // Groups
    chronik_coordinator::group::DELETION_REASONS,
];

#[derive(Debug)]
pub(super) struct DeletionsCollector;

impl Collector for DeletionsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let items = (
            "chronik_deleted_items",
            "Offsets of logs, objects and offsets of groups that this node has deleted or set aside",
        );
        encode_by_reason(&mut encoder, items, totals(|it| it.items))?;
        let bytes = (
            "chronik_deleted_bytes",
            "Bytes that this node has deleted or set aside",
        );
        encode_by_reason(&mut encoder, bytes, totals(|it| it.bytes))
    }
}

fn totals(value: fn(Amount) -> u64) -> impl Iterator<Item = (&'static str, u64)> {
    let reasons = REASONS.iter().copied().flatten();
    reasons.map(move |reason| (*reason, value(deletion::total(reason))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docs_internals_deletion_md_lists_each_reason_once() {
        let page = chronik_base::testing::manual_page("internals/deletion.md");
        let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
        let mut documented: Vec<_> = rows.filter_map(|row| row.split('`').next()).collect();
        let mut reasons = REASONS.concat();
        documented.sort_unstable();
        reasons.sort_unstable();
        assert_eq!(documented, reasons);
    }
}
