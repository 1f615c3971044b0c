use proptest::prelude::*;

use super::*;
use crate::log_config::MAX_CLEANER_THREADS;
use crate::{Machine, load_on};

struct SizedMachine(usize, Option<u64>);

impl Machine for SizedMachine {
    fn cores(&self) -> usize {
        self.0
    }

    fn memory_bytes(&self) -> Option<u64> {
        self.1
    }
}

fn sizes_on(machine: &SizedMachine, settings: &[(&str, &str)]) -> PoolSizes {
    let settings = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let config = load_on(machine, None, [], settings).expect("valid");
    assert_eq!(config.without_effect, [""; 0]);
    config.pool_sizes()
}

fn sizes(cores: usize, memory_bytes: u64) -> PoolSizes {
    static UNSET: std::sync::LazyLock<PoolSettings> =
        std::sync::LazyLock::new(|| PoolSettings::new(&ConfigLayers::default(), None));
    let resources = Resources {
        cores,
        memory_bytes,
    };
    PoolSizes::new(resources, &UNSET)
}

fn threads(sizes: &PoolSizes) -> [usize; 10] {
    sizes.threads().map(|(_, count)| count)
}

fn mebibytes(sizes: &PoolSizes) -> [usize; 7] {
    sizes.bytes().map(|(_, bytes)| bytes >> 20)
}

/// Each order of magnitude is equally likely.
fn any_memory() -> impl Strategy<Value = u64> {
    prop_oneof![
        20 => (20..44_u32).prop_flat_map(|bits| (1_u64 << bits)..(2_u64 << bits)),
        1 => any::<u64>(),
    ]
}

fn any_cores() -> impl Strategy<Value = usize> {
    prop_oneof![20 => 1..=40_usize, 5 => 1..=1024_usize, 1 => any::<usize>()]
}

/// The manual shows these.
#[test]
fn the_sizes_on_a_small_an_ordinary_and_a_large_machine() {
    let small = sizes(96, 256 * MIB);
    assert_eq!(threads(&small), [2, 2, 2, 1, 1, 8, 2, 1, 2, 8]);
    assert_eq!(mebibytes(&small), [16, 16, 16, 8, 4, 4, 32]);
    let ordinary = sizes(8, 16 * GIB);
    assert_eq!(threads(&ordinary), [8, 8, 4, 3, 4, 8, 8, 4, 8, 8]);
    assert_eq!(mebibytes(&ordinary), [128, 100, 128, 64, 32, 32, 128]);
    let large = sizes(96, 384 * GIB);
    assert_eq!(threads(&large), [16, 16, 4, 7, 8, 32, 16, 8, 8, 32]);
    assert_eq!(mebibytes(&large), [512, 100, 512, 256, 32, 128, 128]);
    assert_eq!(large.threads(), sizes(32, 64 * GIB).threads());
    assert_eq!(large.live_lanes, 7);
    assert_eq!(large.bytes(), sizes(32, 64 * GIB).bytes());
}

proptest! {
    #[test]
    fn more_cores_or_memory_never_make_a_pool_smaller(
        cores in [any_cores(), any_cores()],
        memory in [any_memory(), any_memory()],
    ) {
        let less = sizes(cores[0].min(cores[1]), memory[0].min(memory[1]));
        let all = |it: &PoolSizes| it.threads().into_iter().chain(it.bytes());
        for more in [sizes(cores[0], memory[0]), sizes(cores[1], memory[1])] {
            for (less, more) in all(&less).zip(all(&more)) {
                prop_assert!(less <= more, "{less:?} {more:?}");
            }
        }
    }

    #[test]
    fn every_pool_is_usable_and_bounded(cores in any_cores(), memory in any_memory()) {
        let sizes = sizes(cores, memory);
        prop_assert!(threads(&sizes).iter().all(|count| *count >= 1));
        prop_assert!(threads(&sizes).iter().sum::<usize>() <= 147);
        prop_assert!(sizes.network_threads.max(sizes.runtime_threads) <= cores.max(1));
        prop_assert!(mebibytes(&sizes).iter().all(|size| (1..=512).contains(size)));
        // The least that `chronik.response.memory.bytes` accepts.
        prop_assert!(sizes.response_bytes >= 8 << 20);
    }

    #[test]
    fn from_256_mib_the_pools_take_at_most_half_of_the_memory(
        cores in any_cores(),
        above in prop_oneof![Just(0), any_memory()],
    ) {
        let memory = above.saturating_add(256 * MIB);
        let sizes = sizes(cores, memory);
        prop_assert!(sizes.total_bytes() <= memory / 2, "{sizes:?}");
        prop_assert!(sizes.warnings.is_empty());
    }

    #[test]
    fn ordinary_machines_have_the_standard_sizes(cores in 1..=8_usize, memory in 2 * GIB..1 << 40) {
        let sizes = sizes(cores, memory);
        prop_assert_eq!(mebibytes(&sizes), [128, 100, 128, 64, 32, 32, 128]);
        prop_assert_eq!([sizes.network_threads, sizes.runtime_threads], [cores; 2]);
        prop_assert_eq!([sizes.disk_read_threads, sizes.recovery_threads], [8; 2]);
    }
}

