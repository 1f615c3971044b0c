//! Tests the choice between the journal and direct syncs, against a model of a disk.

use std::time::{Duration, Instant};

use proptest::prelude::*;

use super::options;
use crate::wal::WalOptions;
use crate::wal::disk_load::DiskLoad;

/// A disk with a latency and a bandwidth, and producers that send at a fixed rate until the queue is
/// full.
struct Model {
    load: DiskLoad,
    now: Instant,
    latency: Duration,
    bandwidth: f64,
    queued: f64,
}

const QUEUE_BYTES: f64 = 16e6;

impl Model {
    fn new(latency_us: u64, mb_per_second: f64) -> Self {
        let options = WalOptions {
            direct_sync_bytes: 1 << 20,
            ..options()
        };
        let (now, latency) = (Instant::now(), Duration::from_micros(latency_us));
        let mut load = DiskLoad::new(&options, now);
        load.record_round(4096, latency);
        Self {
            load,
            now,
            latency,
            bandwidth: mb_per_second * 1e6,
            queued: 0.0,
        }
    }

    /// Offers a share of the disk's bandwidth. Returns the share of the time in which bandwidth was
    /// found short.
    fn run(&mut self, share: f64, seconds: f64) -> f64 {
        let (mut all, mut short) = (0.0, 0.0);
        while all < seconds {
            let is_short = self.load.pacing(self.now).is_bandwidth_short;
            let bytes = self.queued.min(self.bandwidth * 0.02);
            let (round_trips, copies) = if is_short { (4, 1.0) } else { (1, 2.0) };
            // A disk's limit allows bursts, so a request takes the longer of the two times.
            let transfer = Duration::from_secs_f64(copies * bytes / self.bandwidth);
            let took = transfer.max(round_trips * self.latency);
            if is_short {
                self.load.record_direct_sync(bytes as u64);
                short += took.as_secs_f64();
            } else {
                self.load.record_round(bytes as u64, took);
            }
            let arrived = share * self.bandwidth * took.as_secs_f64();
            self.queued = (self.queued - bytes + arrived).min(QUEUE_BYTES);
            self.now += took;
            all += took.as_secs_f64();
        }
        short / all
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_journal_is_bypassed_while_the_disk_cannot_write_everything_twice(
        latency_us in 300..4000_u64,
        mb_per_second in 50.0..500.0,
        light in 0.0..0.35,
        heavy in 0.6..2.0,
    ) {
        let mut disk = Model::new(latency_us, mb_per_second);
        prop_assert!(disk.run(light, 10.0) < f64::EPSILON);
        prop_assert!(disk.run(heavy, 60.0) > 0.95);
        disk.run(light, 2.0);
        prop_assert!(disk.run(light, 10.0) < f64::EPSILON);
    }
}

#[test]
fn one_stall_of_the_disk_changes_nothing() {
    let mut disk = Model::new(1000, 125.0);
    disk.run(0.1, 1.0);
    disk.load.record_round(1 << 20, Duration::from_secs(5));
    disk.now += Duration::from_secs(5);
    assert!(disk.run(0.1, 1.0) < f64::EPSILON);
}

#[test]
fn slow_small_rounds_are_no_shortage_of_bandwidth() {
    let mut disk = Model::new(1000, 125.0);
    for _ in 0..100 {
        disk.load.record_round(8192, Duration::from_millis(30));
        disk.now += Duration::from_millis(30);
        assert!(!disk.load.pacing(disk.now).is_bandwidth_short);
    }
}

#[test]
fn the_journal_is_tried_again_after_the_disk_has_become_faster() {
    let mut disk = Model::new(1000, 125.0);
    assert!(disk.run(0.8, 2.0) > 0.5);
    disk.bandwidth *= 4.0;
    disk.run(0.2, 10.0);
    assert!(disk.run(0.2, 10.0) < f64::EPSILON);
}

#[test]
fn rounds_overlap_only_on_a_slow_disk() {
    let rounds = |latency_us| {
        let mut disk = Model::new(latency_us, 125.0);
        disk.run(0.1, 1.0);
        disk.load.pacing(disk.now).rounds
    };
    assert_eq!((rounds(200), rounds(1000)), (1, 4));
}

#[test]
fn rounds_that_wait_for_paced_background_io_are_no_shortage_of_bandwidth() {
    let becomes_short = |has_paced_io: bool| {
        let mut disk = Model::new(1000, 125.0);
        disk.run(0.1, 1.0);
        (1..200).any(|round| {
            disk.load
                .record_paced_turns(round * u64::from(has_paced_io));
            disk.load.record_round(150_000, Duration::from_millis(5));
            disk.now += Duration::from_millis(5);
            disk.load.pacing(disk.now).is_bandwidth_short
        })
    };
    assert_eq!((becomes_short(true), becomes_short(false)), (false, true));
}

#[test]
fn only_lasting_large_rounds_are_a_flood() {
    let mut disk = Model::new(100, 2000.0);
    let mut run = |rounds, bytes, ms| {
        (0..rounds).fold(false, |_, _| {
            disk.load.record_round(bytes, Duration::from_micros(300));
            disk.now += Duration::from_millis(ms);
            disk.load.pacing(disk.now).is_flooded
        })
    };
    assert!(!run(200, 1 << 20, 10));
    assert!(!run(1, 9 << 20, 300), "a stall");
    assert!(run(200, 2 << 20, 10));
    assert!(!run(1, 4096, 1000), "it has ended");
}
