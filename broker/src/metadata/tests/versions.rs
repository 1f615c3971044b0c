//! Tests of cluster versions and feature levels.

use crate::metadata::testing::{Cluster, downgrade, node};
use crate::metadata::{
    ClusterVersion, Command, Feature, FeatureUpdate, Image, Node, Refused, State, snapshot,
};

fn levels(cluster: &Cluster) -> [i16; 4] {
    Feature::ALL.map(|feature| cluster.image().feature_level(feature))
}

#[test]
fn the_cluster_version_goes_up_only_as_far_as_every_node_understands() {
    let mut cluster = Cluster::of(1);
    let version = |number| ClusterVersion::new(number).expect("not 0");
    let newer = Node {
        newest_version: version(8),
        ..node(0)
    };
    cluster.register(newer.clone(), false);
    cluster.done(Command::SetClusterVersion(version(8)));
    let refused = |cluster: &mut Cluster, number| {
        cluster
            .apply(Command::SetClusterVersion(version(number)))
            .refused()
    };
    assert_eq!(
        refused(&mut cluster, 9),
        Some(Refused::UnsupportedClusterVersion)
    );
    assert_eq!(
        refused(&mut cluster, 7),
        Some(Refused::UnsupportedClusterVersion),
        "it never goes back"
    );
    let older = cluster.register(
        Node {
            newest_version: version(7),
            ..node(1)
        },
        false,
    );
    assert_eq!(older.refused(), Some(Refused::UnsupportedClusterVersion));
    assert_eq!(cluster.image().cluster_version(), version(8));

    let error = snapshot::decode(snapshot::encode(&cluster.image()).into()).expect_err("too new");
    assert_eq!(
        error.to_string(),
        "the cluster has version 8, and this release supports up to 7: run a newer release"
    );
}

#[test]
fn features_begin_with_cluster_version_2() {
    let mut cluster = Cluster(State::new(Image::with_members("cluster", [])));
    assert_eq!(levels(&cluster), [0; 4]);
    let refused = cluster.apply(downgrade(Feature::Group, 0)).refused();
    assert_eq!(refused, Some(Refused::ClusterVersionTooOld));
    cluster.done(Command::SetClusterVersion(ClusterVersion::COORDINATORS));
    assert_eq!(levels(&cluster), [2, 1, 1, 1]);
    cluster.done(downgrade(Feature::Group, 0));
    cluster.done(Command::SetClusterVersion(ClusterVersion::COORDINATORS));
    assert_eq!(levels(&cluster), [2, 0, 1, 1]);
    let decoded = snapshot::decode(snapshot::encode(&cluster.image()).into());
    assert_eq!(decoded.expect("what was encoded"), *cluster.image());
}

#[test]
fn share_version_2_begins_with_cluster_version_6_unless_a_lower_level_was_chosen() {
    let upgrade = || {
        Command::UpdateFeatures(vec![FeatureUpdate {
            feature: Feature::Share,
            level: 2,
            downgrade: false,
        }])
    };
    for chosen in [None, Some(0), Some(1)] {
        let mut cluster = Cluster(State::new(Image::with_members("cluster", [])));
        cluster.done(Command::SetClusterVersion(ClusterVersion::INTEGRITY));
        assert_eq!(cluster.image().feature_level(Feature::Share), 1);
        let refused = cluster.apply(upgrade()).refused();
        assert_eq!(refused, Some(Refused::UnsupportedFeatureLevel));
        if let Some(level) = chosen {
            cluster.done(downgrade(Feature::Share, level));
        }
        cluster.done(Command::SetClusterVersion(ClusterVersion::SELF_HEALING));
        let level = cluster.image().feature_level(Feature::Share);
        assert_eq!(level, chosen.unwrap_or(2));
        cluster.done(upgrade());
        assert_eq!(cluster.image().feature_level(Feature::Share), 2);
    }
}

#[test]
fn feature_levels_change_together_and_only_in_the_stated_direction() {
    for (level, is_downgrade, refused) in [
        (0, true, None),
        (1, true, None),
        (1, false, None),
        (2, false, None),
        (0, false, Some(Refused::WrongUpgradeType)),
        (2, true, Some(Refused::WrongUpgradeType)),
        (3, false, Some(Refused::UnsupportedFeatureLevel)),
        (-1, true, Some(Refused::UnsupportedFeatureLevel)),
    ] {
        let mut cluster = Cluster::of(1);
        cluster.done(downgrade(Feature::Transaction, 1));
        cluster.done(downgrade(Feature::Share, 1));
        let updates = [
            (Feature::Share, 0, true),
            (Feature::Transaction, level, is_downgrade),
        ]
        .map(|(feature, level, downgrade)| FeatureUpdate {
            feature,
            level,
            downgrade,
        });
        let outcome = cluster.apply(Command::UpdateFeatures(updates.into()));
        assert_eq!(outcome.refused(), refused, "{updates:?}");
        let expected = refused.map_or([level, 1, 0, 1], |_| [1; 4]);
        assert_eq!(levels(&cluster), expected, "{updates:?}");
    }
}
