//! Rule continue-store: a leader makes its log continue the one in the store. Here the
//! store is a copy of what the leader before has uploaded.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::{BatchHeader, set_offset_and_epoch};
use chronik_base::record::{BatchBuilder, Compression};

use super::{Cluster, node};
use crate::log::{AppendError, LeaderEpochCache, OpenTransaction, TieringConfig};
use crate::metadata::testing::InMemoryMetadata;
use crate::metadata::{Command, ElectionKind, Image, MetadataPlane, RemoteChange, RemoteLog};
use crate::stream::replication::LeaderReplicas;
use crate::stream::testing::{append, batch, read};
use crate::stream::{
    Acks, LogRecovery, PartitionError, ReadRequest, RecoveryCause, skip_recoveries,
};

/// The node that is elected.
const HEIR: usize = 2;

/// What the first leader has uploaded.
#[derive(Default)]
struct Upload {
    batches: Vec<Bytes>,
    epochs: LeaderEpochCache,
    open: Vec<OpenTransaction>,
}

impl Upload {
    fn of(cluster: &mut Cluster, member: usize) -> Self {
        cluster.upload(member);
        let replica = cluster.replica(member).expect("it runs");
        let (mut from, end) = (replica.offsets().log_start, cluster.remote_log().end);
        let mut batches = Vec::new();
        while from < end {
            let mut data = read(&replica, from.get()).expect("readable").data.remove(0);
            let header = BatchHeader::read(&data).expect("a whole batch");
            batches.push(data.split_to(header.size()));
            from = header.end();
        }
        Self {
            batches,
            epochs: replica.log().epochs_below(end),
            open: Vec::new(),
        }
    }

    async fn recover(&self, mut recovery: LogRecovery) -> Result<(), PartitionError> {
        if recovery.is_behind()
            && recovery.restart(&self.epochs, &self.open).await? < recovery.remote_log().end
        {
            for batches in self.batches.chunks(3) {
                recovery.append(batches.concat().into()).await?;
            }
        }
        recovery.finish(&self.open).await
    }
}

impl Cluster {
    /// Loses the other nodes, and elects the heir.
    fn elect_heir(&mut self) {
        for member in [0, 1] {
            self.crash(member, None);
            self.fence(member);
        }
        self.restart(HEIR, false);
        self.command(Command::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: vec![self.partition],
        });
        self.deliver_images();
    }

    fn recovery(&self) -> LogRecovery {
        let partitions = self.members[HEIR].partitions().expect("it runs");
        partitions.recoveries().pop().expect("the heir waits")
    }

    /// Runs steps of a recovery, and the heir's WAL meanwhile.
    fn on_heir<T: Send>(&self, work: impl Future<Output = T> + Send) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("it has no drivers");
        let done = self.members[HEIR].blocking(|_| runtime.block_on(work));
        done.expect("it runs")
    }

    fn recover(&mut self, upload: &Upload) {
        self.on_heir(upload.recover(self.recovery()))
            .expect("recovered");
        assert_eq!(self.leader(), None, "the metadata does not know yet");
        self.commit_remote(HEIR, RemoteChange::Recovered);
        self.deliver_images();
        assert_eq!(self.leader(), Some(HEIR));
    }

    fn heirs_records(&self) -> Vec<(i64, String)> {
        let replica = self.replica(HEIR).expect("it runs");
        node::records(&replica, replica.offsets().high_watermark)
    }

    /// The committed records from an offset on.
    fn committed_from(&self, start: i64) -> Vec<(i64, String)> {
        let committed = self.committed.range(start..);
        committed.map(|(at, value)| (*at, value.clone())).collect()
    }
}

/// A cluster with two records, after which the heir has stopped.
fn without_heir(is_tiered: bool) -> Cluster {
    let tiering = TieringConfig {
        is_tiered,
        ..TieringConfig::default()
    };
    let mut cluster = Cluster::with_store(2, tiering);
    cluster.commit_records(2);
    cluster.crash(HEIR, None);
    cluster.fence(HEIR);
    cluster
}

