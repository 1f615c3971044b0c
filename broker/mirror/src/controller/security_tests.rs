//! Tests of the plans for ACLs and quotas.

use std::collections::BTreeSet;

use chronik_base::security::acl::testing::acl;
use chronik_base::security::quota::{
    EntityName, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
use chronik_core::metadata::Command;
use chronik_core::metadata::mirror::{MirrorChange, MirrorSpec};
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::testing::mirror::create_mirror;

use super::acl_fence::fence_of;
use super::security::SecurityPlan;
use super::tests::{change, mirrored};

#[test]
fn mirror_rule_17_only_the_mirrors_own_acls_are_removed_and_no_fence_is_copied() {
    let mut cluster = mirrored(&[&[0]]);
    let [local, copied, skipped, new, denial] = [
        "ALLOW a * READ TOPIC t",
        "ALLOW b * READ TOPIC t",
        "ALLOW managed * READ TOPIC t",
        "ALLOW c * READ TOPIC t",
        "DENY c * READ TOPIC u",
    ]
    .map(acl);
    let outcome = cluster.apply(Command::AlterAcls {
        delete: vec![],
        create: vec![local.clone()],
    });
    assert_eq!(outcome.refused(), None);
    let mut sync = |skipped: &[&str], source: &[&_]| {
        let image = cluster.image();
        let spec = MirrorSpec {
            skipped_principals: skipped.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        let mut plan = SecurityPlan::default();
        plan.follow_acls(
            &image,
            &spec,
            image.mirror("m").map(|it| &**it),
            source.iter().copied().cloned().collect(),
        );
        for it in plan.changes() {
            change(&mut cluster, it);
        }
        (
            cluster
                .image()
                .acls()
                .iter()
                .cloned()
                .collect::<BTreeSet<_>>(),
            plan.findings.len(),
        )
    };
    sync(&[], &[&local, &copied, &skipped]);
    let result = sync(&["User:managed"], &[&new, &denial, &fence_of("t")]);
    assert_eq!(result, (BTreeSet::from([local, skipped, new, denial]), 1));
}

#[test]
fn mirror_rule_17_quotas_follow_unless_they_were_set_here() {
    let mut cluster = mirrored(&[&[0]]);
    let (user, key) = (
        |name: &str| QuotaEntity::User(EntityName::Name(name.into())),
        QuotaKey::ProducerByteRate,
    );
    let local = QuotaAlteration {
        entity: user("local"),
        key,
        value: QuotaValue::new(1.0),
    };
    cluster.done(Command::AlterClientQuotas(vec![local]));
    let mut sync = |source: &[(&str, f64)]| {
        let image = cluster.image();
        let spec = MirrorSpec {
            skipped_principals: vec!["User:managed".to_owned()],
            ..Default::default()
        };
        let source = source
            .iter()
            .map(|&(name, value)| (user(name), [(key, value)].into()));
        let mut plan = SecurityPlan::default();
        plan.follow_quotas(
            &image,
            &spec,
            image.mirror("m").map(|it| &**it),
            source.collect(),
        );
        for it in plan.changes() {
            change(&mut cluster, it);
        }
        let values = ["local", "a", "managed"]
            .map(|name| cluster.image().client_quotas().get(&user(name), key));
        (
            values.map(|it| it.map(|it| it.get() as u32)),
            plan.findings.len(),
        )
    };
    assert_eq!(
        sync(&[("local", 2.0), ("a", 3.0), ("managed", 4.0)]),
        ([Some(1), Some(3), None], 1)
    );
    assert_eq!(sync(&[("a", 5.0)]), ([Some(1), Some(5), None], 0));
    assert_eq!(sync(&[("a", -1.0)]), ([Some(1), Some(5), None], 1));
    assert_eq!(sync(&[]), ([Some(1), None, None], 0));
}

#[test]
fn mirror_rule_17_after_an_adoption_what_both_clusters_have_follows_the_source() {
    let mut cluster = mirrored(&[&[0]]);
    let (topics, at_ms) = (None, 0);
    change(&mut cluster, MirrorChange::FailOver { topics, at_ms });
    cluster.done(create_mirror("m", ".*"));
    let key = QuotaKey::ProducerByteRate;
    let user = |name: &str| QuotaEntity::User(EntityName::Name(name.into()));
    let rights = |users: &[&str]| {
        let acls = users
            .iter()
            .map(|it| acl(&format!("ALLOW {it} * READ TOPIC t")));
        acls.chain([fence_of("t")]).collect::<Vec<_>>()
    };
    let users = ["shared", "local", "managed"];
    let (delete, create) = (Vec::new(), rights(&users));
    cluster.apply(Command::AlterAcls { delete, create });
    let quotas = users.map(|name| QuotaAlteration {
        entity: user(name),
        key,
        value: QuotaValue::new(1.0),
    });
    cluster.done(Command::AlterClientQuotas(quotas.into()));
    let spec = MirrorSpec {
        skipped_principals: vec!["User:managed".to_owned()],
        ..Default::default()
    };
    let plan = |cluster: &Cluster, acls, users: &[&str]| {
        let (image, mut plan) = (cluster.image(), SecurityPlan::default());
        let mirror = image.mirror("m").map(|it| &**it);
        let quotas = users.iter().map(|it| (user(it), [(key, 1.0)].into()));
        plan.follow_acls(&image, &spec, mirror, acls);
        plan.follow_quotas(&image, &spec, mirror, quotas.collect());
        plan
    };
    let source = ["shared", "managed"];
    let before = plan(&cluster, rights(&source), &source);
    assert_eq!((before.changes(), before.findings), (vec![], vec![]));

    let adopted = vec![Cluster::topic_id(1)];
    change(&mut cluster, MirrorChange::AdoptTopics(adopted));
    for it in plan(&cluster, rights(&source), &source).changes() {
        change(&mut cluster, it);
    }
    let settled = plan(&cluster, rights(&source), &source);
    assert_eq!(settled.changes(), []);
    let warnings = settled.findings.iter();
    let warnings = warnings.filter(|it| it.message.starts_with("the source lacks"));
    let named = warnings.map(|it| users.map(|user| it.message.contains(user)));
    assert_eq!(named.collect::<Vec<_>>(), [[false, true, false]; 2]);

    for it in plan(&cluster, Vec::new(), &[]).changes() {
        change(&mut cluster, it);
    }
    let image = cluster.image();
    assert_eq!(
        image.acls().iter().cloned().collect::<BTreeSet<_>>(),
        BTreeSet::from_iter(rights(&["local", "managed"]))
    );
    let has_quota = |name| image.client_quotas().get(&user(name), key).is_some();
    assert_eq!(users.map(has_quota), [false, true, true]);
}
