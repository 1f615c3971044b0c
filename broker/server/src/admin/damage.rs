//! Damaged replicas as the metadata has them, and the acceptance of a loss.

use std::cmp::Reverse;
use std::ops::Range;

use chronik_base::ids::{NodeId, Offset, TopicPartition};
use chronik_core::metadata::audit::Requester;
use chronik_core::metadata::{Command, DamagedReplica, Image, PartitionRegistration, Refused};
use tonic::Status;

use super::partition_requests::find_partition;
use super::progress::partitions;
use super::proto::{self, DamageState};
use super::refusal::refusal;
use super::service::AdminService;

/// The maximum number of partitions in a response. The others are only counted.
pub(super) const MAX_LISTED_PARTITIONS: usize = 1000;

/// Whether a replica has holes that no other replica can fill, and waits for an administrator.
fn awaits_decision(replica: &DamagedReplica) -> bool {
    replica.damage.is_unrepairable && !replica.is_loss_accepted
}

/// Whether some records of a partition have no intact copy, and their loss is not accepted.
pub(crate) fn lacks_intact_copy(partition: &PartitionRegistration) -> bool {
    partition.damaged.iter().any(awaits_decision)
}

pub(super) fn offset_range(offsets: &Range<Offset>) -> proto::OffsetRange {
    proto::OffsetRange {
        first: offsets.start.get(),
        last: offsets.end.get() - 1,
    }
}

/// Has an item for each kind of damage of the replica.
fn describe_replica(replica: &DamagedReplica) -> impl Iterator<Item = proto::Damage> {
    let damage = &replica.damage;
    let holes = if replica.is_loss_accepted {
        DamageState::LossAccepted
    } else if damage.is_unrepairable {
        DamageState::NoIntactCopy
    } else {
        DamageState::Repairing
    };
    let conflict = damage.conflict.as_slice();
    let kinds = [
        (!damage.holes.is_empty(), holes, &damage.holes[..]),
        (damage.may_lack_end, DamageState::MayLackEnd, &[][..]),
        (!conflict.is_empty(), DamageState::Conflict, conflict),
    ];
    let kinds = kinds.into_iter().filter(|kind| kind.0);
    kinds.map(|(_, state, offsets)| proto::Damage {
        node: replica.node.get(),
        state: state.into(),
        offsets: offsets.iter().map(offset_range).collect(),
        backup: None,
    })
}

fn describe_partition(
    topic: &str,
    id: TopicPartition,
    partition: &PartitionRegistration,
) -> proto::DamagedPartition {
    let damage = partition.damaged.iter().flat_map(describe_replica);
    proto::DamagedPartition {
        topic: topic.to_owned(),
        partition: id.partition.get(),
        leader: partition.leader.map(NodeId::get),
        damage: damage.collect(),
    }
}

/// Names the last backup where the store has offsets that no replica has.
fn with_backup(
    mut partition: proto::DamagedPartition,
    image: &Image,
    id: TopicPartition,
) -> proto::DamagedPartition {
    let is_uploaded = |it: &proto::OffsetRange| {
        let log = image.remote_log(&id).filter(|it| it.manifest.is_some());
        log.is_some_and(|log| it.first.max(log.log_start.get()) < log.end.get().min(it.last + 1))
    };
    for damage in &mut partition.damage {
        if damage.state() == DamageState::NoIntactCopy && damage.offsets.iter().any(is_uploaded) {
            damage.backup = image.last_backup().map(|it| it.id.to_string());
        }
    }
    partition
}

/// The worst first, and otherwise in the order of their topics.
pub(super) fn sort_by_severity(partitions: &mut [proto::DamagedPartition]) {
    partitions.sort_by_key(|it| Reverse(it.damage.iter().map(|it| it.state).max()));
}

/// All partitions with a damaged replica, the worst first.
pub(crate) fn damaged_partitions(image: &Image) -> Vec<proto::DamagedPartition> {
    let damaged = partitions(image).filter(|(_, _, partition)| !partition.damaged.is_empty());
    let mut damaged: Vec<_> = damaged
        .map(|(topic, id, partition)| {
            with_backup(describe_partition(&topic.name, id, partition), image, id)
        })
        .collect();
    sort_by_severity(&mut damaged);
    damaged
}

/// The damaged partitions of one topic, or of all.
pub(super) fn list(
    image: &Image,
    topic: Option<&str>,
) -> Result<proto::ListDamagedPartitionsResponse, Status> {
    if let Some(name) = topic.filter(|name| image.topic(name).is_none()) {
        return Err(Status::not_found(format!("there is no topic {name}")));
    }
    let mut partitions = damaged_partitions(image);
    partitions.retain(|it| topic.is_none_or(|name| name == it.topic));
    let total = partitions.len() as u32;
    partitions.truncate(MAX_LISTED_PARTITIONS);
    Ok(proto::ListDamagedPartitionsResponse { partitions, total })
}