/// The heir is elected with two of the ten records in the store.
fn with_short_heir(is_tiered: bool) -> (Cluster, Upload) {
    let mut cluster = without_heir(is_tiered);
    cluster.commit_records(8);
    let upload = Upload::of(&mut cluster, 0);
    cluster.elect_heir();
    (cluster, upload)
}

#[test]
fn rule_20_a_leader_serves_nobody_until_its_log_continues_the_remote_one() {
    for is_tiered in [false, true] {
        let (mut cluster, upload) = with_short_heir(is_tiered);
        let replica = cluster.replica(HEIR).expect("it runs");
        let is_refused = |outcome| matches!(outcome, Err(PartitionError::NotLeader));
        assert!(is_refused(
            append(&replica, batch(1), Acks::Leader).map(drop)
        ));
        assert!(is_refused(replica.check_replica(None).map(drop)));
        let partitions = cluster.members[HEIR].partitions().expect("it runs");
        assert_eq!(partitions.led_partitions_for(NodeId::new(0)), []);
        assert!(cluster.recovery().needs_manifest());

        cluster.recover(&upload);
        let local_start = if is_tiered { 10 } else { 0 };
        assert_eq!(cluster.starts(HEIR), (0, local_start));
        let offsets = replica
            .latest_offsets()
            .expect("the ISR need not grow first");
        assert_eq!(offsets.high_watermark, Offset::new(10));
        assert_eq!(cluster.heirs_records(), cluster.committed_from(local_start));
        cluster.restart(0, false);
        cluster.restart(1, true);
        cluster.commit_records(3);
        cluster.check_converged();
    }
}

#[test]
fn rule_20_a_longer_log_of_another_epoch_is_dropped() {
    let mut cluster = Cluster::with_store(2, TieringConfig::default());
    cluster.settle();
    for member in [0, 1] {
        cluster.crash(member, None);
        cluster.fence(member);
        cluster.restart(member, false);
        cluster.settle();
    }
    cluster.fence(0);
    cluster.fence(1);
    cluster.deliver_images();
    assert_eq!(cluster.leader(), Some(HEIR));
    for member in [0, 1] {
        cluster.crash(member, None);
        cluster.restart(member, false);
    }
    cluster.commit_records(2);
    for _ in 0..20 {
        cluster.produce(HEIR, Acks::Leader).expect("accepted");
    }
    cluster.flush(HEIR);
    cluster.crash(HEIR, None);
    cluster.fence(HEIR);
    cluster.commit_records(3);
    let leader = cluster.leader().expect("there is one");
    let upload = Upload::of(&mut cluster, leader);
    cluster.elect_heir();
    let replica = cluster.replica(HEIR).expect("it runs");
    assert_eq!(replica.offsets().log_end, Offset::new(22));
    cluster.recover(&upload);
    assert_eq!(cluster.heirs_records(), cluster.committed_from(0));
    assert_eq!(replica.offsets().log_end, Offset::new(5));
}

#[test]
fn rule_20_a_log_that_continues_the_remote_one_is_kept_and_needs_no_store() {
    let mut cluster = Cluster::tiered(2, false);
    cluster.commit_records(2);
    cluster.upload(0);
    cluster.commit_records(2);
    cluster.crash(HEIR, None);
    cluster.fence(HEIR);
    cluster.elect_heir();
    assert!(!cluster.recovery().needs_manifest());
    cluster.recover(&Upload::default());
    let offsets = cluster.replica(HEIR).expect("it runs").offsets();
    assert_eq!(
        (offsets.local_start, offsets.log_end),
        (Offset::FIRST, Offset::new(4))
    );
}

