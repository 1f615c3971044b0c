//! Promotions and failovers.

use super::*;
use crate::metadata::codec;
use crate::metadata::mirror::{MirrorPhase, PartitionFailure, PromotionState, TopicFailure};

fn result(cluster: &Cluster) -> PromotionState {
    mirror(cluster).promotion.clone().expect("begun").state
}

fn abort(cluster: &mut Cluster, obstacles: Vec<String>) -> Result<(), Refused> {
    let abort = MirrorChange::AbortPromotion {
        promotion: promotion_id(&cluster.image()),
        obstacles,
    };
    change(cluster, abort)
}

#[test]
fn mirror_rule_21_one_command_promotes_the_stopping_topics() {
    let mut cluster = cluster();
    done(&mut cluster, begin(&[1], false));
    assert!(cluster.image().is_copied(&cluster.first_partition_of("t")));
    for refused in [
        begin(&[2], false),
        MirrorChange::SetPaused(true),
        MirrorChange::PauseTopics(topics(&[1])),
        MirrorChange::Delete,
    ] {
        let refused = change(&mut cluster, refused);
        assert_eq!(refused, Err(Refused::PromotionRunning));
    }
    for wrong in [&[][..], &[2], &[1, 2], &[1, 1]] {
        let refused = complete_now(&mut cluster, wrong);
        assert_eq!(refused, Err(Refused::VerificationOutdated), "{wrong:?}");
    }
    assert_eq!(complete_now(&mut cluster, &[1]), Ok(()));
    let ends = Some([Offset::new(7)].into());
    assert_eq!(state(&cluster, 1), MirrorState::Stopped { at_ms: 5, ends });
    assert_eq!(state(&cluster, 2), MirrorState::Mirroring);
    assert_eq!(mirror(&cluster).phase, MirrorPhase::Running);
    let (epoch, marks) = (cluster.partition("t").leader_epoch, marks(&cluster));
    assert_eq!((epoch.get(), marks.is_mirror), (10_010, false));
    assert_eq!(marks.takeover.map(|it| it.epoch), Some(epoch));
    assert_eq!(abort(&mut cluster, vec![]), Err(Refused::PromotionEnded));
    let notes = vec!["a note".to_owned()];
    assert_eq!(result(&cluster), PromotionState::Promoted { notes });
}

#[test]
fn mirror_rule_21_nothing_is_promoted_if_a_topic_has_changed_since_it_was_verified() {
    let disturbances: [fn(&mut Cluster); 4] = [
        |cluster| cluster.fence(0),
        |cluster| assert_eq!(reset(cluster, truncation(1)), Ok(())),
        |cluster| {
            let kind = PartitionChangeKind::Fail(PartitionFailure::Corrupt(Offset::FIRST));
            assert_eq!(change_partition(cluster, kind), Ok(()));
        },
        |cluster| {
            let failure = (Cluster::topic_id(2), TopicFailure::Deleted);
            done(cluster, MirrorChange::FailTopics(vec![failure]));
            let refused = attempt(cluster, Command::DeleteTopic(failure.0));
            assert_eq!(refused, Err(Refused::MirrorTopic));
        },
    ];
    for disturb in disturbances {
        let mut cluster = cluster();
        done(&mut cluster, begin(&[1, 2], false));
        let verified = complete(&cluster.image(), &topics(&[1, 2]));
        disturb(&mut cluster);
        let refused = change(&mut cluster, verified);
        assert_eq!(refused, Err(Refused::VerificationOutdated));
    }
}

#[test]
fn mirror_rule_21_a_mirror_ends_only_with_all_its_topics() {
    let mut cluster = cluster();
    done(&mut cluster, MirrorChange::PauseTopics(topics(&[2])));
    let refused = change(&mut cluster, begin(&[1, 2], true));
    assert_eq!(refused, Err(Refused::MirrorTopicPaused));
    done(&mut cluster, begin(&[1], true));
    let outdated = Err(Refused::VerificationOutdated);
    assert_eq!(complete_now(&mut cluster, &[1]), outdated);
    assert_eq!(complete_now(&mut cluster, &[1, 2]), outdated);
    done(&mut cluster, MirrorChange::ResumeTopics(topics(&[2])));
    let new = vec![new_mirror_topic("new", 3, &[&[0]])];
    done(&mut cluster, MirrorChange::CreateTopics(new));
    assert_eq!(state(&cluster, 3), MirrorState::Stopping);
    assert_eq!(complete_now(&mut cluster, &[1, 2]), outdated);
    assert_eq!(complete_now(&mut cluster, &[3, 1, 2]), Ok(()));
    assert_eq!(mirror(&cluster).phase, MirrorPhase::Ended);
    let late = MirrorChange::CreateTopics(vec![new_mirror_topic("late", 4, &[&[0]])]);
    assert_eq!(change(&mut cluster, late), Err(Refused::MirrorNotRunning));
}

