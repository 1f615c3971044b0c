//! One suite for all stores, and the tests of what [`Store`] adds to them.

mod directory;
mod sim;

use std::collections::BTreeMap;
use std::net::TcpListener;

use chronik_base::io::disk::real::RealDisk;
use chronik_base::testing::{short_or_long, skip};
use chronik_test_support::seaweedfs;

use super::sim::{Faults, SimStore};
use super::*;

pub(super) fn store_config(settings: &[(&str, &str)]) -> StoreConfig {
    let named = |(name, value): &(&str, &str)| (format!("chronik.remote.{name}"), (*value).into());
    let config = chronik_config::load_store(None, [], settings.iter().map(named));
    config.unwrap().unwrap()
}

pub(super) fn chunks(text: &'static str) -> Vec<Bytes> {
    vec![Bytes::from_static(text.as_bytes())]
}

pub(super) fn kind<T: fmt::Debug>(result: Result<T, StoreError>) -> ErrorKind {
    result.unwrap_err().kind
}

pub(super) async fn keys(store: &Store, prefix: &str, after: Option<&str>) -> Vec<String> {
    let keys = store.list(prefix, after).map_ok(|object| object.key);
    keys.try_collect().await.unwrap()
}

fn open(settings: &[(&str, &str)]) -> Store {
    Store::open(&store_config(settings), Arc::new(RealDisk), Rng::from_os()).unwrap()
}

/// Runs on an empty store. It lists pages of three objects. Some names begin with that of a directory
/// and `separator`: `-` sorts before a slash, and `_` after it.
async fn suite(mut store: Store, seeds: u64, separator: &str) {
    store.options.page_size = 3;
    objects_are_written_once_and_read_back(&store).await;
    one_of_several_puts_wins(&store).await;
    for seed in 0..seeds {
        it_behaves_as_a_sorted_map(&store, seed, separator).await;
    }
    assert_eq!(keys(&store, "", None).await, [""; 0]);
}

async fn objects_are_written_once_and_read_back(store: &Store) {
    let large: Bytes = (0..3_000_000_u32).map(|it| (it % 251) as u8).collect();
    let parts = vec![large.slice(..5), Bytes::new(), large.slice(5..)];
    store.put("a/large", parts).await.unwrap();
    store.put("a/empty", Vec::new()).await.unwrap();
    let again = store.put("a/large", chunks("other")).await;
    assert_eq!(kind(again), ErrorKind::AlreadyExists);

    let size = large.len() as u64;
    assert!(store.get("a/large", size).await.unwrap() == large);
    assert_eq!(store.get("a/empty", 0).await.unwrap(), "");
    for range in [0..1, 4..2_000_000, size - 1..size] {
        let expected = large.slice(range.start as usize..range.end as usize);
        assert!(store.get_range("a/large", range).await.unwrap() == expected);
    }
    assert_eq!(
        kind(store.get("a/large", size - 1).await),
        ErrorKind::Invalid
    );
    for range in [size - 1..size + 1, size..size + 1] {
        let beyond = store.get_range("a/large", range).await;
        assert_eq!(kind(beyond), ErrorKind::Invalid);
    }
    let missing = store.get_range("a/missing", 0..1).await.unwrap_err();
    assert_eq!(missing.kind, ErrorKind::NotFound);
    let name = store.name();
    assert_eq!(
        missing.to_string(),
        format!("cannot get {name}/a/missing: the object does not exist")
    );
    let all = ["a/large", "a/missing", "b/c/missing", "a/empty"].map(str::to_owned);
    store.delete(&all).await.unwrap();
    assert_eq!(kind(store.get("a/large", size).await), ErrorKind::NotFound);
}

async fn one_of_several_puts_wins(store: &Store) {
    for round in 0..short_or_long(1, 5) {
        let key = format!("race/{round}");
        let texts = ["a", "b", "c", "d"];
        let puts = texts.map(|text| store.put(&key, chunks(text)));
        let results = futures::future::join_all(puts).await;
        let winners: Vec<_> = (0..texts.len()).filter(|it| results[*it].is_ok()).collect();
        assert_eq!(winners.len(), 1, "{results:?}");
        assert_eq!(store.get(&key, 1).await.unwrap(), texts[winners[0]]);
        store.delete(&[key]).await.unwrap();
    }
}

async fn it_behaves_as_a_sorted_map(store: &Store, seed: u64, separator: &str) {
    const DIRS: [&str; 6] = ["", "d/", "d-1/", "d0/", "d/e/", "d/e/f/"];
    const NAMES: [&str; 4] = ["d-2", "d1", "e-1", "z"];
    let rng = Rng::seeded(seed);
    let pick = |from: &[&str]| from[rng.below(from.len() as u64) as usize].replace('-', separator);
    let any_key = || format!("{}{}", pick(&DIRS), pick(&NAMES));
    let mut model = BTreeMap::<String, u64>::new();
    for _ in 0..60 {
        let key = any_key();
        match rng.below(6) {
            0..3 => {
                let size = rng.below(9);
                let put = store.put(&key, vec![vec![7; size as usize].into()]).await;
                let expected = model.contains_key(&key).then_some(ErrorKind::AlreadyExists);
                assert_eq!(put.err().map(|it| it.kind), expected, "seed {seed}");
                model.entry(key).or_insert(size);
            }
            3 => {
                model.remove(&key);
                store.delete(&[key]).await.unwrap();
            }
            _ => {
                let prefix = pick(&DIRS);
                let after = (rng.below(2) == 0).then_some(key.as_str());
                let listed = store.list(&prefix, after).map_ok(|it| (it.key, it.size));
                let listed: Vec<_> = listed.try_collect().await.unwrap();
                let mut expected: Vec<_> = model.clone().into_iter().collect();
                expected.retain(|(key, _)| key.starts_with(&prefix) && Some(&**key) > after);
                assert_eq!(listed, expected, "seed {seed}: {prefix:?} after {after:?}");
            }
        }
    }
    store
        .delete(&model.into_keys().collect::<Vec<_>>())
        .await
        .unwrap();
}

