//! Clusters that earlier operators have created: an upgrade of the operator restarts no pod, and takes
//! nothing away that pods or clients still use.

use super::*;

/// The hashes of the templates that earlier operators built for [`small`] and [`full`].
const SMALL_HASH: &str = "cb46cd2d8127f0b6";
const FULL_HASH: &str = "cd15d2ef63543192";

/// The objects of a cluster that an earlier operator has created.
fn existing(hash: &str, port: i32) -> ExistingObjects {
    let bare = [
        Kind::ServiceAccount,
        Kind::NetworkPolicy,
        Kind::PodDisruptionBudget,
    ];
    let objects = bare.map(|kind| (kind, "events".to_owned()));
    let pod = json!({
        "metadata": { "annotations": { names::TEMPLATE_HASH: hash } },
        "spec": { "containers": [{
            "name": "chronik",
            "image": "chronik:1",
            "env": [{ "name": "CHRONIK_KAFKA_ADDR", "value": format!("0.0.0.0:{port}") }],
            "ports": [{ "name": "kafka", "containerPort": port }, { "name": "grpc", "containerPort": 9391 }],
        }] },
    });
    let pod = Arc::new(decode(&pod).expect("a pod"));
    ExistingObjects::new("events", objects.iter(), [].iter(), &[pod])
}

/// A cluster with a pod that an earlier operator has created for [`small`], and this spec now.
fn upgraded(spec: Value) -> DesiredCluster {
    DesiredCluster {
        existing: existing(SMALL_HASH, 9092),
        ..desired(spec)
    }
}

fn with_template(template: Value) -> Value {
    let mut pool = main_pool();
    pool["template"] = template;
    json!({ "pools": [pool] })
}

/// A pod is replaced when the hash of its template changes. If this test fails, an upgrade of the
/// operator would restart every node of every cluster. Let `earlier.rs` undo the change.
#[test]
fn an_upgrade_of_the_operator_restarts_nothing() {
    for (mut desired, hash, port) in [(small(), SMALL_HASH, 9092), (full(), FULL_HASH, 19092)] {
        desired.existing = existing(hash, port);
        assert_eq!(hash_of(&desired), hash);
        desired.assigned_ids = true;
        assert_eq!(hash_of(&desired), hash);
    }
}

/// The first operators took `log.roll.jitter.ms` for a static setting, and wrote it into the configuration file.
#[test]
fn a_setting_that_has_become_dynamic_restarts_nothing() {
    let spec = json!({ "pools": [main_pool()], "config": { "log.roll.jitter.ms": "60000" } });
    let mut desired = desired(spec);
    assert_eq!(hash_of(&desired), hash_of(&small()));
    desired.existing = existing("80f1dad60e396bd0", 9092);
    assert_eq!(hash_of(&desired), "80f1dad60e396bd0");
}

/// Each earlier operator wrote the settings that it did not know as dynamic into the configuration file.
#[test]
fn settings_that_have_become_dynamic_in_any_release_restart_nothing() {
    use crate::build::pod::{CONFIG_HASH, config_hash, template};

    let settings = json!({
        "chronik.mirror.throttled.rate": "1000000",
        "log.cleaner.threads": "2",
        "log.local.retention.ms": "60000",
        "log.roll.jitter.ms": "60000",
        "max.connection.creation.rate": "100",
        "max.connections.per.ip.overrides": "proxy:10",
        "num.io.threads": "8",
        "num.network.threads": "3",
        "num.partitions": "3",
        "num.recovery.threads.per.data.dir": "2",
        "num.replica.fetchers": "2",
    });
    let became_dynamic = [
        "log.roll.jitter.ms",
        "max.connection.creation.rate",
        "max.connections.per.ip.overrides",
        "log.cleaner.threads",
    ];
    for known in [0, 1, 3, 4] {
        let mut desired = upgraded(json!({ "pools": [main_pool()], "config": settings }));
        let mut in_file = desired.spec.config.clone();
        in_file.retain(|name, _| !became_dynamic[..known].contains(&name.as_str()));
        let pool = &desired.pools[0];
        let unspread = earlier::without_zone_spread(template(&desired, pool), pool);
        let mut former = earlier::without_mirrors(unspread, pool);
        former["metadata"]["annotations"][CONFIG_HASH] =
            json!(config_hash(config::file_with(&in_file)));
        let former_hash = template_hash(&former);
        assert_ne!(hash_of(&desired), former_hash);
        desired.existing = existing(&former_hash, 9092);
        assert_eq!(hash_of(&desired), former_hash);
    }
}

/// Release 0.3 took them for static settings.
#[test]
fn the_settings_of_dead_letter_queues_restart_nothing() {
    use crate::build::pod::{CONFIG_HASH, config_hash, template};

    let settings = json!({ "errors.deadletterqueue.topic.name.prefix": "dead." });
    for has_mirrors in [false, true] {
        let mut desired = desired(json!({ "pools": [main_pool()], "config": settings }));
        let mut former = template(&desired, &desired.pools[0]);
        former["metadata"]["annotations"][CONFIG_HASH] =
            json!(config_hash(config::file_with(&desired.spec.config)));
        let former_hash = template_hash(&former);
        assert_ne!(hash_of(&desired), former_hash);
        desired.existing = with_pod_of(&desired, &former_hash).with_mirrors(has_mirrors);
        assert_eq!(hash_of(&desired), former_hash);
    }
}

