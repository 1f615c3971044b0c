//! What the controller knows about a mirror that is not in the metadata. It is lost with the leadership,
//! and the next leader finds it out again.

use std::collections::BTreeMap;

use crate::findings::ranked;
use crate::proto::{ControllerReport, Finding, LateRecords};

/// A part of the controller's work. Each round of it replaces its findings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SyncTask {
    Topics,
    Settings,
    LogStarts,
    Security,
    Fence,
    LateWrites,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) source_error: Option<String>,
    pub(super) findings: BTreeMap<SyncTask, Vec<Finding>>,
    /// The id of the promotion that the obstacles belong to.
    pub(super) promotion: u64,
    pub(super) obstacles: Vec<String>,
    /// By topic.
    pub(super) late_records: BTreeMap<String, u64>,
}

impl Report {
    /// Forgets what is only true of a running mirror.
    pub(super) fn clear_running(&mut self) {
        self.source_error = None;
        self.findings
            .retain(|task, _| matches!(task, SyncTask::Fence | SyncTask::LateWrites));
    }

    pub(super) fn encode(&self) -> ControllerReport {
        let late_records = self
            .late_records
            .iter()
            .map(|(topic, &records)| LateRecords {
                topic: topic.clone(),
                records,
            });
        ControllerReport {
            source_error: self.source_error.clone().unwrap_or_default(),
            findings: ranked(self.findings.values().flatten().cloned().collect()),
            promotion: self.promotion,
            obstacles: self.obstacles.clone(),
            late_records: late_records.collect(),
        }
    }
}
