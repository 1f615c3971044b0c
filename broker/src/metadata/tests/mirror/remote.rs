//! Mirror topics in the object store, and in a restored cluster.

use chronik_base::ids::NodeId;

use super::partitions::elect_uncleanly;
use super::*;
use crate::metadata::mirror::{MirrorPhase, PromotionState};
use crate::metadata::testing::node;
use crate::metadata::tests::remote::{commit, commit_now, commit_upload, upload};
use crate::metadata::tests::restore::{place, restored};
use crate::metadata::{ConfigResource, RemoteChange};

/// The offsets 10 to 50 of `t` are in the store.
fn uploaded(is_tiered: bool) -> Cluster {
    let mut cluster = cluster();
    cluster.own_store();
    let tiering = ("remote.storage.enable".into(), Some(is_tiered.to_string()));
    cluster.done(Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![tiering],
    });
    commit_upload(&mut cluster, "t", 50);
    let log_start = RemoteChange::LogStart(Offset::new(10));
    assert_eq!(commit_now(&mut cluster, log_start), Ok(()));
    cluster
}

#[test]
fn mirror_rule_8_no_dropped_record_stays_in_the_remote_log() {
    let restart = LogReset::RestartAt(Offset::new(90));
    let refused = Err(Refused::TruncationOfTieredRecords);
    // (is tiered, reset) → result, remote log
    for (is_tiered, wanted, result, range) in [
        (false, truncation(30), Ok(()), 10..10),
        (false, truncation(60), Ok(()), 10..10),
        (false, truncation(5), Ok(()), 5..5),
        (false, restart, Ok(()), 90..90),
        (true, truncation(30), refused, 10..50),
        (true, truncation(50), Ok(()), 10..50),
        (true, truncation(10), Ok(()), 10..10),
        (true, restart, Ok(()), 90..90),
    ] {
        let mut cluster = uploaded(is_tiered);
        let late = upload(&cluster, "t", 70);
        assert_eq!(reset(&mut cluster, wanted), result, "{wanted:?}");
        let log = *cluster.image().remote_log(&late.partition).expect("kept");
        assert_eq!(log.log_start.get()..log.end.get(), range, "{wanted:?}");
        assert_eq!(log.manifest.is_none(), range.is_empty());
        assert_eq!(commit(&mut cluster, late).is_ok(), result.is_err());
    }
}

#[test]
fn mirror_rule_8_a_reset_comes_before_a_recovery() {
    let mut cluster = uploaded(false);
    assert_eq!(reset(&mut cluster, truncation(30)), Ok(()));
    cluster.fence(0);
    elect_uncleanly(&mut cluster);
    let refused = commit_now(&mut cluster, RemoteChange::Recovered);
    assert_eq!(refused, Err(Refused::ResetPending));
    finish_reset(&mut cluster);
    let refused = reset(&mut cluster, truncation(20));
    assert_eq!(refused, Err(Refused::LeaderRecovering));
    assert_eq!(commit_now(&mut cluster, RemoteChange::Recovered), Ok(()));
}

#[test]
fn a_restored_cluster_has_paused_mirrors_and_its_own_epochs_and_ids() {
    let mut source = uploaded(false);
    done(&mut source, fail_over(Some(&[2])));
    done(&mut source, begin(&[1], false));
    let mut cluster = restored(&source.image(), &[0]);
    cluster.register(node(0), false);
    place(&mut cluster);
    let paused = mirror(&cluster);
    assert_eq!(paused.phase, MirrorPhase::Paused);
    let promotion = paused.promotion.as_ref().expect("begun");
    assert_eq!(promotion.state, PromotionState::Cancelled);
    assert_eq!(state(&cluster, 1), MirrorState::Mirroring);
    assert!(cluster.partition("t").is_mirror() && !cluster.partition("u").is_mirror());
    assert!(cluster.partition("t").leader_epoch > source.partition("t").leader_epoch);

    cluster.done(create_mirror("new", ""));
    assert!(cluster.image().mirror("new").expect("created").id > promotion.id);
    let (node, epoch) = (NodeId::FIRST, cluster.epoch(0));
    let outcome = cluster.apply(Command::AllocateProducerIds {
        node,
        epoch,
        skipped: 0,
    });
    let far_ahead = (1 << 40) + (1 << 32);
    assert!(matches!(outcome, Outcome::ProducerIds { first, .. } if first.get() == far_ahead));
}