/// The hashes are those of commit f23af196, which has mirrors.
#[test]
fn pods_without_the_spread_over_zones_get_it_with_their_next_change() {
    for (new, hash) in [(small(), "e195e259af67b8e7"), (full(), "50e281e8150ebcc1")] {
        for has_mirrors in [false, true] {
            let mut old = new.clone();
            old.existing = with_pod_of(&new, hash).with_mirrors(has_mirrors);
            assert_eq!(hash_of(&old), hash);
            old.image = "chronik:2".to_owned();
            assert!(template_of(&old)["spec"]["topologySpreadConstraints"].is_array());
        }
    }
}

/// The same for clusters that this version has created.
#[test]
fn templates_of_new_clusters_stay_as_they_are() {
    assert_eq!(
        (hash_of(&small()).as_str(), hash_of(&full()).as_str()),
        ("16d0670daafe1f54", "50e281e8150ebcc1")
    );
}

/// The objects of a cluster with a pod whose template had this hash.
fn with_pod_of(desired: &DesiredCluster, hash: &str) -> ExistingObjects {
    let mut pod = template_of(desired);
    pod["metadata"]["annotations"][names::TEMPLATE_HASH] = json!(hash);
    let pod = Arc::new(decode(&pod).expect("a pod"));
    ExistingObjects::new("events", [].iter(), [].iter(), &[pod])
}

#[test]
fn pods_of_release_0_2_get_the_volume_for_mirrors_with_their_next_image_or_the_first_mirror() {
    for (new, hash) in [(small(), "a80ee91ba769ba21"), (full(), "0a86c21229688b29")] {
        let mut old = new.clone();
        old.existing = with_pod_of(&new, hash);
        assert_eq!(hash_of(&old), hash);
        let pod = template_of(&old);
        assert!(!mirrors::has_volume(&pod, "events"));

        let mut upgraded = old.clone();
        upgraded.image = "chronik:2".to_owned();
        assert!(mirrors::has_volume(&template_of(&upgraded), "events"));

        old.existing = old.existing.with_mirrors(true);
        assert_eq!(hash_of(&old), hash_of(&new));
        let fields = changed_fields(&old, &old.pools[0], &pod);
        assert_eq!(fields, ["the volumes for the first ChronikMirror"]);
    }
}

/// A cluster whose pool mounts a volume of its own.
fn with_own_volume(name: &str, path: &str) -> DesiredCluster {
    desired(with_template(json!({
        "volumes": [{ "name": name, "emptyDir": {} }],
        "volumeMounts": [{ "name": name, "mountPath": path }],
    })))
}

/// The template that release 0.2 built for [`with_own_volume`].
fn released_template(name: &str, path: &str) -> Value {
    let mut old = small();
    old.existing = with_pod_of(&old, "a80ee91ba769ba21");
    let mut template = pod::template(&old, &old.pools[0]);
    let push = |list: &mut Value, item| list.as_array_mut().expect("a list").push(item);
    let spec = &mut template["spec"];
    push(
        &mut spec["volumes"],
        json!({ "name": name, "emptyDir": {} }),
    );
    let mounts = &mut spec["containers"][0]["volumeMounts"];
    push(mounts, json!({ "name": name, "mountPath": path }));
    template
}

#[test]
fn a_pool_keeps_its_volume_with_the_name_of_that_for_mirrors_and_gets_both() {
    let new = with_own_volume("chronik-mirrors", "/own");
    let released = template_hash(&released_template("chronik-mirrors", "/own"));
    let mut old = new.clone();
    old.existing = with_pod_of(&new, &released);
    assert_eq!(hash_of(&old), released, "the upgrade restarts no pod");

    let pod = template_of(&old);
    old.existing = old.existing.with_mirrors(true);
    let fields = changed_fields(&old, &old.pools[0], &pod);
    assert_eq!(fields, ["the volumes for the first ChronikMirror"]);
    let spec = &template_of(&old)["spec"];
    let last_two = |list: &Value, field: &str| -> Vec<Value> {
        let items = list.as_array().expect("a list").iter().rev().take(2);
        items.map(|it| it[field].clone()).collect()
    };
    let mounts = &spec["containers"][0]["volumeMounts"];
    let names = ["chronik-mirrors", "chronik-mirrors-2"];
    assert_eq!(last_two(&spec["volumes"], "name"), names);
    assert_eq!(last_two(mounts, "name"), names);
    assert_eq!(last_two(mounts, "mountPath"), ["/own", MIRRORS_PATH]);
}

