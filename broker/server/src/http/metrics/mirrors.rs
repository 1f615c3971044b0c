//! Metrics of mirrors. Only a cluster with a mirror has them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use chronik_base::ids::{TopicId, TopicPartition};
use chronik_core::metadata::{Image, MetadataPlane};
use chronik_mirror::fetcher::PartitionStatus;
use chronik_mirror::proto::{ControllerReport, GroupState, Severity, TopicState};
use chronik_mirror::{Mirroring, topic_state};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{NameAndHelp, encode_counter, encode_gauge_family};
use super::series_encoder::MAX_SERIES;

const STATES: [(TopicState, &str); 5] = [
    (TopicState::Mirroring, "mirroring"),
    (TopicState::Paused, "paused"),
    (TopicState::Stopping, "stopping"),
    (TopicState::Stopped, "stopped"),
    (TopicState::Failed, "failed"),
];

pub(super) struct MirrorsCollector {
    pub(super) mirroring: Arc<Mirroring>,
    pub(super) metadata: Arc<dyn MetadataPlane>,
}

impl fmt::Debug for MirrorsCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MirrorsCollector")
    }
}

impl Collector for MirrorsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let image = self.metadata.image();
        if image.mirrors().next().is_none() {
            return Ok(());
        }
        encode_topics(&mut encoder, &image)?;
        encode_partitions(&mut encoder, &image, &self.mirroring.fetcher().statuses())?;
        self.encode_controller(&mut encoder, &image)?;
        self.encode_groups(&mut encoder, &image)?;
        self.encode_counters(&mut encoder)
    }
}

/// Encodes a gauge for each mirror that has a value.
fn encode_by_mirror(
    encoder: &mut DescriptorEncoder<'_>,
    image: &Image,
    metric: NameAndHelp<'_>,
    value: &dyn Fn(&str) -> Option<u64>,
) -> fmt::Result {
    let names = image.mirrors().map(|it| &*it.name);
    let values = names.filter_map(|name| Some(([("mirror", name)], value(name)? as f64)));
    encode_gauge_family(encoder, metric, values)
}

fn encode_topics(encoder: &mut DescriptorEncoder<'_>, image: &Image) -> fmt::Result {
    let counts = image.mirrors().flat_map(|mirror| {
        STATES.map(|(state, label)| {
            let topics = image.topics_of_mirror(&mirror.name);
            let count = topics
                .filter(|(_, it)| topic_state(mirror, it) == state)
                .count();
            ([("mirror", &*mirror.name), ("state", label)], count as f64)
        })
    });
    let metric = (
        "chronik_mirror_topics",
        "The mirror's topics, by their state",
    );
    encode_gauge_family(encoder, metric, counts)?;
    let metric = (
        "chronik_mirror_missed_offsets",
        "Offsets that the source deleted before they were copied",
    );
    encode_by_mirror(encoder, image, metric, &|name| {
        let topics = image.topics_of_mirror(name);
        let missed = topics.flat_map(|(_, it)| it.missed_offsets.values().copied());
        Some(missed.fold(0, u64::saturating_add))
    })
}

/// `statuses` are those of the partitions that this node leads.
fn encode_partitions(
    encoder: &mut DescriptorEncoder<'_>,
    image: &Image,
    statuses: &BTreeMap<TopicPartition, PartitionStatus>,
) -> fmt::Result {
    let mut lags: BTreeMap<TopicId, (f64, f64)> = BTreeMap::new();
    for (id, status) in statuses {
        if let Some((records, time)) = status.lag_records.zip(status.lag) {
            let (sum, longest) = lags.entry(id.topic).or_default();
            *sum += records as f64;
            *longest = longest.max(time.as_secs_f64());
        }
    }
    let mut encode_lags = |metric: NameAndHelp<'_>, value: fn((f64, f64)) -> f64| {
        let series = lags.iter().take(MAX_SERIES).filter_map(|(&id, &lag)| {
            let (mirror, topic) = (
                &image.mirror_topic(id)?.mirror,
                &image.topic_by_id(id)?.name,
            );
            Some(([("mirror", &**mirror), ("topic", &**topic)], value(lag)))
        });
        encode_gauge_family(encoder, metric, series)
    };
    let metric = (
        "chronik_mirror_lag_records",
        "Offsets of the source that are not committed here, in the partitions that this node leads",
    );
    encode_lags(metric, |it| it.0)?;
    let metric = (
        "chronik_mirror_lag_seconds",
        "How far the slowest of these partitions is behind the source",
    );
    encode_lags(metric, |it| it.1)?;

    let mut encode_count = |metric: NameAndHelp<'_>, counts: fn(&PartitionStatus) -> bool| {
        encode_by_mirror(encoder, image, metric, &|name| {
            let is_its = |topic| {
                image
                    .mirror_topic(topic)
                    .is_some_and(|it| *it.mirror == *name)
            };
            let counted = statuses
                .iter()
                .filter(|(id, it)| counts(it) && is_its(id.topic));
            Some(counted.count() as u64)
        })
    };
    let metric = (
        "chronik_mirror_retrying_partitions",
        "Partitions whose fetches fail repeatedly",
    );
    encode_count(metric, |it| it.error.is_some())?;
    let metric = (
        "chronik_mirror_near_retention_partitions",
        "Partitions whose lag is above half of their retention",
    );
    encode_count(metric, |it| it.is_near_retention)
}

