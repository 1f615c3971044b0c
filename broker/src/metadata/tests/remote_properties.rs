//! Properties of object storage for random logs, in which uploads are committed late and twice, among
//! all other commands and across restores.

use chronik_base::ids::{Offset, TopicPartition};
use proptest::prelude::*;

use super::properties::{Choice, assert_invariants, command};
use super::restore::{place, restored};
use crate::metadata::testing::{Cluster, node};
use crate::metadata::{
    Command, ElectionKind, Image, ManifestLocation, ObjectId, RemoteChange, RemoteCommit,
    RemoteLog, codec, snapshot,
};

/// A change as the partition's leader would propose it now, which is sometimes invalid.
fn remote_commit(image: &Image, choice: Choice) -> Option<RemoteCommit> {
    let [_, which, kind, step, start, ..] = choice;
    let count = image.partitions().count().max(1);
    let (partition, registration) = image.partitions().nth(usize::from(which) % count)?;
    let leader_epoch = registration.leader_epoch;
    let present = image.remote_log(&partition).unwrap_or(&RemoteLog::EMPTY);
    let (previous, log_start) = (
        present.manifest_object(),
        Offset::new(i64::from(start % 16)),
    );
    let object = ObjectId {
        timeline: image.writable_timeline()?,
        leader_epoch,
        sequence: image.index() - u64::from(step / 64),
        slot: None,
    };
    let log = RemoteLog {
        log_start,
        end: Offset::new((present.end.get() + i64::from(step % 8) - 1).max(0)),
        last_epoch: Some(leader_epoch),
        bytes: u64::from(step),
        manifest: Some(ManifestLocation {
            object,
            position: 0,
            len: 1,
        }),
    };
    let change = match kind % 8 {
        0 => RemoteChange::LogStart(log_start),
        1 => RemoteChange::Drop {
            previous,
            log_start,
        },
        2 => RemoteChange::Recovered,
        _ => RemoteChange::Upload { previous, log },
    };
    Some(RemoteCommit {
        partition,
        leader_epoch,
        change,
    })
}

/// `proposed` has all earlier commits. Any of them may reach the log later, or once more.
fn next_command(image: &Image, choice: Choice, proposed: &mut Vec<RemoteCommit>) -> Command {
    let [_, which, .., is_delayed, kind] = choice;
    match kind % 8 {
        0..=2 => {
            let commit = remote_commit(image, choice);
            proposed.extend(commit);
            Command::CommitRemoteLogs(commit.filter(|_| is_delayed % 4 > 0).into_iter().collect())
        }
        3 => {
            let late = proposed.get(usize::from(which) % proposed.len().max(1));
            Command::CommitRemoteLogs(late.into_iter().copied().collect())
        }
        4 => Command::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: image.partitions().map(|(id, _)| id).collect(),
        },
        _ => command(image, choice),
    }
}

/// Checks how one command has changed a partition that exists before and after it.
fn assert_step(before: &Image, after: &Image, id: TopicPartition, command: &Command) {
    let (Some(was), Some(is)) = (before.partition(&id), after.partition(&id)) else {
        return;
    };
    let commit = match command {
        Command::CommitRemoteLogs(commits) => commits.iter().find(|it| it.partition == id),
        _ => None,
    };
    let by_leader = commit.filter(|it| was.leader.is_some() && it.leader_epoch == was.leader_epoch);
    let change = by_leader.map(|commit| commit.change);
    let [old, new] = [before, after].map(|it| *it.remote_log(&id).unwrap_or(&RemoteLog::EMPTY));
    assert!(new.log_start >= old.log_start);
    if new != old {
        assert!(change.is_some() && was.recovery.is_none(), "rule 4");
        match change {
            Some(RemoteChange::Drop { .. }) => assert!(is.leader_epoch > was.leader_epoch),
            Some(RemoteChange::Upload { previous, .. }) if new.manifest != old.manifest => {
                assert_eq!(previous, old.manifest_object());
                assert!(new.end >= old.end && new.manifest_object() > previous);
            }
            _ => assert_eq!((new.end, new.manifest), (old.end, old.manifest)),
        }
    }
    if was.recovery.is_some() && is.recovery.is_none() {
        assert_eq!(change, Some(RemoteChange::Recovered));
    }
    let is_outsider = |leader| !was.isr.contains(&leader) && !was.elr.contains(&leader);
    if is.leader.is_some_and(is_outsider) && before.remote_log(&id).is_some() {
        assert!(is.recovery.is_some(), "rule 8: {was:?} became {is:?}");
    }
    if is.recovery.is_some() {
        assert!(after.remote_log(&id).is_some());
        assert!(is.isr.len() + is.elr.len() <= 1, "only the leader: {is:?}");
    }
}

fn run(cluster: &mut Cluster, choices: &[Choice]) {
    let mut proposed = Vec::new();
    for &choice in choices {
        let before = cluster.image();
        let command = next_command(&before, choice, &mut proposed);
        assert_eq!(
            codec::decode(codec::encode(&command).into()).expect("valid"),
            command
        );
        cluster.apply(command.clone());
        let after = cluster.image();
        assert_invariants(&after);
        for (id, _) in after.partitions() {
            assert_step(&before, &after, id, &command);
        }
        assert!(
            after
                .remote_logs()
                .all(|(id, _)| after.partition(&id).is_some())
        );
        if after.revision() == before.revision() {
            assert_eq!(after.changed_topics(&before).count(), 0);
            assert_eq!(after.changed_configs(&before).count(), 0);
        }
    }
    let image = cluster.image();
    assert_eq!(
        snapshot::decode(snapshot::encode(&image).into()).expect("valid"),
        *image
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn remote_logs_only_advance_and_every_outside_leader_recovers(
        before in prop::collection::vec(any::<Choice>(), 0..100),
        after in prop::collection::vec(any::<Choice>(), 0..60),
        nodes in 1..4,
    ) {
        let mut source = Cluster::of(4);
        source.own_store();
        source.create("topic-0", 1, &[&[0, 1, 2], &[1]], 2);
        source.create("topic-1", 2, &[&[2, 3]], 1);
        run(&mut source, &before);

        let backup = source.image();
        let mut cluster = restored(&backup, &[0]);
        for id in 0..nodes {
            cluster.register(node(id), false);
        }
        place(&mut cluster);
        let image = cluster.image();
        prop_assert!(image.remote_logs().eq(backup.remote_logs()));
        for (id, was) in backup.partitions() {
            let is = image.partition(&id).expect("every partition is restored");
            prop_assert!(is.leader_epoch > was.leader_epoch);
            prop_assert!(is.replicas.len() >= was.target().len().min(nodes as usize));
            prop_assert_eq!(is.recovery.is_some(), backup.remote_log(&id).is_some());
        }
        run(&mut cluster, &after);
    }
}
