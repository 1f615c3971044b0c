//! Properties of mirrors for random logs, in which their commands come late and twice, among elections,
//! reassignments and all other commands.

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_base::security::acl::AclBindingFilter;
use proptest::prelude::*;

use super::security::{acl, quota};
use super::*;
use crate::metadata::mirror::{
    MirrorPhase, PartitionFailure, TAKEOVER_EPOCHS, TopicFailure, WriteFence,
};
use crate::metadata::tests::properties::{Choice, assert_invariants, command};
use crate::metadata::{ElectionKind, PartitionRegistration, codec, snapshot};

fn mirror_change(image: &Image, choice: Choice) -> MirrorChange {
    let [kind, a, b, ..] = choice;
    let number = 1 + u128::from(a % 4);
    let (one, is_set) = (topics(&[number]), b % 2 == 0);
    let user = ["ann", "bob"][usize::from(a % 2)];
    match kind % 20 {
        0 => MirrorChange::SetPaused(b % 4 == 0),
        1 if b % 4 == 0 => MirrorChange::Delete,
        2 if b % 4 == 0 => fail_over(None),
        3 => fail_over(Some(&[number])),
        4 | 5 => MirrorChange::AdoptTopics(one),
        6 => MirrorChange::PauseTopics(one),
        7 => MirrorChange::FailTopics(vec![(one[0], TopicFailure::Deleted)]),
        8 => {
            let name = format!("topic-{}", b % 5);
            MirrorChange::CreateTopics(vec![new_mirror_topic(&name, number, &[&[1, 2, 3]])])
        }
        9 => MirrorChange::SyncSecurity {
            create_acls: Vec::from_iter(is_set.then(|| acl(user))),
            delete_acls: vec![acl("bob")],
            quotas: vec![quota(user, is_set.then_some(5.0))],
        },
        10..=12 => MirrorChange::BeginPromotion {
            topics: one,
            deadline_ms: 0,
            ends_mirror: b % 4 == 0,
            fences_with_acl: b >= 128,
            fences_at_end: false,
            accepts_loss: false,
        },
        13..=15 => {
            let topics = image.topics_of_mirror("m");
            let stopping = topics.filter(|(_, it)| it.state == MirrorState::Stopping);
            complete(image, &stopping.map(|(id, _)| id).collect::<Vec<_>>())
        }
        16 => MirrorChange::AbortPromotion {
            promotion: promotion_id(image),
            obstacles: Vec::from_iter(is_set.then(|| "a writer".to_owned())),
        },
        17 => MirrorChange::ForgetAclFences(one),
        _ => MirrorChange::ResumeTopics(one),
    }
}

fn partition_command(image: &Image, choice: Choice) -> Option<MirrorCommand> {
    let [kind, which, b, ..] = choice;
    let count = image.partitions().count().max(1);
    let (partition, registration) = image.partitions().nth(usize::from(which) % count)?;
    let (offset, leader_epoch) = (Offset::new(b.into()), registration.leader_epoch);
    let reset = |reset| PartitionChangeKind::Reset {
        reset,
        missed_offsets: 1,
    };
    let kind = match kind % 10 {
        0 => {
            let epoch = LeaderEpoch::new((leader_epoch.get() + i32::from(b % 32) - 8).max(0));
            return Some(MirrorCommand::RaiseLeaderEpochs(vec![(partition, epoch)]));
        }
        1 => {
            let (topics, fence) = (vec![partition.topic], Some(WriteFence::Closed));
            let fence = fence.filter(|_| b % 2 == 0);
            return Some(MirrorCommand::Fence { topics, fence });
        }
        2 => PartitionChangeKind::Fail(PartitionFailure::Diverged(offset)),
        3 => reset(LogReset::RestartAt(offset)),
        4 | 5 => reset(LogReset::TruncateTo(offset)),
        _ => PartitionChangeKind::FinishReset,
    };
    Some(MirrorCommand::ChangePartitions(vec![PartitionChange {
        partition,
        leader_epoch,
        kind,
    }]))
}

fn next_command(image: &Image, choice: Choice, earlier: &[Command]) -> Command {
    let [_, which, .., kind] = choice;
    let create = || create_mirror("m", ".*");
    match kind % 20 {
        0..=3 if image.mirror("m").is_some() => {
            change_mirror(image, "m", mirror_change(image, choice))
        }
        0..=4 => create(),
        5..=8 => partition_command(image, choice).map_or_else(create, Command::Mirror),
        9 if !earlier.is_empty() => earlier[usize::from(which) % earlier.len()].clone(),
        10 => Command::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: image.partitions().map(|(id, _)| id).collect(),
        },
        11 if which % 2 == 0 => Command::AlterAcls {
            delete: vec![AclBindingFilter::default()],
            create: Vec::new(),
        },
        11 => Command::AlterClientQuotas(vec![quota("ann", None)]),
        _ => command(image, choice),
    }
}