/// What the acceptance of a loss would give up. A follower that may lack its end just catches up.
fn loss(mut partition: proto::DamagedPartition) -> proto::DamagedPartition {
    let leader = partition.leader;
    partition.damage.retain(|it| match it.state() {
        DamageState::MayLackEnd => Some(it.node) == leader,
        DamageState::LossAccepted => false,
        _ => true,
    });
    partition
}

/// Why the damage may still be repaired without a loss. Empty if nothing is left to wait for.
fn possible_repair(
    partition: &PartitionRegistration,
    loss: &proto::DamagedPartition,
    has_uploads: bool,
    is_alive: impl Fn(NodeId) -> bool,
) -> String {
    let absent = (partition.replicas.iter())
        .filter(|node| !is_alive(**node) || partition.offline.contains(node));
    let absent: Vec<String> = absent.map(|node| format!("node {node}")).collect();
    let node_with = |state| Some(loss.damage.iter().find(|it| it.state() == state)?.node);
    if let Some(node) = node_with(DamageState::Repairing) {
        if absent.is_empty() {
            format!("node {node} is still looking for an intact copy, or copying it")
        } else {
            let absent = absent.join(" or ");
            format!("the replica on {absent} is not available, and may have an intact copy")
        }
    } else if let Some(node) = node_with(DamageState::MayLackEnd).filter(|_| absent.is_empty()) {
        let or_loading = if has_uploads {
            ", or loading it from the object store, whose errors are in: chronik cluster status"
        } else {
            ""
        };
        format!(
            "all replicas are available, and node {node} is comparing its log with theirs{or_loading}"
        )
    } else {
        String::new()
    }
}

impl AdminService {
    pub(super) async fn give_up_records(
        &self,
        requester: &Requester,
        request: proto::AcceptLossRequest,
    ) -> Result<proto::AcceptLossResponse, Status> {
        let (topic, index) = (&request.topic, request.partition);
        let attempt = format!("accept the loss in {topic}:{index}");
        self.catch_up(&attempt).await?;
        let image = self.image();
        let id = find_partition(&image, topic, index)
            .map_err(|why| Status::not_found(format!("{attempt}: {why}")))?;
        let partition = image.partition(&id).expect("it was found in this image");
        if partition.damaged.is_empty() {
            return Err(refusal(&attempt, Refused::NotDamaged));
        }
        let loss = loss(describe_partition(topic, id, partition));
        if loss.damage.is_empty() && partition.leader.is_none() {
            return Err(Status::failed_precondition(format!(
                "{attempt}: it has no leader; if the nodes that have all its records are gone for good, see: chronik cluster elect --unclean"
            )));
        }
        if loss.damage.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{attempt}: there is nothing more to give up; see: chronik cluster status"
            )));
        }
        let is_alive = |node| image.node(node).is_some_and(|it| !it.fenced);
        let has_uploads = image
            .remote_log(&id)
            .is_some_and(|it| it.manifest.is_some());
        let possible_repair = possible_repair(partition, &loss, has_uploads, is_alive);
        if let Some(mut confirmed) = request.confirmed.clone() {
            // There may be a newer backup by now.
            for damage in &mut confirmed.damage {
                damage.backup = None;
            }
            if confirmed != loss {
                return Err(Status::aborted(format!(
                    "{attempt}: the damage has changed meanwhile; repeat the request"
                )));
            }
            if !possible_repair.is_empty() && !request.force {
                return Err(Status::failed_precondition(format!(
                    "{attempt}: a repair may still succeed: {possible_repair}"
                )));
            }
            // Before the proposal, which may take effect although the call fails.
            tracing::info!(
                target: "audit",
                principal = requester.principal,
                host = requester.host.map(tracing::field::display),
                port = requester.port,
                topic,
                partition = index,
                loss = summary(&loss),
                "requested the acceptance of a loss"
            );
            self.propose(
                &attempt,
                None,
                Command::AcceptLoss(id, Some(partition.partition_epoch)),
            )
            .await?;
        }
        Ok(proto::AcceptLossResponse {
            loss: Some(with_backup(loss, &image, id)),
            possible_repair,
        })
    }
}

fn summary(loss: &proto::DamagedPartition) -> String {
    let replicas = loss.damage.iter().map(|it| {
        let (state, offsets) = (it.state().name(), it.offsets_text());
        format!("node {}, {state}, offsets {offsets}", it.node)
    });
    replicas.collect::<Vec<_>>().join("; ")
}

impl DamageState {
    /// As people see it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "damaged",
            Self::LossAccepted => "loss accepted",
            Self::Repairing => "being repaired",
            Self::MayLackEnd => "may lack its end",
            Self::Conflict => "ahead of its leader",
            Self::NoIntactCopy => "no intact copy",
        }
    }
}

impl proto::Damage {
    /// As in `5,100-199`.
    pub fn offsets_text(&self) -> String {
        if self.offsets.is_empty() {
            return "unknown".to_owned();
        }
        let ranges = self.offsets.iter().map(|it| {
            if it.first == it.last {
                it.first.to_string()
            } else {
                format!("{}-{}", it.first, it.last)
            }
        });
        ranges.collect::<Vec<_>>().join(",")
    }
}
