//! Finds the records that an adoption would delete here (mirroring rule 24). An adopted topic follows the
//! source's log start and settings, although the source may have got them from an outdated copy.

use std::collections::BTreeSet;

use chronik_base::ids::{Offset, TopicId};
use chronik_client::ClientError;
use chronik_core::metadata::Topic;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use futures::FutureExt as _;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{MirrorRequest, MirrorService};
use crate::controller::log_starts::{NO_LEADER, OffsetRanges};
use crate::controller::retention::Retention;
use crate::findings::{ACCEPT_LOSS, explained, line, some_of};
use crate::proto::RetentionReport;
use crate::source_admin::{Bound, DescribedTopics, PartitionKey, SourceAdmin};

/// The records here that the source has deleted.
#[derive(Debug, Default)]
struct Deleted {
    /// Those that the topic's retention time here keeps.
    kept: OffsetRanges,
    expired: OffsetRanges,
    /// Why partitions could not be compared.
    unknown: Vec<String>,
}

impl Deleted {
    fn add(&mut self, key: &PartitionKey, source_start: Offset, here: &RetentionReport) {
        let end = source_start.get().min(here.log_end);
        self.expired
            .add(key, here.log_start..here.expired_end.min(end));
        self.kept.add(key, here.expired_end..end);
    }

    fn add_unknown(&mut self, (topic, index): &PartitionKey, why: &str) {
        self.unknown.push(line(format!(
            "{topic}-{index} can't be compared with the source: {why}"
        )));
    }
}

impl MirrorService {
    /// Refuses an adoption that may delete a last copy, unless that is accepted. Returns what it deletes.
    pub(super) async fn check_adoption_losses(
        &self,
        current: &MirrorRequest<'_>,
        source_admin: &SourceAdmin,
        topics: &[&Topic],
        described: &DescribedTopics,
        accepts_loss: bool,
    ) -> Result<Vec<String>, Status> {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::AdoptionIgnoresLogStart) {
            return Ok(Vec::new());
        }
        // Either cluster may just be electing its leaders.
        let options = &self.nodes().options;
        let deadline = Instant::now() + options.source_timeout / 2;
        let deleted = loop {
            let deleted = self.deleted_at_source(source_admin, topics).boxed().await;
            let deleted = deleted.map_err(|why| current.refused(explained(&why)))?;
            if deleted.unknown.is_empty() || Instant::now() >= deadline {
                break deleted;
            }
            sleep(options.verify_interval).await;
        };
        let mut losses = Vec::new();
        for (topic, ranges) in deleted.kept.by_topic() {
            losses.push(format!(
                "topic {topic}: following the source deletes offsets that only this cluster has: {ranges}"
            ));
        }
        for Topic { name, .. } in topics.iter().copied() {
            let own = Retention::of(&self.context().settings.topic(&current.image, name));
            if let Some(Ok(settings)) = described.get(&**name)
                && let Some(setting) = Retention::at_source(settings).keeps_less_than(own)
            {
                losses.push(format!(
                    "topic {name}: following the source keeps fewer records, because of its {setting}"
                ));
            }
        }
        if !accepts_loss && !losses.is_empty() {
            return Err(current.refused(format!(
                "{}; first export such records, and change such settings at the source; {ACCEPT_LOSS}",
                some_of(&losses)
            )));
        }
        if let Some(why) = deleted.unknown.first().filter(|_| !accepts_loss) {
            return Err(Status::unavailable(format!(
                "{}: {why}; try again, or pass --accept-loss",
                current.attempt
            )));
        }
        losses.extend(deleted.expired.by_topic().map(|(topic, ranges)| {
            format!(
                "topic {topic}: following the source deletes offsets that are past the retention: {ranges}"
            )
        }));
        losses.extend(deleted.unknown);
        Ok(losses)
    }

    async fn deleted_at_source(
        &self,
        source_admin: &SourceAdmin,
        topics: &[&Topic],
    ) -> Result<Deleted, ClientError> {
        let source = source_admin.cluster(None).await?;
        let (mut keys, mut ids) = (Vec::new(), Vec::new());
        for topic in topics {
            for (id, _) in topic.indexed() {
                keys.push((topic.name.to_string(), id.partition.get()));
                ids.push(id);
            }
        }
        let answers = source_admin.offsets(&source, &keys, Bound::LogStart).await;
        let (mut deleted, mut starts) = (Deleted::default(), Vec::new());
        for (key, id) in keys.into_iter().zip(ids) {
            match &answers[&key] {
                Ok(start) if *start > Offset::FIRST => starts.push((key, id, *start)),
                Ok(_) => {}
                Err(why) => deleted.add_unknown(&key, &explained(why)),
            }
        }
        let asked: BTreeSet<TopicId> = starts.iter().map(|(_, id, _)| id.topic).collect();
        let (image, asked) = (self.context().metadata.image(), Vec::from_iter(asked));
        let reports = self.nodes().retention_reports(&image, &asked).await;
        for (key, id, start) in starts {
            match reports.get(&id) {
                Some(here) => deleted.add(&key, start, here),
                None => deleted.add_unknown(&key, NO_LEADER),
            }
        }
        Ok(deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirror_rule_24_only_records_that_are_here_and_have_not_expired_are_a_loss() {
        let here = RetentionReport {
            log_start: 10,
            expired_end: 20,
            log_end: 30,
            ..Default::default()
        };
        let text = |ranges: &OffsetRanges| ranges.by_topic().map(|it| it.1).collect::<String>();
        for (source_start, expired, kept) in [
            (10, "", ""),
            (15, "10 to 14 of partition 0", ""),
            (20, "10 to 19 of partition 0", ""),
            (21, "10 to 19 of partition 0", "20 to 20 of partition 0"),
            (99, "10 to 19 of partition 0", "20 to 29 of partition 0"),
        ] {
            let mut deleted = Deleted::default();
            deleted.add(&("t".to_owned(), 0), Offset::new(source_start), &here);
            assert_eq!(text(&deleted.expired), expired);
            assert_eq!(text(&deleted.kept), kept);
        }
    }
}
