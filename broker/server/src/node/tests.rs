//! Tests of the start of a whole node.

use std::path::Path;

use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::OpenMode;
use chronik_base::io::disk::sim::{Operation, SimDisk};
use chronik_base::io::net::real::RealNetwork;
use chronik_config::load;
use chronik_core::raft::RaftRunMode;
use chronik_core::wal::{Durability, WalRunMode};

use super::*;
use crate::datadir::verify_node_files;

const EIO: i32 = 5;
const DATA_DIR: &str = "/data";

/// Starts a standalone node.
async fn start(disk: &SimDisk) -> Result<Planes, NodeError> {
    let disk = Arc::new(disk.clone());
    let settings = [
        ("data_dir", DATA_DIR),
        ("grpc_addr", "127.0.0.1:0"),
        ("wal_receiver_addr", "127.0.0.1:0"),
    ];
    let config = load(
        None,
        [],
        settings.map(|(name, value)| (name.to_owned(), value.to_owned())),
    )
    .expect("these settings are valid");
    let rng = Rng::seeded(1);
    let dir = DataDir::open(
        disk.clone(),
        Path::new(DATA_DIR),
        config.node_id,
        None,
        || rng.uuid(),
    )
    .expect("no faults");
    Planes::start(PlanesOptions {
        endpoints: Default::default(),
        remote: None,
        mirror: None,
        io: Io {
            disk,
            clock: Arc::new(SystemClock::start()),
            network: Arc::new(RealNetwork),
            rng: rng.clone(),
            raft_run_mode: RaftRunMode::Task,
            transaction_runtimes: vec![tokio::runtime::Handle::current()],
            link_runtimes: vec![tokio::runtime::Handle::current()],
            wal_run_mode: WalRunMode::Task(Arc::new(|| Duration::ZERO)),
        },
        wal: WalOptions {
            journal_file_bytes: 32 << 10,
            journal_files: 3,
            queue_bytes: 256 << 10,
            direct_sync_bytes: 8 << 10,
            writeback_bytes: 4 << 10,
            deferred_bytes: 64 << 10,
            reserve_bytes: 0,
            open_files: 32,
            durability: Durability::Fsync,
            inline_commit_time: std::time::Duration::ZERO,
            round_threads: 1,
            was_clean_shutdown: false,
        },
        raft: RaftLimits {
            reserve_bytes: 0,
            ..RaftLimits::default()
        },
        dirs: DataDirs {
            metadata: dir,
            further: Vec::new(),
            assignments: Default::default(),
        },
        settings: Arc::new(Settings::new(config)),
        advertised_addr: "localhost:9092".parse().expect("an address"),
    })
    .await
}

#[tokio::test]
async fn a_start_that_fails_names_the_disk_error_whenever_it_happens() {
    let mut failed_starts = 0;
    for nth in 1.. {
        let disk = SimDisk::new();
        disk.fail(Operation::Sync, "__meta", nth, EIO);
        match start(&disk).await {
            Err(error) => assert!(
                error.to_string().contains("/data/wal/__meta"),
                "sync {nth}: {error}"
            ),
            Ok(planes) => {
                planes.raft.shutdown();
                break;
            }
        }
        failed_starts = nth;
    }
    assert!(
        failed_starts >= 3,
        "the metadata is formed, a leader is elected, and the node registers"
    );
}

#[tokio::test]
async fn the_check_of_a_stopped_node_names_each_damaged_file_and_changes_nothing() {
    let disk = SimDisk::new();
    let planes = start(&disk).await.expect("no faults");
    drop(planes.stop().await.expect("no faults"));
    let data_dir = Path::new(DATA_DIR);
    assert_eq!(verify_node_files(&disk, data_dir), []);
    let names = [
        "node.json",
        "clean-shutdown",
        "wal/__meta/00000000000000000001.snapshot",
        "metadata-end",
    ];
    for name in names {
        let file = disk.open(&data_dir.join(name), OpenMode::Write);
        file.and_then(|file| file.set_len(1)).expect("no faults");
    }
    let changes = disk.fault_points();
    let findings = verify_node_files(&disk, data_dir);
    assert_eq!(
        (findings.len(), disk.fault_points()),
        (names.len(), changes)
    );
    for (finding, name) in findings.iter().zip(names) {
        assert!(finding.what.contains(name), "{finding:?}");
    }
}
