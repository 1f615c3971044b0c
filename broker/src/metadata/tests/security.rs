//! Tests of ACLs, SCRAM credentials, quotas and the addresses of listeners.

use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::security::acl::{AclBindingFilter, PatternFilter};
use chronik_base::security::scram::MockSaltKey;

use crate::metadata::testing::{Cluster, node, security_commands};
use crate::metadata::{
    ClusterVersion, Command, Endpoint, Image, ListenerId, Outcome, Refused, State, snapshot,
};

fn secured_cluster() -> Cluster {
    let mut cluster = Cluster::of(4);
    for command in security_commands(cluster.epoch(3)) {
        assert_eq!(cluster.apply(command).refused(), None);
    }
    cluster
}

#[test]
fn the_commands_need_cluster_version_3() {
    let mut cluster = Cluster(State::new(Image::empty_at(
        "c",
        ClusterVersion::COORDINATORS,
    )));
    for command in security_commands(BrokerEpoch::FIRST) {
        assert_eq!(
            cluster.apply(command).refused(),
            Some(Refused::ClusterVersionTooOld)
        );
    }
}

#[test]
fn a_snapshot_has_everything() {
    let image = secured_cluster().image();
    assert!(!image.acls().is_empty() && !image.client_quotas().is_empty());
    assert!(image.scram_users().iter().count() == 1 && !image.endpoints.is_empty());
    assert_eq!(
        snapshot::decode(snapshot::encode(&image).into()).unwrap(),
        *image
    );
}

#[test]
fn each_filter_reports_the_acls_that_it_fits() {
    let mut cluster = secured_cluster();
    let before = cluster.image();
    let acl = before.acls().iter().next().unwrap().clone();
    let by_name = |name: &str, pattern| AclBindingFilter {
        name: Some(name.to_owned()),
        pattern,
        ..AclBindingFilter::default()
    };
    let outcome = cluster.apply(Command::AlterAcls {
        delete: vec![
            by_name("orders-eu", PatternFilter::Any),
            by_name("orders-eu", PatternFilter::Match),
            AclBindingFilter::exactly(&acl),
        ],
        create: vec![],
    });
    assert_eq!(
        outcome,
        Outcome::DeletedAcls(vec![vec![], vec![acl.clone()], vec![acl]])
    );
    let after = cluster.image();
    assert!(after.acls().is_empty() && !before.acls().is_empty());
    cluster.done(Command::SetThrottle(None));
    assert!(Arc::ptr_eq(after.acls(), cluster.image().acls()));
}

#[test]
fn the_key_for_mock_salts_never_changes() {
    let mut cluster = secured_cluster();
    let first = cluster.image().scram_users().mock_salt_key;
    let [.., Command::AlterScramCredentials { alterations, .. }, _] =
        security_commands(BrokerEpoch::FIRST)
    else {
        panic!("the order of the commands has changed");
    };
    let outcome = cluster.apply(Command::AlterScramCredentials {
        alterations,
        mock_salt_key: MockSaltKey([9; 32]),
    });
    assert_eq!(
        outcome,
        Outcome::Alterations(vec![Ok(()), Err(Refused::UnknownCredential)])
    );
    assert!(first.is_some() && cluster.image().scram_users().mock_salt_key == first);
}

#[test]
fn a_client_gets_the_address_of_its_listener() {
    let mut cluster = secured_cluster();
    let address = |cluster: &Cluster, id, name: Option<&str>, is_first| {
        let (image, name) = (cluster.image(), name.map(Arc::from));
        let node = image.node(NodeId::new(id)).unwrap();
        let (host, port) = image.client_address(node, &ListenerId { name, is_first })?;
        Some(
            Endpoint {
                host: host.to_owned(),
                port,
            }
            .to_string(),
        )
    };
    for (id, name, is_first, expected) in [
        (3, Some("OUTER"), false, Some("outer:9094")),
        (3, Some("OTHER"), true, None),
        (3, None, true, Some("node3.example:9092")),
        (0, Some("OUTER"), true, Some("node0.example:9092")),
        (0, Some("OUTER"), false, None),
    ] {
        assert_eq!(
            address(&cluster, id, name, is_first).as_deref(),
            expected,
            "{id} {name:?}"
        );
    }
    let [stale, ..] = security_commands(cluster.epoch(3));
    cluster.register(node(3), false);
    assert!(
        address(&cluster, 3, Some("OUTER"), false).is_some(),
        "a restart keeps it"
    );
    assert_eq!(
        cluster.apply(stale).refused(),
        Some(Refused::StaleBrokerEpoch)
    );
    cluster.done(Command::UnregisterNode {
        node: NodeId::new(3),
        only_if_empty: false,
    });
    assert!(cluster.image().endpoints.is_empty());
}
