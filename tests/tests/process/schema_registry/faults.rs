//! No acknowledged id is lost, or given to another schema. `CHRONIK_KILLS` sets the number of killed leaders.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::testing::short_or_long;
use chronik_tests::object_store::TestStore;
use chronik_tests::registry::{REGISTRY, RegistryClient, avro_with};
use chronik_tests::secured::as_operator;
use chronik_tests::volume::Volume;
use chronik_tests::{Cluster, Node, WAIT_TIMEOUT, env_number, wait_until};
use serde_json::json;

use super::{client, start};
use crate::damaged_replicas::copy_dir;
use crate::mirroring::site::Site;

const CLIENTS: usize = 20;
/// The first id after a loss of records is above this one.
const SKIPPED_IDS: i64 = 100_000;

/// The acknowledged ids, with the field of their schema.
#[derive(Default)]
struct Ledger(Mutex<BTreeMap<i64, String>>);

impl Ledger {
    fn add(&self, id: i64, field: &str) {
        let known = self.0.lock().unwrap().insert(id, field.to_owned());
        assert!(
            known.as_ref().is_none_or(|it| it == field),
            "{id} is given to {known:?} and {field}"
        );
    }

    fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    fn check(&self, node: &Node) {
        let stored = client(node).ask("GET /schemas");
        let stored = stored.as_array().unwrap_or_else(|| panic!("{stored}"));
        let by_id: BTreeMap<_, _> = stored
            .iter()
            .map(|it| (it["id"].as_i64().unwrap(), &it["schema"]))
            .collect();
        assert_eq!(by_id.len(), stored.len(), "two versions have one id");
        for (id, field) in &*self.0.lock().unwrap() {
            assert_eq!(
                by_id.get(id).and_then(|it| it.as_str()),
                Some(&*avro_with(field)),
                "{id}"
            );
        }
    }
}

/// Ends the clients also when the test fails.
pub(super) struct Stop<'a>(pub(super) &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Registers new schemas at changing nodes, and each again until it is acknowledged.
fn register_until(
    is_done: &AtomicBool,
    writer: usize,
    nodes: &Mutex<Vec<RegistryClient>>,
    ledger: &Ledger,
) {
    let mut number = 0;
    for attempt in (writer..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        let client = {
            let nodes = nodes.lock().unwrap();
            nodes[attempt % nodes.len()].clone()
        };
        let field = format!("f{writer}_{number}");
        let line = format!("POST /subjects/s{}/versions", writer % 5);
        match client.try_send(&line, &json!({ "schema": avro_with(&field) }).to_string()) {
            // A node that is killed may not finish its response.
            Some(response) if response.status == 200 && response.body.ends_with('}') => {
                ledger.add(response.json()["id"].as_i64().unwrap(), &field);
                number += 1;
            }
            other => assert!(
                other
                    .as_ref()
                    .is_none_or(|it| [200, 503].contains(&it.status)),
                "{other:?}"
            ),
        }
    }
}