#[test]
fn settings_override_the_machine_but_kafkas_defaults_do_not() {
    let machine = SizedMachine(12, Some(64 * GIB));
    let unset = sizes_on(&machine, &[("queued.max.request.bytes", "-1")]);
    assert_eq!(unset, sizes(12, 64 * GIB));
    assert_eq!(unset.network_threads, 12);
    let settings = [
        ("num.network.threads", "3"),
        ("num.io.threads", "8"),
        ("num.recovery.threads.per.data.dir", "2"),
        ("num.replica.fetchers", "2"),
        ("queued.max.request.bytes", "5000000"),
        ("socket.request.max.bytes", "6000000"),
        ("chronik.response.memory.bytes", "9000000"),
        ("log.cleaner.dedupe.buffer.size", "1000000000"),
    ];
    let expected = PoolSizes {
        network_threads: 3,
        disk_read_threads: 8,
        recovery_threads: 2,
        live_lanes: 2,
        request_bytes: 5_000_000,
        large_request_bytes: 6_000_000,
        response_bytes: 9_000_000,
        compaction_bytes: 1_000_000_000,
        ..unset
    };
    assert_eq!(sizes_on(&machine, &settings), expected);
}

#[test]
fn absurd_values_are_capped_with_a_warning() {
    let settings = [
        ("num.network.threads", "2147483647"),
        ("num.io.threads", "1000"),
        ("num.recovery.threads.per.data.dir", "65"),
        ("queued.max.request.bytes", "1"),
    ];
    let sizes = sizes_on(&SizedMachine(96, Some(384 * GIB)), &settings);
    assert_eq!(threads(&sizes), [64, 16, 4, 7, 8, 128, 16, 8, 8, 64]);
    assert_eq!(sizes.request_bytes, 1 << 20);
    assert_eq!(sizes.warnings.len(), 4);
    assert_eq!(
        sizes.warnings[1],
        "num.io.threads=1000 counts as 128, because the range is 1 to 128"
    );
    let limited_work = sizes.disk_read_threads
        + sizes.compute_threads
        + sizes.password_threads
        + sizes.coordinator_load_threads
        + MAX_CLEANER_THREADS;
    assert!(limited_work <= MAX_BLOCKING_THREADS / 2);
}

#[test]
fn too_little_memory_is_reported() {
    assert!(sizes(2, 128 * MIB).warnings.is_empty());
    let tight = sizes(2, 64 * MIB);
    assert_eq!(tight.resources.check(), Ok(()));
    assert!(tight.warnings[0].contains("only 64 MiB"), "{tight:?}");
    let refusal = sizes(2, 31 * MIB).resources.check().unwrap_err();
    assert!(refusal.contains("only 31 MiB"), "{refusal}");

    let settings = [
        ("chronik.response.memory.bytes", "134217728"),
        ("log.cleaner.dedupe.buffer.size", "134217728"),
    ];
    let greedy = sizes_on(&SizedMachine(2, Some(256 * MIB)), &settings);
    assert_eq!(mebibytes(&greedy), [16, 16, 128, 8, 4, 4, 64]);
    assert!(greedy.warnings[0].contains("270 MiB of the 256 MiB"));
}

#[test]
fn settings_replace_the_cores_and_lower_the_memory_of_the_machine() {
    let settings = [
        ("chronik.cores", "12"),
        ("chronik.memory.bytes", "1073741824"),
    ];
    for (limit, used) in [(Some(4 * GIB), GIB), (Some(GIB / 2), GIB / 2), (None, GIB)] {
        assert_eq!(
            sizes_on(&SizedMachine(2, limit), &settings),
            sizes(12, used)
        );
    }
    let unknown = sizes_on(&SizedMachine(64, None), &[]);
    assert_eq!(unknown.bytes(), sizes(8, 8 * GIB).bytes());
}