#[test]
fn rule_20_transactions_that_are_open_at_the_remote_end_get_one_marker() {
    for is_tiered in [false, true] {
        let (mut cluster, mut upload) = with_short_heir(is_tiered);
        for (id, is_aborted) in [(8, true), (9, false)] {
            let (producer_id, first) = (ProducerId::new(id), Offset::new(id));
            let builder = BatchBuilder::new(Compression::None);
            let builder = builder.transactional(producer_id, ProducerEpoch::FIRST, 0);
            let mut bytes = BytesMut::from(builder.record(1000, None, None).build());
            set_offset_and_epoch(&mut bytes, first, LeaderEpoch::new(0));
            upload.batches[id as usize] = bytes.freeze();
            upload.open.push(OpenTransaction {
                producer_id,
                producer_epoch: ProducerEpoch::FIRST,
                first,
                is_aborted,
            });
        }
        // The first attempt does not get its outcome into the metadata.
        let recovery = upload.recover(cluster.recovery());
        cluster.on_heir(recovery).expect("recovered");
        cluster.crash(HEIR, Some(1));
        cluster.restart(HEIR, false);
        cluster.recover(&upload);
        cluster.restart(0, true);
        cluster.committed.clear();
        cluster.settle();
        let replica = cluster.replica(HEIR).expect("it runs");
        let offsets = replica.offsets();
        assert_eq!(
            (offsets.last_stable, offsets.log_end),
            (Offset::new(12), Offset::new(12))
        );
        let read = replica.read(&ReadRequest {
            offsets,
            from: 10,
            max_bytes: 1000,
            at_least_one: true,
            read_committed: true,
            may_block: true,
            min_region_bytes: None,
        });
        let aborted = read.expect("readable").aborted;
        assert_eq!(aborted, [(ProducerId::new(8), Offset::new(8))]);
    }
}

#[test]
fn rule_20_a_download_may_have_gaps_and_start_within_a_batch() {
    let mut cluster = without_heir(false);
    cluster.run(5);
    cluster.produce_batch(0, Acks::All, 3).expect("accepted");
    cluster.commit_records(5);
    let mut upload = Upload::of(&mut cluster, 0);
    cluster.commit_remote(0, RemoteChange::LogStart(Offset::new(3)));
    // Compaction has removed the offsets 9 and 6.
    upload.batches.pop();
    upload.batches.remove(4);
    cluster.elect_heir();
    cluster.recover(&upload);
    let mut expected = cluster.committed_from(3);
    expected.retain(|(offset, _)| ![6, 9].contains(offset));
    assert_eq!(cluster.heirs_records(), expected);
    let purged_end = cluster.replica(HEIR).expect("it runs").log().purged_end();
    assert_eq!(
        purged_end,
        Offset::new(10),
        "the gaps may have been tombstones"
    );
    let offsets = cluster.replica(HEIR).expect("it runs").offsets();
    assert_eq!(
        (offsets.log_start, offsets.log_end),
        (Offset::new(3), Offset::new(10))
    );
}

#[test]
fn rule_20_batches_that_the_disk_refuses_are_never_taken_for_a_gap() {
    let (mut cluster, upload) = with_short_heir(false);
    let mut recovery = cluster.recovery();
    cluster
        .on_heir(recovery.restart(&upload.epochs, &[]))
        .expect("dropped");
    cluster.members[HEIR].set_full(true);
    // So large that the write is not deferred.
    let builder = BatchBuilder::new(Compression::None);
    let value = vec![0; 100_000];
    let mut large = BytesMut::from(builder.record(1000, None, Some(&value)).build());
    set_offset_and_epoch(&mut large, Offset::FIRST, LeaderEpoch::new(0));
    cluster
        .on_heir(recovery.append(large.freeze()))
        .expect("queued");
    cluster.flush(HEIR);
    cluster.members[HEIR].set_full(false);
    let next = cluster.on_heir(recovery.append(upload.batches[1].clone()));
    assert!(next.is_err());
    let finished = cluster.on_heir(recovery.finish(&[]));
    assert!(
        matches!(finished, Err(PartitionError::Append(AppendError::DiskFull))),
        "{finished:?}"
    );
    assert!(cluster.recovery().is_behind());
}

