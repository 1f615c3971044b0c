//! Reports the records that a running copy lacks (mirroring rule 9). This has a loop of its own, so that
//! it can wait for a slow source without delaying new topics.

use std::collections::{BTreeMap, BTreeSet};

use chronik_core::metadata::mirror::{Mirror, MirrorTopic};
use chronik_core::metadata::{Image, Topic};
use futures::FutureExt as _;
use tokio::time::Instant;

use super::log_starts::{COPY_AGAIN, LogStarts, compare_log_starts};
use super::report::SyncTask;
use super::topics::followed_topics;
use super::worker::{SyncError, Worker};
use crate::findings::{error, some_of, warning};
use crate::proto::Finding;

/// What the comparisons have found so far.
#[derive(Default)]
struct Lacks {
    by_topic: BTreeMap<String, String>,
    unchecked: Option<Finding>,
    /// When the last one was complete, and of how many topics.
    checked: Option<(Instant, usize)>,
}

impl Lacks {
    /// A topic that could not be compared keeps what was found before.
    fn update(&mut self, starts: &LogStarts) {
        let unknown: BTreeSet<&String> = starts.unknown.iter().map(|(key, _)| &key.0).collect();
        self.by_topic.retain(|topic, _| unknown.contains(topic));
        self.by_topic.extend(starts.lacks());
        self.unchecked = starts.unknown.first().map(|((topic, index), why)| {
            let topics = some_of(&unknown);
            let message = format!(
                "it is not checked whether {topics} lack older records: {topic}-{index}: {why}"
            );
            warning("log starts", message)
        });
    }

    fn findings(&self) -> Vec<Finding> {
        let lacks = (self.by_topic.iter())
            .map(|(topic, lack)| error(format!("topic {topic}"), format!("{lack}; {COPY_AGAIN}")));
        lacks.chain(self.unchecked.clone()).collect()
    }
}

impl Worker {
    pub(super) async fn watch_log_starts(&self) {
        let mut lacks = Lacks::default();
        loop {
            let mirror = self.wait_until_running().await;
            self.update_lacks(&mirror, &mut lacks).boxed().await;
            self.report_findings(SyncTask::LogStarts, lacks.findings());
            self.pause(self.options().topics_interval, &mirror).await;
        }
    }

    async fn update_lacks(&self, mirror: &Mirror, lacks: &mut Lacks) {
        let image = self.context().metadata.image();
        let topics = followed_topics(&image, &self.name);
        if let Some((at, count)) = lacks.checked
            && count == topics.len()
            && at.elapsed() < self.options().settings_interval
        {
            return;
        }
        let starts = self.read_log_starts(mirror, &image, &topics).await;
        let starts = starts.unwrap_or_else(|why| {
            let keys = topics.iter().map(|(it, _)| (it.name.to_string(), 0));
            LogStarts {
                unknown: keys.map(|key| (key, why.to_string())).collect(),
                ..LogStarts::default()
            }
        });
        lacks.update(&starts);
        lacks.checked = (starts.unknown.is_empty()).then(|| (Instant::now(), topics.len()));
    }

    async fn read_log_starts(
        &self,
        mirror: &Mirror,
        image: &Image,
        topics: &[(&Topic, &MirrorTopic)],
    ) -> Result<LogStarts, SyncError> {
        let ids: Vec<_> = topics.iter().map(|(it, _)| it.id).collect();
        let leaders = self.nodes.leader_reports(image, &ids).await;
        let source_admin = self.source_admin(mirror).await?;
        let source = source_admin.cluster(None).await?;
        let now_ms = self.context().clock.expiry_ms().unwrap_or(0);
        Ok(compare_log_starts(&source_admin, &source, topics, &leaders, now_ms).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::Severity;

    #[test]
    fn mirror_rule_9_a_start_that_is_unknown_is_a_warning_and_clears_no_finding() {
        let (mut lacks, key) = (Lacks::default(), ("t".to_owned(), 1));
        let mut after = |starts: &LogStarts| -> Vec<Severity> {
            lacks.update(starts);
            lacks.findings().iter().map(Finding::severity).collect()
        };
        let mut lacking = LogStarts::default();
        lacking.lacking.add(&key, 0..5);
        let unknown = LogStarts {
            unknown: vec![(key, "no answer".to_owned())],
            ..LogStarts::default()
        };
        assert_eq!(after(&unknown), [Severity::Warning]);
        assert_eq!(after(&lacking), [Severity::Error]);
        assert_eq!(after(&unknown), [Severity::Error, Severity::Warning]);
        assert!(after(&LogStarts::default()).is_empty());
    }
}