impl MirrorsCollector {
    fn encode_controller(&self, encoder: &mut DescriptorEncoder<'_>, image: &Image) -> fmt::Result {
        let mut encode = |metric: NameAndHelp<'_>, value: fn(&ControllerReport) -> u64| {
            encode_by_mirror(encoder, image, metric, &|name| {
                self.mirroring.controller_report(name).as_ref().map(value)
            })
        };
        let metric = (
            "chronik_mirror_source_unavailable",
            "1 while the controller can't read the source of a running mirror, otherwise 0",
        );
        encode(metric, |it| u64::from(!it.source_error.is_empty()))?;
        let metric = (
            "chronik_mirror_errors",
            "Topics, settings, ACLs and quotas that the mirror includes but can't copy",
        );
        encode(metric, |report| {
            let findings = report.findings.iter();
            findings
                .filter(|it| it.severity() == Severity::Error)
                .count() as u64
        })?;
        let metric = (
            "chronik_mirror_late_records",
            "Offsets that were written at the source after their topic was promoted",
        );
        encode(metric, |report| {
            let late = report.late_records.iter().map(|it| it.records);
            late.fold(0, u64::saturating_add)
        })
    }

    fn encode_groups(&self, encoder: &mut DescriptorEncoder<'_>, image: &Image) -> fmt::Result {
        let groups = self.mirroring.groups();
        let metric = (
            "chronik_mirror_waiting_members",
            "Clients that wait to join a mirrored group that this node coordinates",
        );
        encode_by_mirror(encoder, image, metric, &|name| {
            let statuses = groups.statuses(name).into_iter();
            let mirrored = statuses.filter(|it| it.state() == GroupState::Mirroring);
            Some(mirrored.map(|it| u64::from(it.waiting_members)).sum())
        })?;
        let metric = (
            "chronik_mirror_offsets_failing",
            "1 while this node can't copy the offsets of the groups that it coordinates, otherwise 0",
        );
        encode_by_mirror(encoder, image, metric, &|name| {
            Some(u64::from(groups.error(name).is_some()))
        })
    }

    fn encode_counters(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (fetched, forwarded) = (
            self.mirroring.fetcher().totals(),
            self.mirroring.forwarder().totals(),
        );
        let counters = [
            (
                "chronik_mirror_bytes",
                "Bytes copied from sources",
                fetched.bytes,
            ),
            (
                "chronik_mirror_records",
                "Offsets copied from sources",
                fetched.records,
            ),
            (
                "chronik_mirror_fetches",
                "Fetch requests to sources",
                fetched.fetches,
            ),
            (
                "chronik_mirror_fetch_errors",
                "Errors after which a partition paused",
                fetched.errors,
            ),
            (
                "chronik_mirror_forwarded_bytes",
                "Bytes of Produce requests that were passed on to sources",
                forwarded.bytes,
            ),
            (
                "chronik_mirror_forward_errors",
                "Forwarded batches that got an error",
                forwarded.errors,
            ),
        ];
        counters
            .into_iter()
            .try_for_each(|(name, help, value)| encode_counter(encoder, (name, help), value as f64))
    }
}