#[test]
fn rule_20_a_recovery_of_an_ended_epoch_changes_nothing() {
    let (mut cluster, upload) = with_short_heir(true);
    let recovery = cluster.recovery();
    cluster.fence(HEIR);
    cluster.deliver_images();
    let outcome = cluster.on_heir(upload.recover(recovery));
    assert!(matches!(outcome, Err(PartitionError::NotLeader)));
    let offsets = cluster.replica(HEIR).expect("it runs").offsets();
    assert_eq!(offsets.log_end, Offset::new(2));
}

#[test]
fn rule_20_a_recovery_that_is_interrupted_by_a_crash_is_repeated() {
    for is_tiered in [false, true] {
        let (mut cluster, upload) = with_short_heir(is_tiered);
        // Each attempt begins with what the one before has left.
        for steps in 0..=upload.batches.len() {
            let mut recovery = cluster.recovery();
            cluster.on_heir(async {
                recovery
                    .restart(&upload.epochs, &[])
                    .await
                    .expect("dropped");
                for batch in upload
                    .batches
                    .iter()
                    .take(if is_tiered { 0 } else { steps })
                {
                    recovery.append(batch.clone()).await.expect("appended");
                }
            });
            drop(recovery);
            cluster.crash(HEIR, Some(steps as u64));
            cluster.restart(HEIR, false);
            assert_eq!(cluster.leader(), None);
            let end = cluster.replica(HEIR).expect("it runs").offsets().log_end;
            assert_eq!(cluster.recovery().is_behind(), end < Offset::new(10));
        }
        cluster.recover(&upload);
        let start = cluster.starts(HEIR).1;
        assert_eq!(cluster.heirs_records(), cluster.committed_from(start));
    }
}

#[test]
fn rule_20_an_eligible_leader_that_lacks_uploaded_records_recovers_without_a_mark() {
    for is_tiered in [false, true] {
        let tiering = TieringConfig {
            is_tiered,
            ..TieringConfig::default()
        };
        let mut cluster = Cluster::with_store(2, tiering);
        cluster.commit_records(10);
        let upload = Upload::of(&mut cluster, 0);
        for member in [0, 1] {
            cluster.crash(member, None);
            cluster.fence(member);
        }
        cluster.crash(HEIR, None);
        cluster.members[HEIR].lose_logs();
        cluster.restart(HEIR, false);
        assert_eq!(cluster.leader(), None);
        let recovery = cluster.recovery();
        assert_eq!(recovery.cause(), RecoveryCause::LostEnd);

        let (replica, epoch) = (Arc::clone(recovery.partition()), recovery.epoch());
        cluster
            .on_heir(upload.recover(recovery))
            .expect("recovered");
        let partitions = cluster.members[HEIR].partitions().expect("it runs");
        partitions.register_again(&[Arc::clone(&replica)]);
        assert_eq!(
            cluster.leader(),
            None,
            "the recovery has not said that it is done"
        );
        cluster.on_heir(partitions.end_recovery(replica, epoch));
        assert_eq!(cluster.leader(), Some(HEIR));
        cluster.restart(0, false);
        cluster.restart(1, false);
        cluster.commit_records(3);
        cluster.check_converged();
    }
}

