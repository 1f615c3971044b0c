//! Decides how the WAL uses its disk, from what it measures. No guarantee depends on these
//! decisions, only speed. Decision 25 has the reasons for the numbers.

use std::time::{Duration, Instant};

use super::WalOptions;
use super::file::MAX_FILES_SYNCED_SINGLY;
use super::scheduler::StepLimits;

/// The most rounds that are written to the journal at once.
pub(super) const MAX_ROUNDS: usize = 4;

/// The load is judged once in this time.
const WINDOW: Duration = Duration::from_millis(50);
/// So many congested windows in a row mean that bandwidth is short. Fewer may be a checkpoint.
const CONGESTED_WINDOWS: u32 = 4;
/// A round that takes so many times the disk's latency has waited for bandwidth.
const CONGESTED_LATENCIES: u32 = 4;
/// Smaller rounds measure the latency. If they are slow, it is not because of their bytes.
const LARGE_ROUND_BYTES: u64 = 64 << 10;
/// A larger round has more than one request of the largest usual size. If most bytes are in such rounds,
/// the node is flooded.
const FLOOD_ROUND_BYTES: u64 = 1280 << 10;
/// That is judged over about so many windows.
const FLOOD_WINDOWS: i64 = 16;
/// The bandwidth that is assumed until more was seen, in bytes per second: that of the smallest
/// cloud volumes.
const MIN_BANDWIDTH: f64 = 125e6;
/// A sync costs a block or more besides the appends, so it is never worth it for less than this.
const MIN_DIRECT_BYTES: u64 = 32 << 10;
/// On a disk with less latency than this, a sync is limited by its CPU time, which is about that of
/// journalling `FAST_DISK_DIRECT_BYTES`.
const FAST_DISK_LATENCY: Duration = Duration::from_micros(500);
const FAST_DISK_DIRECT_BYTES: u64 = 256 << 10;
/// The journal writes everything twice, so it is enough below this share of the highest rate.
const JOURNAL_SHARE: f64 = 0.45;
/// The highest rate may be far below the disk's limit. So the journal is tried again after a time,
/// which grows whenever that fails.
const FIRST_TRIAL: Duration = Duration::from_secs(2);
const LAST_TRIAL: Duration = Duration::from_secs(128);
/// A trial has failed if one window is congested within this time.
const TRIAL_LENGTH: Duration = Duration::from_millis(500);
/// The share by which the lowest latency and the highest rate are forgotten in each window.
const FORGETTING: f64 = 0.001;

/// How the committer uses the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pacing {
    /// Whether the disk is too slow to write everything twice.
    pub(super) is_bandwidth_short: bool,
    /// Whether appends queue up for the rounds. Then their latency is high anyway, and syncing files in
    /// steps would only cost CPU time.
    pub(super) is_flooded: bool,
    /// A file with at least so many queued bytes is synced directly.
    pub(super) direct_bytes: u64,
    /// The most rounds that are written at once.
    pub(super) rounds: usize,
    /// The size of a full group of direct syncs. The journal's writes wait behind it in the disk.
    pub(super) group_bytes: u64,
    pub(super) group_files: usize,
    /// How long a group may wait for more appends.
    pub(super) gathering: Duration,
    /// For background I/O. `None` until the disk's latency is known.
    pub(super) step_limits: Option<StepLimits>,
}

impl Pacing {
    /// For a disk that was not measured.
    pub(super) fn unmeasured(options: &WalOptions) -> Self {
        Self {
            is_bandwidth_short: false,
            is_flooded: false,
            direct_bytes: options.direct_sync_bytes as u64,
            rounds: MAX_ROUNDS,
            group_bytes: u64::MAX,
            group_files: options.open_files.clamp(1, MAX_FILES_SYNCED_SINGLY),
            gathering: Duration::ZERO,
            step_limits: None,
        }
    }
}

/// What was written in a window.
#[derive(Default)]
struct Window {
    bytes: u64,
    /// The time of the large rounds that have waited for bandwidth.
    congested: Duration,
    lowest_latency: Option<Duration>,
    was_journal_full: bool,
    has_paced_io: bool,
}

pub(super) struct DiskLoad {
    unmeasured: Pacing,
    fast_disk_rounds: usize,
    pacing: Pacing,
    window: Window,
    window_start: Instant,
    /// The time of a small round on the idle disk.
    latency: Option<Duration>,
    /// In bytes per second.
    highest_rate: f64,
    congested_windows: u32,
    paced_turns: u64,
    /// The recent bytes in the rounds of a flood, less those in other rounds.
    flood_balance: i64,
    /// While bandwidth is short: when the journal is tried again.
    next_trial: Option<Instant>,
    last_trial: Option<Instant>,
    trial_interval: Duration,
}

impl DiskLoad {
    pub(super) fn new(options: &WalOptions, now: Instant) -> Self {
        let unmeasured = Pacing::unmeasured(options);
        Self {
            unmeasured,
            fast_disk_rounds: options.round_threads.clamp(1, 2),
            pacing: unmeasured,
            window: Window::default(),
            window_start: now,
            latency: None,
            highest_rate: 0.0,
            congested_windows: 0,
            paced_turns: 0,
            flood_balance: 0,
            next_trial: None,
            last_trial: None,
            trial_interval: FIRST_TRIAL,
        }
    }

