//! Which ACLs and quotas are a mirror's.

use chronik_base::security::acl::AclBinding;
use chronik_base::security::acl::testing;
use chronik_base::security::quota::{QuotaAlteration, QuotaEntity};

use super::*;
use crate::metadata::snapshot;

pub(super) fn acl(user: &str) -> AclBinding {
    testing::acl(&format!("ALLOW {user} * READ TOPIC t"))
}

pub(super) fn quota(user: &str, value: Option<f64>) -> QuotaAlteration {
    let entity = QuotaEntity::User(Some(user).into());
    QuotaAlteration::validate(entity, "producer_byte_rate", value).expect("valid")
}

/// Gives each user an ACL and a quota of this value, or removes both.
fn sync(cluster: &mut Cluster, users: &[&str], value: Option<f64>) {
    let acls = users.iter().map(|user| acl(user));
    let (create_acls, delete_acls) = acls.partition(|_| value.is_some());
    let sync = MirrorChange::SyncSecurity {
        create_acls,
        delete_acls,
        quotas: users.iter().map(|user| quota(user, value)).collect(),
    };
    done(cluster, sync);
}

fn set_by_user(cluster: &mut Cluster, user: &str) {
    let (delete, create) = (Vec::new(), vec![acl(user)]);
    cluster.apply(Command::AlterAcls { delete, create });
    cluster.done(Command::AlterClientQuotas(vec![quota(user, Some(1.0))]));
}

/// Whether the user has the ACL, and the value of the quota.
fn rights(cluster: &Cluster, user: &str) -> (bool, Option<u64>) {
    let (image, quota) = (cluster.image(), quota(user, None));
    let value = image.client_quotas().get(&quota.entity, quota.key);
    let has_acl = image.acls().iter().any(|it| *it == acl(user));
    (has_acl, value.map(|value| value.get() as u64))
}

#[test]
fn mirror_rule_17_a_mirror_changes_only_what_it_has_created_and_nobody_has_set_since() {
    let mut cluster = cluster();
    let users = ["earlier", "later", "copied"];
    set_by_user(&mut cluster, "earlier");
    sync(&mut cluster, &users, Some(5.0));
    set_by_user(&mut cluster, "later");
    let owner = mirror(&cluster);
    assert_eq!((owner.acls.len(), owner.quotas.len()), (1, 1));
    let by_user = (true, Some(1));
    for (value, copied) in [(Some(6.0), (true, Some(6))), (None, (false, None))] {
        sync(&mut cluster, &users, value);
        let rights = users.map(|user| rights(&cluster, user));
        assert_eq!(rights, [by_user, by_user, copied]);
    }
    let owner = mirror(&cluster);
    assert!(owner.acls.is_empty() && owner.quotas.is_empty());
}

#[test]
fn mirror_rule_17_the_rights_of_an_ended_mirror_stay_and_those_of_a_continued_one_follow() {
    for (stop, left) in [
        (fail_over(None), (true, Some(5))),
        (MirrorChange::Delete, (false, None)),
    ] {
        let mut cluster = cluster();
        sync(&mut cluster, &["ann"], Some(5.0));
        done(&mut cluster, stop);
        cluster.done(create_mirror("m", ".*"));
        sync(&mut cluster, &["ann"], None);
        assert_eq!(rights(&cluster, "ann"), left);
    }
}

#[test]
fn mirror_rule_17_a_mirror_that_has_adopted_claims_what_no_active_mirror_has() {
    let mut cluster = cluster();
    done(&mut cluster, fail_over(None));
    for name in ["m", "active", "ended"] {
        cluster.done(create_mirror(name, ".*"));
    }
    for name in ["active", "ended"] {
        let sync = MirrorChange::SyncSecurity {
            create_acls: vec![acl(name)],
            delete_acls: Vec::new(),
            quotas: vec![quota(name, Some(1.0))],
        };
        cluster.apply(change_mirror(&cluster.image(), name, sync));
    }
    cluster.done(change_mirror(&cluster.image(), "ended", fail_over(None)));
    for user in ["equal", "different", "local"] {
        set_by_user(&mut cluster, user);
    }
    sync(&mut cluster, &["equal"], Some(1.0));
    assert!(mirror(&cluster).acls.is_empty() && mirror(&cluster).quotas.is_empty());

    done(&mut cluster, MirrorChange::AdoptTopics(topics(&[1])));
    sync(&mut cluster, &["equal", "active", "ended"], Some(1.0));
    sync(&mut cluster, &["different"], Some(2.0));
    let image = cluster.image();
    let ended = image.mirror("ended").expect("created");
    assert!(ended.acls.is_empty() && ended.quotas.is_empty());
    let decoded = snapshot::decode(snapshot::encode(&image).into());
    assert_eq!(decoded.expect("valid"), *image);

    let users = ["equal", "ended", "different", "active", "local"];
    sync(&mut cluster, &users, None);
    let (gone, kept) = ((false, None), (true, Some(1)));
    assert_eq!(
        users.map(|user| rights(&cluster, user)),
        [gone, gone, (false, Some(1)), kept, kept]
    );
}