#[test]
fn rule_20_no_replica_removes_records_at_offsets_where_the_store_has_others() {
    for remote_end in [10, 20] {
        let mut cluster = Cluster::tiered(2, true);
        cluster.commit_records(2);
        cluster.upload(0);
        cluster.crash(0, None);
        cluster.restart(0, false);
        cluster.commit_records(12);
        // As if the first leader had uploaded more, and a later one had ignored that.
        let before = cluster.remote_log();
        let mut manifest = before.manifest.expect("it was uploaded");
        manifest.object.sequence += 1;
        let log = RemoteLog {
            end: Offset::new(remote_end),
            manifest: Some(manifest),
            ..before
        };
        let previous = before.manifest_object();
        cluster.commit_remote(0, RemoteChange::Upload { previous, log });
        cluster.crash(HEIR, None);
        cluster.restart(HEIR, true);
        cluster.crash(0, None);
        cluster.restart(0, false);
        cluster.settle();
        for member in 0..3 {
            cluster.members[member].apply_retention();
            assert_eq!(cluster.starts(member), (0, 0), "node {member}");
        }
        cluster.check_converged();
    }
}

/// Runs `skip_recoveries` until the heir leads. Returns the image in which it does.
fn lead_without_store(cluster: &Cluster) -> Arc<Image> {
    let heir = &cluster.members[HEIR];
    let partitions = Arc::clone(heir.partitions().expect("it runs"));
    let (state, id) = (cluster.state.clone(), cluster.partition);
    let image = heir.blocking(move |_| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        runtime.expect("it has only a timer").block_on(async move {
            let plane = InMemoryMetadata::with_state(state);
            let mut images = plane.subscribe();
            let is_recovered = |image: &Arc<Image>| {
                let registration = image.partition(&id);
                registration.is_some_and(|it| it.recovery.is_none())
            };
            tokio::select! {
                () = skip_recoveries(partitions, plane.clone()) => unreachable!("it never ends"),
                image = images.wait_for(is_recovered) => drop(image.expect("the plane exists")),
            }
            plane.image()
        })
    });
    let image = image.expect("it runs");
    assert!(heir.apply(&image));
    image
}

#[test]
fn rule_20_a_node_without_a_store_leads_with_what_it_has_and_gives_the_remote_log_up() {
    let (cluster, _) = with_short_heir(false);
    let image = lead_without_store(&cluster);
    let replica = cluster.replica(HEIR).expect("it runs");
    let receipt = append(&replica, batch(1), Acks::Leader).expect("it leads");
    assert_eq!(receipt.appended.base_offset, Offset::new(2));
    let remote = image.remote_log(&cluster.partition).copied();
    assert_eq!(
        remote.map(|it| (it.end, it.manifest)),
        Some((Offset::FIRST, None))
    );
    let given_up = chronik_base::deletion::total("no_object_store");
    assert!(given_up.items >= cluster.remote_log().end.since(Offset::FIRST));
    assert!(given_up.items > 0);
}

#[test]
fn rule_20_a_node_without_a_store_appends_nothing_below_the_committed_log_start() {
    let mut cluster = without_heir(false);
    cluster.commit_records(8);
    cluster.upload(0);
    cluster.commit_remote(0, RemoteChange::LogStart(Offset::new(5)));
    cluster.elect_heir();
    lead_without_store(&cluster);
    let replica = cluster.replica(HEIR).expect("it runs");
    let receipt = append(&replica, batch(1), Acks::Leader).expect("it leads");
    assert_eq!(receipt.appended.base_offset, Offset::new(5));
}

#[test]
fn a_log_start_without_uploads_does_not_end_the_epoch_of_an_unclean_election() {
    let mut cluster = without_heir(false);
    cluster.commit_records(8);
    cluster.commit_remote(0, RemoteChange::LogStart(Offset::new(5)));
    cluster.elect_heir();
    let image = lead_without_store(&cluster);
    let registration = image.partition(&cluster.partition).expect("it exists");
    assert_eq!(registration.unclean_epoch, Some(registration.leader_epoch));
    let replica = cluster.replica(HEIR).expect("it runs");
    let receipt = append(&replica, batch(1), Acks::Leader).expect("it leads");
    assert_eq!(receipt.appended.base_offset, Offset::new(5));
}