    pub(super) fn record_round(&mut self, bytes: u64, took: Duration) {
        let sign = if bytes > FLOOD_ROUND_BYTES { 1 } else { -1 };
        self.flood_balance += sign * bytes as i64;
        let window = &mut self.window;
        window.bytes += bytes;
        let latency = self.latency.map_or(took, |latency| latency.min(took));
        self.latency = Some(latency);
        // Background I/O delays rounds by a step, although it uses only the spare bandwidth.
        let limits = self.pacing.step_limits.filter(|_| window.has_paced_io);
        let step_time = limits.map_or(Duration::ZERO, StepLimits::time);
        if bytes < LARGE_ROUND_BYTES {
            window.lowest_latency = Some(window.lowest_latency.map_or(took, |it| it.min(took)));
        } else if took >= CONGESTED_LATENCIES * latency + step_time {
            window.congested += took;
        }
    }

    pub(super) fn record_direct_sync(&mut self, bytes: u64) {
        self.window.bytes += bytes;
    }

    /// Takes the scheduler's count of paced turns.
    pub(super) fn record_paced_turns(&mut self, turns: u64) {
        self.window.has_paced_io |= std::mem::replace(&mut self.paced_turns, turns) != turns;
    }

    /// Notes that rounds wait until a sync pass has freed the journal.
    pub(super) fn record_full_journal(&mut self) {
        self.window.was_journal_full = true;
    }

    pub(super) fn pacing(&mut self, now: Instant) -> Pacing {
        let length = now.saturating_duration_since(self.window_start);
        if length >= WINDOW {
            self.window_start = now;
            self.judge_window(length, now);
            self.pacing = self.derive_pacing();
        }
        self.pacing
    }

    fn judge_window(&mut self, length: Duration, now: Instant) {
        let window = std::mem::take(&mut self.window);
        let windows = (length.div_duration_f64(WINDOW) as i64).min(FLOOD_WINDOWS);
        self.flood_balance -= self.flood_balance * windows / FLOOD_WINDOWS;
        let rate = window.bytes as f64 / length.as_secs_f64();
        if self.next_trial.is_none() {
            self.highest_rate *= 1.0 - FORGETTING;
        }
        self.highest_rate = self.highest_rate.max(rate);
        if let (Some(latency), Some(lowest)) = (&mut self.latency, window.lowest_latency) {
            *latency = latency.mul_f64(1.0 + FORGETTING).min(lowest);
        }
        let Some(next_trial) = self.next_trial else {
            let is_congested = window.congested >= length / 2 || window.was_journal_full;
            self.congested_windows = if is_congested {
                self.congested_windows + 1
            } else {
                0
            };
            let is_trial = self.last_trial.is_some_and(|at| now < at + TRIAL_LENGTH);
            if is_congested && is_trial {
                self.begin_shortage(now, (4 * self.trial_interval).min(LAST_TRIAL));
            } else if self.congested_windows >= CONGESTED_WINDOWS {
                self.begin_shortage(now, FIRST_TRIAL);
            }
            return;
        };
        // One quiet window may be a pause of the producers, or a single slow sync.
        self.congested_windows = if rate < JOURNAL_SHARE * self.highest_rate {
            self.congested_windows - 1
        } else {
            CONGESTED_WINDOWS
        };
        if self.congested_windows == 0 || now >= next_trial {
            self.last_trial = (now >= next_trial).then_some(now);
            self.next_trial = None;
            self.congested_windows = 0;
        }
    }

    fn begin_shortage(&mut self, now: Instant, trial_interval: Duration) {
        self.congested_windows = CONGESTED_WINDOWS;
        self.trial_interval = trial_interval;
        self.next_trial = Some(now + trial_interval);
    }

    fn derive_pacing(&self) -> Pacing {
        let Some(latency) = self.latency else {
            return self.unmeasured;
        };
        let bytes_in =
            |time: Duration| (self.highest_rate.max(MIN_BANDWIDTH) * time.as_secs_f64()) as u64;
        let is_fast = latency < FAST_DISK_LATENCY;
        let mut pacing = Pacing {
            // On a fast disk a round is slow only because of its bytes, which overlapping doesn't
            // make fewer. But with spare cores, the next one can be prepared meanwhile.
            rounds: if is_fast {
                self.fast_disk_rounds
            } else {
                MAX_ROUNDS
            },
            group_bytes: bytes_in((12 * latency).max(Duration::from_millis(10))),
            gathering: (3 * latency).min(Duration::from_millis(20)),
            step_limits: Some(StepLimits::new(
                latency,
                (MIN_BANDWIDTH * 2.0 * latency.as_secs_f64()) as u64,
            )),
            // Not for the few rounds after a stall.
            is_flooded: self.flood_balance > FLOOD_WINDOWS * FLOOD_ROUND_BYTES as i64 / 2,
            ..self.unmeasured
        };
        if self.next_trial.is_some() {
            pacing.is_bandwidth_short = true;
            // With so many bytes each, eight syncs of four round trips carry as much as the journal.
            let even = bytes_in(latency / 4).max(if is_fast {
                FAST_DISK_DIRECT_BYTES
            } else {
                MIN_DIRECT_BYTES
            });
            pacing.direct_bytes = pacing.direct_bytes.min(even);
            // Larger rounds show better which files are busy.
            pacing.rounds = 1;
            // A step waits behind a group, and would get too small a share.
            pacing.step_limits = Some(StepLimits::new(latency, pacing.group_bytes));
        }
        pacing
    }
}