#[test]
fn a_leader_whose_disk_has_stalled_sends_its_clients_to_the_new_one() {
    const LATEST: &str = "GET /subjects/s/versions/latest";
    let Some(volumes): Option<Vec<_>> = (0..3).map(|_| Volume::new("ext4")).collect() else {
        return;
    };
    let mut cluster = Cluster::build(3, |id, node| {
        node.data_dir(&volumes[id].data_dir()).set_all(&REGISTRY)
    });
    cluster.start_all();
    cluster.administer(&["upgrade"]).expect_success();
    let clients: Vec<_> = cluster.nodes().map(client).collect();
    assert_eq!(clients[0].register("s", "a"), Ok(1));
    cluster.wait_until_in_sync(0, "_schemas");
    let leader = cluster.partition_leader(0, "_schemas", 0);
    let (stalled, healthy) = (&clients[leader], &clients[(leader + 1) % 3]);

    let hang = volumes[leader].hang();
    wait_until("a new leader", || healthy.register("s", "b").is_ok());
    wait_until("the node to learn that it is fenced", || {
        let lines = cluster[leader].log_lines_containing("closing all client connections");
        !lines.is_empty()
    });
    let answer = stalled.ask(LATEST);
    assert_eq!(answer["error_code"], 503, "{answer}");
    let mut kept_alive = TcpStream::connect(&stalled.address).unwrap();
    kept_alive.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(kept_alive, "{LATEST} HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    let mut response = String::new();
    kept_alive.read_to_string(&mut response).unwrap();
    assert!(response.contains("\r\nconnection: close\r\n"), "{response}");

    drop(hang);
    wait_until("the new version", || stalled.ask(LATEST)["version"] == 2);
}

#[test]
fn ids_outlast_killed_leaders_and_compaction() {
    let mut cluster = start(
        3,
        &[&REGISTRY[..], &[("log.cleaner.backoff.ms", "100")]].concat(),
    );
    let nodes = Mutex::new(cluster.nodes().map(client).collect::<Vec<_>>());
    let (ledger, is_done) = (Ledger::default(), AtomicBool::new(false));
    assert_eq!(client(&cluster[0]).register("first", "a"), Ok(1));
    cluster.wait_until_in_sync(0, "_schemas");
    let compacts = [
        "segment.ms=100",
        "min.cleanable.dirty.ratio=0",
        "delete.retention.ms=0",
    ]
    .map(|it| ["--set", it]);
    cluster[0]
        .run(&[&["topic", "config", "_schemas"], compacts.as_flattened()].concat())
        .expect_success();
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        for writer in 0..CLIENTS {
            let (is_done, nodes, ledger) = (&is_done, &nodes, &ledger);
            scope.spawn(move || register_until(is_done, writer, nodes, ledger));
        }
        let wait_for_progress = || {
            let before = ledger.len();
            wait_until("more registrations", || ledger.len() > before + CLIENTS);
        };
        for _ in 0..env_number("CHRONIK_KILLS", short_or_long(2, 50)) {
            wait_for_progress();
            let leader = cluster.partition_leader(0, "_schemas", 0);
            cluster[leader].kill();
            wait_for_progress();
            cluster[leader].start();
            nodes.lock().unwrap()[leader] = RegistryClient::new(&cluster[leader]);
            cluster.wait_until_in_sync(leader, "_schemas");
        }
    });
    println!("{} ids were acknowledged", ledger.len());

    let first = client(&cluster[0]);
    let highest = first.register("erased", "erased").unwrap();
    first.ask("DELETE /subjects/erased");
    assert_eq!(
        first.ask("DELETE /subjects/erased?permanent=true"),
        json!([1])
    );
    wait_until("compaction to erase the highest id", || {
        // Only a write ends the active segment.
        first.send("PUT /config", &json!({ "compatibility": "BACKWARD" }));
        let values = cluster[0]
            .run(&["consume", "_schemas", "--from-beginning", "--exit-at-end"])
            .expect_success();
        !values.contains("erased")
    });
    let leader = cluster.partition_leader(0, "_schemas", 0);
    cluster[leader].kill();
    let survivor = &cluster[(leader + 1) % 3];
    ledger.check(survivor);
    assert_eq!(client(survivor).register("next", "next"), Ok(highest + 1));
}

#[test]
fn a_restore_has_the_schema_of_each_record_and_skips_the_ids_that_it_has_lost() {
    let store = TestStore::directory();
    let settings = store.settings_with(&REGISTRY);
    let mut source = start(1, &settings);
    let (registry, ledger, is_done) = (
        client(&source[0]),
        Ledger::default(),
        AtomicBool::new(false),
    );
    source[0].create_topic("orders", 1, 1);
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        scope.spawn(|| {
            for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let field = format!("f{number}");
                let id = registry.register("orders-value", &field).unwrap();
                source[0].produce("orders", &format!("{id} {field}\n"));
                ledger.add(id, &field);
            }
        });
        wait_until("records", || ledger.len() > 1);
        as_operator(&source[0], "backup now", "").expect_success();
    });
    let foreign = as_operator(&source[0], "backup restore orders --as _schemas", "");
    assert!(foreign.stderr.contains("manages this topic"), "{foreign:?}");
    let lost = registry.register("orders-value", "lost").unwrap();
    source[0].kill();

    let restore = [
        ("cluster_id", "restored"),
        ("chronik.restore.backup", "latest"),
        ("chronik.restore.read.only", "true"),
    ];
    let restored = start(1, &[&settings[..], &restore].concat());
    let in_records = Ledger::default();
    for line in restored[0].consume_all("orders").lines() {
        let (id, field) = line.split_once(' ').unwrap();
        in_records.add(id.parse().unwrap(), field);
    }
    assert!(in_records.len() > 1);
    in_records.check(&restored[0]);
    assert!(
        client(&restored[0])
            .register("orders-value", "new")
            .unwrap()
            > lost.max(SKIPPED_IDS)
    );
}