#[test]
fn mirror_rule_21_a_refusal_goes_back_to_mirroring_and_keeps_a_bounded_list_of_obstacles() {
    let mut cluster = cluster();
    done(&mut cluster, begin(&[1], false));
    let late = complete(&cluster.image(), &topics(&[1]));
    assert_eq!(abort(&mut cluster, vec!["ä".repeat(2000); 500]), Ok(()));
    assert_eq!(state(&cluster, 1), MirrorState::Mirroring);
    let mut obstacles = vec!["ä".repeat(1000); 199];
    obstacles.push("and 301 more".to_owned());
    assert_eq!(result(&cluster), PromotionState::Refused { obstacles });
    done(&mut cluster, begin(&[1], false));
    assert_eq!(change(&mut cluster, late), Err(Refused::PromotionEnded));
    assert_eq!(abort(&mut cluster, vec![]), Ok(()));
    assert_eq!(result(&cluster), PromotionState::Cancelled);
}

#[test]
fn mirror_rule_20_an_acl_fence_is_remembered_until_it_is_removed_or_its_topic_is_stopped() {
    let mut cluster = cluster();
    let fences =
        |cluster: &Cluster| -> Vec<_> { mirror(cluster).acl_fences.iter().copied().collect() };
    let forget = || MirrorChange::ForgetAclFences(topics(&[1]));
    let fenced = MirrorChange::BeginPromotion {
        topics: topics(&[1, 2]),
        deadline_ms: 0,
        ends_mirror: true,
        fences_with_acl: true,
        fences_at_end: false,
        accepts_loss: false,
    };
    done(&mut cluster, fenced);
    done(&mut cluster, forget());
    assert_eq!(abort(&mut cluster, vec![]), Ok(()));
    assert_eq!(fences(&cluster), topics(&[1, 2]));
    done(&mut cluster, forget());
    assert_eq!(fences(&cluster), topics(&[2]));
    done(&mut cluster, fail_over(None));
    assert_eq!(fences(&cluster), []);
}

#[test]
fn mirror_rule_20_a_topic_that_joins_a_promotion_does_not_count_as_fenced() {
    let mut cluster = cluster();
    let fenced = MirrorChange::BeginPromotion {
        topics: topics(&[1]),
        deadline_ms: 0,
        ends_mirror: true,
        fences_with_acl: true,
        fences_at_end: false,
        accepts_loss: false,
    };
    done(&mut cluster, fenced);
    let new = vec![new_mirror_topic("new", 3, &[&[0]])];
    done(&mut cluster, MirrorChange::CreateTopics(new));
    for joined in [2, 3] {
        assert_eq!(state(&cluster, joined), MirrorState::Stopping);
    }
    assert!(mirror(&cluster).acl_fences.iter().eq(&topics(&[1])));
}

#[test]
fn mirror_rule_22_a_failover_overtakes_a_promotion() {
    let mut cluster = cluster();
    done(&mut cluster, begin(&[1, 2], false));
    let verified = complete(&cluster.image(), &topics(&[1, 2]));
    done(&mut cluster, fail_over(Some(&[1])));
    assert_eq!(result(&cluster), PromotionState::Verifying);
    let refused = change(&mut cluster, verified);
    assert_eq!(refused, Err(Refused::VerificationOutdated));
    assert_eq!(complete_now(&mut cluster.clone(), &[2]), Ok(()));
    done(&mut cluster, fail_over(Some(&[2])));
    assert_eq!(result(&cluster), PromotionState::Cancelled);
    assert_eq!(mirror(&cluster).phase, MirrorPhase::Running);
}

#[test]
fn mirror_rule_22_a_failover_needs_no_leader_keeps_a_reset_and_can_be_repeated() {
    let mut cluster = cluster();
    assert_eq!(reset(&mut cluster, truncation(30)), Ok(()));
    done(&mut cluster, MirrorChange::SetPaused(true));
    cluster.fence(0);
    for _ in 0..2 {
        done(&mut cluster, fail_over(None));
        assert_eq!(cluster.partition("t").leader_epoch.get(), 10_012);
    }
    assert_eq!(mirror(&cluster).phase, MirrorPhase::Ended);
    cluster.unfence(0);
    assert_eq!(marks(&cluster).reset, Some(truncation(30)));
    finish_reset(&mut cluster);
    assert_eq!(marks(&cluster).stale_replicas.len(), 2);
    let refused = reset(&mut cluster, truncation(0));
    assert_eq!(refused, Err(Refused::NotMirrorTopic));
}

#[test]
fn mirror_rule_22_a_failover_of_thousands_of_partitions_is_one_small_command() {
    let mut cluster = cluster();
    let assignment: [&[i32]; 20] = [&[0, 1, 2]; 20];
    let new = (10..110).map(|id| new_mirror_topic(&format!("t{id}"), id, &assignment));
    done(&mut cluster, MirrorChange::CreateTopics(new.collect()));
    let command = change_mirror(&cluster.image(), "m", fail_over(None));
    assert!(codec::encode(&command).len() < 32);
    cluster.done(command);
    let image = cluster.image();
    let taken_over = image.partitions().filter(|(_, it)| !it.is_mirror());
    assert_eq!(taken_over.count(), 2003);
}