#[test]
fn a_pool_that_uses_the_path_for_mirrors_has_the_pods_of_release_0_2() {
    for name in ["own", "chronik-mirrors"] {
        for below in ["", "/", "/old.properties"] {
            let path = format!("{MIRRORS_PATH}{below}");
            for has_mirrors in [false, true] {
                let mut desired = with_own_volume(name, &path);
                let released = released_template(name, &path);
                let pool = &desired.pools[0];
                desired.existing = desired.existing.with_mirrors(has_mirrors);
                let new = pod::template(&desired, pool);
                assert_eq!(earlier::without_zone_spread(new, pool), released);
                let existing = with_pod_of(&desired, &template_hash(&released));
                desired.existing = existing.with_mirrors(has_mirrors);
                assert_eq!(pod::template(&desired, pool), released);
            }
        }
    }
}

/// Brokers of earlier releases don't start with a setting for mirrors.
#[test]
fn the_first_mirror_changes_no_new_pod_and_none_has_a_setting_for_mirrors() {
    let mut mirrored = small();
    mirrored.existing = mirrored.existing.with_mirrors(true);
    assert_eq!(build(&mirrored), build(&small()));
    assert!(
        !template_of(&mirrored)
            .to_string()
            .contains("CHRONIK_MIRROR")
    );
}

#[test]
fn every_field_of_the_template_changes_the_pods_of_existing_clusters() {
    let fields = json!({
        "labels": { "team": "data" },
        "annotations": { "note": "here" },
        "nodeSelector": { "disk": "nvme" },
        "affinity": { "nodeAffinity": {} },
        "topologyKey": "topology.kubernetes.io/zone",
        "tolerations": [{ "operator": "Exists" }],
        "topologySpreadConstraints": [{ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule" }],
        "priorityClassName": "high",
        "imagePullSecrets": ["registry"],
        "securityContext": {},
        "terminationGracePeriodSeconds": 90,
        "dnsPolicy": "Default",
        "dnsConfig": { "searches": ["example.org"] },
        "env": [{ "name": "TZ", "value": "UTC" }],
        "volumes": [{ "name": "tmp", "emptyDir": {} }],
        "volumeMounts": [{ "name": "tmp", "mountPath": "/tmp" }],
        "containers": [{ "name": "logs", "image": "logs:1" }],
        "certificateResources": { "limits": { "memory": "64Mi" } },
    });
    for (name, value) in fields.as_object().expect("fields") {
        let desired = upgraded(with_template(json!({ name.as_str(): value })));
        assert_ne!(hash_of(&desired), SMALL_HASH, "{name}");
    }
}

#[test]
fn the_address_of_brokers_changes_only_with_their_image() {
    let address = |desired: &DesiredCluster| variable(desired, "CHRONIK_KAFKA_ADDR");
    let mut other = upgraded(with_template(json!({ "labels": { "team": "data" } })));
    assert_eq!(address(&other), "0.0.0.0:9092");
    other.image = "chronik:2".to_owned();
    assert_eq!(address(&other), "[::]:9092");
}

#[test]
fn objects_with_the_bare_name_of_the_cluster_keep_it() {
    let names = |desired: &DesiredCluster| -> Vec<String> {
        let objects = build(desired).into_iter();
        let kept = objects.filter(|it| it.kind != Kind::Service && it.kind != Kind::ConfigMap);
        kept.map(|it| it.name).collect()
    };
    let old = upgraded(json!({ "pools": [main_pool()] }));
    assert_eq!(
        names(&old),
        [
            "events",
            "events",
            "events",
            "events-unsynced",
            "events-main"
        ]
    );
    assert_eq!(
        names(&small()),
        [
            "events-nodes",
            "events-nodes",
            "events-nodes",
            "events-unsynced",
            "events-main"
        ]
    );
    let account = &template_of(&old)["spec"]["serviceAccountName"];
    assert_eq!(account, "events");
}

#[test]
fn a_former_port_is_served_until_the_last_pod_has_the_new_one() {
    let moved =
        json!({ "pools": [main_pool()], "listeners": [{ "name": "clients", "port": 19092 }] });
    let ports = |desired: &DesiredCluster, name: &str| -> Vec<(i64, i64)> {
        let service = object(desired, Kind::Service, name);
        let ports = service["spec"]["ports"].as_array().expect("ports").iter();
        let number = |port: &Value, field: &str| port[field].as_i64().expect("a number");
        ports
            .map(|port| (number(port, "port"), number(port, "targetPort")))
            .collect()
    };
    let during = upgraded(moved.clone());
    assert_eq!(
        ports(&during, "events-bootstrap"),
        [(19092, 19092), (9092, 9092)]
    );
    let policy = object(&during, Kind::NetworkPolicy, "events");
    let numbers = policy["spec"]["ingress"][0]["ports"]
        .as_array()
        .expect("ports");
    let numbers: Vec<&Value> = numbers.iter().map(|port| &port["port"]).collect();
    assert_eq!(numbers, [9092, 19092]);
    let after = DesiredCluster {
        existing: existing("new", 19092),
        ..desired(moved)
    };
    assert_eq!(ports(&after, "events-bootstrap"), [(19092, 19092)]);
}