#[test]
fn a_mirror_serves_the_sources_schemas_and_skips_ids_after_a_failover() {
    let site = |id| Site::start_with(id, 1, |node| node.set_all(&REGISTRY));
    let (mut east, west) = (site("east"), site("west"));
    let (source, copy) = (client(&east.cluster[0]), client(&west.cluster[0]));
    east.cluster[0].create_topic("orders", 1, 1);
    west.copy(&east, "");
    assert_eq!(copy.register("s", "a"), Err(42205));
    for (id, field) in [(1, "a"), (2, "b")] {
        assert_eq!(
            copy.ask(&format!("GET /schemas/ids/{id}"))["error_code"],
            50301
        );
        assert_eq!(source.register("s", field), Ok(id));
        wait_until("the schema to be mirrored", || {
            copy.schema(id) == avro_with(field)
        });
        assert_eq!(copy.register("s", field), Ok(id));
    }
    let refusal = copy.ask("DELETE /subjects/s");
    assert!(
        refusal["error_code"] == 42205 && refusal.to_string().contains("mirror dr"),
        "{refusal}"
    );

    let without = west.mirror("check", "--topics orders").stdout;
    assert!(
        without.contains("topic _schemas: it is not included, so a schema registry"),
        "{without}"
    );
    let with = west.mirror("check", "").stdout;
    assert!(
        with.contains("stop the source's schema registry") && !with.contains("old clients"),
        "{with}"
    );

    west.mirror("pause", "").expect_success();
    assert_eq!(source.register("s", "lost"), Ok(3));
    east.cluster[0].kill();
    west.mirror("failover", "--all --yes").expect_success();
    assert!(copy.register("s", "new").unwrap() > SKIPPED_IDS);
    assert_eq!(copy.schema(2), avro_with("b"));
}

#[test]
fn ids_jump_after_the_loss_of_the_last_schema_is_accepted() {
    let mut cluster = start(1, &REGISTRY);
    for (id, field) in [(1, "first"), (2, "second"), (3, "third")] {
        assert_eq!(client(&cluster[0]).register("s", field), Ok(id));
    }
    cluster[0].stop();
    let path = cluster[0]
        .data_dir()
        .join("wal/_schemas/0/00000000000000000000.log");
    let mut segment = std::fs::read(&path).unwrap();
    let position = segment.windows(5).position(|it| it == b"third").unwrap();
    segment[position] ^= 1;
    std::fs::write(&path, segment).unwrap();
    cluster[0].start();
    assert_eq!(cluster.administer(&["scrub"]).code, 1);
    wait_until("the loss to be accepted", || {
        cluster
            .administer(&["accept-loss", "_schemas:0", "--yes"])
            .code
            == 0
    });
    wait_until("the end of the damage", || {
        cluster.administer(&["status", "--output=json"]).json()["damaged"] == 0
    });
    let registry = client(&cluster[0]);
    let id = registry.register("s", "other").unwrap();
    assert!(id > SKIPPED_IDS, "{id}");
    assert_eq!(registry.schema(2), avro_with("second"));
    assert_eq!(registry.ask("GET /schemas/ids/3")["error_code"], 40403);
}

#[test]
fn ids_outlast_a_single_replica_that_returns_from_an_old_copy() {
    let single = [("offsets.topic.replication.factor", "1")];
    let mut cluster = start(3, &[&REGISTRY[..], &single].concat());
    assert_eq!(client(&cluster[0]).register("s", "a"), Ok(1));
    let leader = cluster.partition_leader(0, "_schemas", 0);
    let (node, copies) = (&mut cluster[leader], tempfile::tempdir().unwrap());
    let (dir, copy) = (node.data_dir().to_owned(), copies.path().join("copy"));
    node.stop();
    copy_dir(&dir, &copy);
    node.start();
    assert_eq!(client(node).register("s", "lost"), Ok(2));
    node.stop();
    // Only the records are old, because a node with old metadata may exit once.
    std::fs::remove_dir_all(copy.join("wal/__meta")).unwrap();
    for name in ["wal/__meta", "metadata-end"] {
        copy_dir(&dir.join(name), &copy.join(name));
    }
    std::fs::remove_dir_all(&dir).unwrap();
    copy_dir(&copy, &dir);
    node.start();
    let registry = client(node);
    assert_eq!(registry.ask("GET /subjects/s/versions"), json!([1]));
    let id = registry.register("s", "other").unwrap();
    assert!(id > 2, "{id}");
}

#[test]
fn ids_outlast_the_deletion_of_their_topic() {
    let cluster = start(1, &REGISTRY);
    let run = |command: &str| {
        cluster[0]
            .run(&command.split(' ').collect::<Vec<_>>())
            .expect_success()
    };
    assert_eq!(client(&cluster[0]).register("s", "a"), Ok(1));
    run("broker config --set chronik.schema.registry.enable=false");
    run("topic delete _schemas");
    run("broker config --set chronik.schema.registry.enable=true");
    assert_eq!(client(&cluster[0]).register("s", "b"), Ok(2));
}