#[tokio::test]
async fn the_simulated_store_passes_the_suite() {
    suite(SimStore::new(0).store(), short_or_long(20, 2000), "-").await;
}

#[tokio::test]
async fn a_directory_passes_the_suite() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    suite(open(&[("url", &url)]), short_or_long(3, 100), "-").await;
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn an_s3_server_passes_the_suite() {
    // The process tests use such a server too, and do other things while it starts.
    if short_or_long(true, false) {
        return skip("needs CHRONIK_LONG");
    }
    let listeners = [(); 8].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let ports = listeners.map(|listener| listener.local_addr().unwrap().port());
    let Some(server) = seaweedfs::SeaweedFs::start(&ports) else {
        return skip(seaweedfs::MISSING);
    };
    let open_s3 = |url: &str, keys_dir: &std::path::Path| {
        open(&[
            ("url", url),
            ("endpoint", &format!("http://{}", server.address)),
            ("credentials", "keys"),
            ("keys.dir", keys_dir.to_str().unwrap()),
        ])
    };
    let bucket = seaweedfs::BUCKET;
    let neighbour = open_s3(&format!("s3://{bucket}/prod2"), &server.keys_dir);
    neighbour.put("z", chunks("z")).await.unwrap();
    let store = open_s3(&format!("s3://{bucket}/prod"), &server.keys_dir);
    suite(store.clone(), 20, "_").await;
    assert_eq!(keys(&neighbour, "", None).await, ["z"]);

    for name in ["a%20b", "b%20b", "c"] {
        let foreign = server.request("PUT", &format!("{bucket}/prod/{name}"), b"x");
        foreign.unwrap();
    }
    let options = StoreOptions {
        page_size: 1,
        ..store.options
    };
    assert_eq!(keys(&Store { options, ..store }, "", None).await, ["c"]);

    let no_bucket = open_s3("s3://missing", &server.keys_dir);
    let error = no_bucket.list_page("", None).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Denied);
    assert!(error.reason.contains("create the bucket"), "{error}");

    std::fs::write(server.keys_dir.join("secret-access-key"), "wrong").unwrap();
    let wrong_key = open_s3(&format!("s3://{bucket}"), &server.keys_dir);
    let error = wrong_key.put("a", chunks("a")).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Denied);
    assert!(error.reason.contains("SignatureDoesNotMatch"), "{error}");
}

#[tokio::test]
async fn invalid_keys_reach_no_backend() {
    let sim = SimStore::new(0);
    let store = sim.store();
    let long = "a".repeat(MAX_SEGMENT_BYTES + 1);
    for key in [
        "", "/a", "a/", "a//b", "../a", "a/.b", "a b", "a\\b", "ä", &long,
    ] {
        assert_eq!(kind(store.put(key, chunks("")).await), ErrorKind::Invalid);
        assert_eq!(kind(store.get(key, 1).await), ErrorKind::Invalid);
        assert_eq!(kind(store.get_range(key, 0..1).await), ErrorKind::Invalid);
        let deleted = store.delete(&["a".to_owned(), key.to_owned()]).await;
        assert_eq!(kind(deleted), ErrorKind::Invalid);
        let listed = store.list_page(&format!("{key}/"), None).await;
        assert_eq!(kind(listed), ErrorKind::Invalid);
    }
    assert_eq!(Operation::ALL.map(|it| sim.requests(it)), [0; 4]);
}

#[tokio::test(start_paused = true)]
async fn only_puts_are_never_repeated_and_every_attempt_ends_and_is_counted() {
    let sim = SimStore::new(0);
    let store = sim.store();
    store.put("a", chunks("abc")).await.unwrap();
    assert_eq!(kind(store.get("b", 1).await), ErrorKind::NotFound);
    sim.set_faults(Faults {
        min_delay: Duration::from_hours(1),
        ..Faults::default()
    });
    let error = store.put("b", chunks("b")).await.unwrap_err();
    assert_eq!(error.reason, "no answer within 60s");
    assert_eq!(kind(store.get("a", 3).await), ErrorKind::Transient);
    assert_eq!(kind(store.list_page("", None).await), ErrorKind::Transient);
    let deleted = store.delete(&["a".to_owned()]).await;
    assert_eq!(kind(deleted), ErrorKind::Transient);
    let stats = Operation::ALL.map(|it| store.stats(it));
    assert_eq!(
        stats.map(|it| (it.requests, it.errors, it.bytes)),
        [(2, 1, 3), (4, 4, 0), (3, 3, 0), (3, 3, 0)]
    );
}
