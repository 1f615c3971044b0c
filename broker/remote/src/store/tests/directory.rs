//! The directory store with crashes, other nodes, and other files.

use std::path::Path;
use std::time::SystemTime;

use chronik_base::io::disk::create_dir_durably;
use chronik_base::io::disk::sim::SimDisk;

use super::*;

fn on_disk(disk: &SimDisk) -> Store {
    let config = store_config(&[("url", "file:///store")]);
    Store::open(&config, Arc::new(disk.clone()), Rng::from_os()).unwrap()
}

fn in_dir(dir: &Path) -> Store {
    open(&[("url", &format!("file://{}", dir.display()))])
}

#[tokio::test]
async fn after_a_power_loss_an_object_is_whole_or_missing_and_there_if_its_put_succeeded() {
    for point in 0.. {
        let mut is_done = false;
        for seed in 0..short_or_long(4, 100) {
            let disk = SimDisk::new();
            create_dir_durably(&disk, Path::new("/store")).unwrap();
            disk.crash_at(disk.fault_points() + point);
            is_done = on_disk(&disk).put("a/b/c", chunks("whole")).await.is_ok();
            let store = on_disk(&disk.crash(seed));
            match store.get("a/b/c", 5).await {
                Ok(bytes) => assert_eq!(bytes, "whole"),
                Err(error) => {
                    assert!(error.kind == ErrorKind::NotFound && !is_done, "{error}");
                    assert_eq!(keys(&store, "", None).await, [""; 0]);
                    store.put("a/b/c", chunks("again")).await.unwrap();
                }
            }
        }
        if is_done {
            assert!(point > 5, "a put has more steps");
            return;
        }
    }
}

#[tokio::test]
async fn a_missing_directory_is_not_created_and_is_not_an_empty_store() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("unmounted");
    let store = in_dir(&root);
    assert_eq!(kind(store.put("a/b", chunks("")).await), ErrorKind::Denied);
    assert_eq!(kind(store.get("a/b", 1).await), ErrorKind::Denied);
    assert_eq!(kind(store.list_page("", None).await), ErrorKind::Denied);
    assert!(!root.exists());
}

#[tokio::test]
async fn a_put_succeeds_while_another_node_removes_its_empty_directory() {
    let dir = tempfile::tempdir().unwrap();
    let churn = async |name: &str| {
        let (store, key) = (in_dir(dir.path()), format!("a/b/{name}"));
        for _ in 0..short_or_long(30, 3000) {
            store.put(&key, chunks("x")).await.unwrap();
            store.delete(std::slice::from_ref(&key)).await.unwrap();
        }
    };
    tokio::join!(churn("one"), churn("other"));
}

#[tokio::test]
async fn a_delete_removes_abandoned_temporary_files_and_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let store = in_dir(dir.path());
    store.put("a/b", chunks("")).await.unwrap();
    let old = SystemTime::now() - Duration::from_hours(25);
    let files = [
        (".c.1.tmp", old, false),
        (".c.lock", old, false),
        (".c.2.tmp", SystemTime::now(), true),
        (".notes", old, true),
        ("my notes.tmp", old, true),
    ];
    for (name, time, _) in files {
        let file = std::fs::File::create(dir.path().join("a").join(name)).unwrap();
        file.set_modified(time).unwrap();
    }
    assert_eq!(keys(&store, "", None).await, ["a/b"]);
    store.delete(&["a/b".to_owned()]).await.unwrap();
    for (name, _, stays) in files {
        assert_eq!(dir.path().join("a").join(name).exists(), stays, "{name}");
    }
}