fn assert_mirrors(image: &Image) {
    for (id, topic) in image.mirror_topics() {
        let mirror = image.mirror(&topic.mirror).expect("it has its mirror");
        assert!(image.topic_by_id(id).is_some());
        let promotion = mirror.running_promotion();
        match topic.state {
            MirrorState::Stopping => assert!(promotion.is_some()),
            MirrorState::Mirroring => {
                assert!(mirror.is_active() && promotion.is_none_or(|it| !it.ends_mirror));
            }
            MirrorState::Paused => assert_ne!(mirror.phase, MirrorPhase::Ended),
            MirrorState::Stopped { .. } => assert!(!topic.has_failed()),
        }
    }
    for mirror in image.mirrors() {
        assert!(mirror.running_promotion().is_none() || mirror.phase == MirrorPhase::Running);
        let mut topics = image.topics_of_mirror(&mirror.name);
        assert!(mirror.phase != MirrorPhase::Deleted || topics.any(|(_, it)| !it.is_stopped()));
        assert!(
            mirror
                .acl_fences
                .iter()
                .all(|&it| image.is_mirror_topic(it))
        );
        for owned in mirror.acls.iter() {
            assert!(image.acls().iter().any(|acl| acl == owned));
        }
        for (entity, key) in mirror.quotas.iter() {
            assert!(image.client_quotas().get(entity, *key).is_some());
        }
    }
    for (id, partition) in image.partitions() {
        assert_marks(image, id, partition);
    }
}

fn assert_marks(image: &Image, id: TopicPartition, partition: &PartitionRegistration) {
    assert_eq!(partition.is_mirror(), image.is_mirror_topic(id.topic));
    let Some(marks) = partition.mirror.as_deref() else {
        return;
    };
    assert_ne!(*marks, MirrorMarks::default());
    assert!(!marks.is_mirror || marks.fence.is_none());
    assert!(
        marks
            .takeover
            .is_none_or(|it| it.epoch <= partition.leader_epoch)
    );
    for (stale, _) in &marks.stale_replicas {
        assert!(partition.replicas.contains(stale), "{partition:?}");
        let is_eligible = partition.isr.contains(stale) || partition.elr.contains(stale);
        assert!(!is_eligible, "rule 8: {partition:?}");
    }
    let eligible = partition.isr.len() + partition.elr.len();
    assert!(marks.reset.is_none() || eligible <= 1, "{partition:?}");
}

/// Checks how one command has changed a partition.
fn assert_step(was: &PartitionRegistration, is: &PartitionRegistration, command: &Command) {
    assert!(is.leader_epoch >= was.leader_epoch);
    assert!(is == was || is.partition_epoch > was.partition_epoch);
    let [old, new] = [was, is].map(|it| it.mirror.clone().unwrap_or_default());
    let lasting = |marks: &MirrorMarks| (marks.is_mirror, marks.takeover, marks.fence);
    let is_of_mirror = matches!(command, Command::Mirror(_));
    if lasting(&old) != lasting(&new) {
        assert!(is_of_mirror && is.leader_epoch > was.leader_epoch);
    }
    if old.is_mirror && !new.is_mirror {
        let added = is.leader_epoch.get() - was.leader_epoch.get();
        assert_eq!(added, TAKEOVER_EPOCHS, "rule 22");
    }
    if old.reset.is_some() && new.reset.is_none() {
        let Command::Mirror(MirrorCommand::ChangePartitions(changes)) = command else {
            panic!("{command:?} has ended a reset");
        };
        assert_eq!(changes[0].leader_epoch, was.leader_epoch);
    }
    for &(replica, end) in &old.stale_replicas {
        if let Some(now) = new.stale_from(replica) {
            assert!(now <= end);
        } else if is.replicas.contains(&replica) {
            let has_caught_up = matches!(command, Command::AlterPartition(_));
            assert!(is.isr.contains(&replica) && (has_caught_up || new.reset.is_some()));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn mirrors_keep_their_invariants_and_survive_a_snapshot(
        choices in prop::collection::vec(any::<Choice>(), 0..200),
    ) {
        let (mut cluster, mut earlier) = (Cluster::of(4), Vec::new());
        cluster.done(create_mirror("m", ".*"));
        let topics = vec![
            new_mirror_topic("topic-0", 1, &[&[0, 1, 2], &[1, 3]]),
            new_mirror_topic("topic-1", 2, &[&[2, 3]]),
        ];
        done(&mut cluster, MirrorChange::CreateTopics(topics));
        for choice in choices {
            let before = cluster.image();
            let command = next_command(&before, choice, &earlier);
            let decoded = codec::decode(codec::encode(&command).into()).expect("valid");
            prop_assert_eq!(&decoded, &command);
            let is_refused = cluster.apply(decoded).refused().is_some();
            let after = cluster.image();
            assert_invariants(&after);
            assert_mirrors(&after);
            prop_assert!(!is_refused || after.has_same_mirrors(&before));
            for (id, is) in after.partitions() {
                if let Some(was) = before.partition(&id) {
                    assert_step(was, is, &command);
                }
            }
            earlier.push(command);
        }
        let image = cluster.image();
        let decoded = snapshot::decode(snapshot::encode(&image).into()).expect("valid");
        prop_assert_eq!(&decoded, &*image);
    }
}
