//! The I/O scheduler of a data directory. Decision 21 has the reasons and the figures.
//!
//! A commit waits for all that is in the disk's queue. So while there are commits, background I/O is
//! *paced*: it is cut into *steps* of a few milliseconds, and only the holder of the *turn* does one.
//! Commits take no turns. Without commits, background I/O runs at full speed.
//!
//! No guarantee depends on the scheduler, only latency.

mod step_size;
mod turn_queue;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_base::io::disk::{DiskFile, PageWrite};
use parking_lot::{Condvar, Mutex};

use self::step_size::StepSize;
pub(super) use self::step_size::{MIN_STEP_BYTES, StepLimits};
use self::turn_queue::TurnQueue;

/// Background I/O is paced for this long after a commit.
const PACED_TIME: Duration = Duration::from_secs(1);

/// After this time the next turn begins, even if the last has not ended. So the read of a bad block
/// holds up nothing else.
const MAX_TURN_TIME: Duration = Duration::from_millis(100);

/// The delay per file that spreads out a sync pass or a checkpoint.
const MAX_PAUSE_PER_FILE: Duration = Duration::from_millis(5);
/// The maximum total delay of one sync pass, or of one checkpoint's snapshots.
const MAX_PAUSES: Duration = Duration::from_secs(5);
/// The maximum length of a single pause, which blocks the calling thread.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The kinds of background I/O. Writeback goes first, and the others alternate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IoClass {
    /// The jobs of the WAL, without which the journal fills up.
    Writeback,
    /// The appends of a replica that nobody waits for.
    CatchUp,
    /// Reads of old records: for consumers, followers and uploads.
    Read,
    /// Checkpoints, compaction, scrubbing and moves between directories.
    Maintenance,
}

/// How much the holder of a turn may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) bytes: u64,
    /// Each file costs a request, however few its bytes.
    pub(crate) files: usize,
}

#[derive(Default)]
enum Pace {
    /// There was no commit yet.
    #[default]
    Off,
    Measured {
        limits: StepLimits,
        until: Instant,
    },
    /// For the simulation and tests, which must not depend on real time.
    Fixed(Step),
    /// The node stops, so the background work should end soon.
    Stopped,
}

#[derive(Default)]
struct State {
    pace: Pace,
    size: StepSize,
    queue: TurnQueue,
    /// The ticket that has the turn, and when the turn expires.
    holder: Option<(u64, Instant)>,
    /// The number of [`Waiter`]s.
    waiters: usize,
    /// The sum of all pauses, also with a fixed step, where they take no time.
    #[cfg(test)]
    paused: Duration,
}

impl State {
    fn step(&self) -> Option<Step> {
        match self.pace {
            Pace::Measured { limits, until } if Instant::now() < until => {
                Some(self.size.step(limits))
            }
            Pace::Fixed(step) => Some(step),
            Pace::Off | Pace::Measured { .. } | Pace::Stopped => None,
        }
    }
}

/// Decides when background I/O may use the disk, and for how long.
#[derive(Default)]
pub(crate) struct IoScheduler {
    state: Mutex<State>,
    turn_ended: Condvar,
    pause_ended: Condvar,
    paced_turns: AtomicU64,
}

/// A guard held by a caller that is blocked on a sync pass or a checkpoint. It disables the pauses
/// between background steps until it is dropped.
#[must_use]
pub(crate) struct Waiter<'a>(&'a IoScheduler);

/// The right to do one step. The holder must not ask for another turn, or wait for the WAL.
pub(crate) struct Turn<'a> {
    step: Option<Step>,
    /// `None` if nobody waits for its end.
    paced: Option<PacedTurn<'a>>,
}

struct PacedTurn<'a> {
    scheduler: &'a IoScheduler,
    ticket: u64,
    start: Instant,
}

impl IoScheduler {
    /// Notes that somebody waits for a commit, on a disk with these limits.
    pub(super) fn note_commit(&self, now: Instant, limits: StepLimits) {
        let mut state = self.state.lock();
        if !matches!(state.pace, Pace::Fixed(_) | Pace::Stopped) {
            let until = now + PACED_TIME;
            state.pace = Pace::Measured { limits, until };
        }
    }

    /// Paces with this step from now on, or not at all.
    pub(crate) fn set_fixed_step(&self, step: Option<Step>) {
        self.state.lock().pace = step.map_or(Pace::Off, Pace::Fixed);
    }

    /// Lets all further background I/O run at full speed, because the node stops.
    pub(crate) fn stop_pacing(&self) {
        self.state.lock().pace = Pace::Stopped;
        self.pause_ended.notify_all();
    }

    /// Ends all pauses, and allows none until the result is dropped.
    pub(crate) fn waiter(&self) -> Waiter<'_> {
        self.state.lock().waiters += 1;
        self.pause_ended.notify_all();
        Waiter(self)
    }

    /// Pauses for a step that covers `count` of the `total` files or logs of a job. Blocks.
    pub(crate) fn spread(&self, count: usize, total: usize) {
        let each = MAX_PAUSE_PER_FILE.min(MAX_PAUSES / total.max(1) as u32);
        self.pause(MAX_PAUSE.min(each * count as u32));
    }

    /// Leaves the disk and the cores to others for this time, if I/O is paced by real time. Blocks.
    fn pause(&self, time: Duration) {
        let mut state = self.state.lock();
        if state.waiters > 0 || state.step().is_none() {
            return;
        }
        #[cfg(test)]
        {
            state.paused += time;
        }
        if matches!(state.pace, Pace::Measured { .. }) {
            self.pause_ended.wait_for(&mut state, time);
        }
    }

    /// The sum of the pauses since the last call.
    #[cfg(test)]
    pub(crate) fn take_paused_time(&self) -> Duration {
        std::mem::take(&mut self.state.lock().paused)
    }

    /// The size of a step. `None` while I/O is not paced.
    pub(crate) fn step(&self) -> Option<Step> {
        self.state.lock().step()
    }

    /// The number of turns so far, without those that were not paced.
    pub(super) fn paced_turns(&self) -> u64 {
        self.paced_turns.load(Ordering::Relaxed)
    }

    /// Waits for the next turn of this class. Blocks, unless I/O is not paced.
    pub(crate) fn turn(&self, class: IoClass) -> Turn<'_> {
        let mut state = self.state.lock();
        let Some(step) = state.step() else {
            return Turn::out_of_order(None);
        };
        let ticket = state.queue.push(class);
        let start = loop {
            let now = Instant::now();
            let expiry = state.holder.map(|(_, at)| at).filter(|at| *at > now);
            if expiry.is_none() && state.queue.pop_if_next(ticket) {
                break now;
            }
            let latest = expiry.unwrap_or(now + MAX_TURN_TIME);
            self.turn_ended.wait_until(&mut state, latest);
        };
        state.holder = Some((ticket, start + MAX_TURN_TIME));
        self.paced_turns.fetch_add(1, Ordering::Relaxed);
        let paced = PacedTurn {
            scheduler: self,
            ticket,
            start,
        };
        Turn {
            step: state.step().or(Some(step)),
            paced: Some(paced),
        }
    }

    /// Calls `transfer` for consecutive parts of a range of bytes, each in a turn of its own. It must
    /// return only when the disk has read or written its part. Blocks.
    fn in_steps(
        &self,
        class: IoClass,
        mut range: Range<u64>,
        mut transfer: impl FnMut(Range<u64>) -> io::Result<()>,
    ) -> io::Result<()> {
        while !range.is_empty() {
            let turn = self.turn(class);
            let bytes = turn.max_bytes().min(range.end - range.start);
            transfer(range.start..range.start + bytes)?;
            turn.note_transfer(bytes);
            range.start += bytes;
        }
        Ok(())
    }

    /// Reads a range of a file into the page cache. Blocks.
    pub(crate) fn load(
        &self,
        class: IoClass,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> io::Result<()> {
        self.in_steps(class, range, |part| {
            file.load_exactly(part.start, (part.end - part.start) as usize)
        })
    }

    /// Writes to a file that nothing else writes, and leaves no dirty pages. The bytes are durable
    /// only after a sync. Blocks.
    pub(crate) fn write(
        &self,
        class: IoClass,
        file: &dyn DiskFile,
        bytes: &[u8],
        position: u64,
    ) -> io::Result<()> {
        self.in_steps(class, 0..bytes.len() as u64, |part| {
            let slice = IoSlice::new(&bytes[part.start as usize..part.end as usize]);
            file.write_all_at(&[slice], position + part.start)?;
            file.write_pages(PageWrite::StartBefore(position + part.end))?;
            file.write_pages(PageWrite::Wait)
        })
    }
}

impl Turn<'_> {
    /// For work that can't wait.
    pub(super) fn out_of_order(step: Option<Step>) -> Self {
        Self { step, paced: None }
    }

    /// `None` if I/O is not paced, so that the holder may do all its work at once.
    pub(crate) fn step(&self) -> Option<Step> {
        self.step
    }

    pub(crate) fn max_bytes(&self) -> u64 {
        self.step().map_or(u64::MAX, |step| step.bytes)
    }

    /// Notes that the disk has transferred so many bytes since the turn began, and done nothing else
    /// for it. The size of later steps follows from that.
    pub(super) fn note_transfer(&self, bytes: u64) {
        let Some(paced) = &self.paced else { return };
        let mut state = paced.scheduler.state.lock();
        if let Pace::Measured { limits, .. } = state.pace {
            state.size.record(limits, bytes, paced.start.elapsed());
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.state.lock().waiters -= 1;
    }
}

impl Drop for PacedTurn<'_> {
    fn drop(&mut self) {
        let mut state = self.scheduler.state.lock();
        state.holder.take_if(|(ticket, _)| *ticket == self.ticket);
        drop(state);
        self.scheduler.turn_ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Step = Step {
        bytes: 100,
        files: 1,
    };

    fn parts(scheduler: &IoScheduler) -> Vec<Range<u64>> {
        let mut parts = Vec::new();
        let transfer = |part| {
            parts.push(part);
            Ok(())
        };
        (scheduler.in_steps(IoClass::Read, 50..300, transfer)).expect("nothing fails");
        parts
    }

    #[test]
    fn a_transfer_is_cut_into_steps_only_while_it_is_paced() {
        let scheduler = IoScheduler::default();
        assert_eq!(parts(&scheduler).len(), 1);
        scheduler.set_fixed_step(Some(STEP));
        assert_eq!(parts(&scheduler), [50..150, 150..250, 250..300]);
    }

    #[test]
    fn pacing_ends_after_the_last_commit_and_when_the_node_stops() {
        let (scheduler, now) = (IoScheduler::default(), Instant::now());
        let limits = StepLimits::new(Duration::from_millis(1), 0);
        let long_ago = now.checked_sub(PACED_TIME).expect("the machine is older");
        scheduler.note_commit(long_ago, limits);
        assert_eq!(scheduler.step(), None);
        let far_ahead = now + Duration::from_hours(1);
        scheduler.note_commit(far_ahead, limits);
        assert_eq!(scheduler.step().map(|it| it.bytes), Some(MIN_STEP_BYTES));
        scheduler.stop_pacing();
        scheduler.note_commit(far_ahead, limits);
        assert_eq!(scheduler.step(), None);
    }

    #[test]
    fn a_pause_lasts_only_while_io_is_paced_by_real_time_and_nobody_waits() {
        const HOUR: Duration = Duration::from_hours(1);
        let scheduler = IoScheduler::default();
        scheduler.pause(HOUR);
        scheduler.set_fixed_step(Some(STEP));
        scheduler.pause(HOUR);
        scheduler.set_fixed_step(None);
        let (before, short) = (Instant::now(), Duration::from_millis(1));
        scheduler.note_commit(before + HOUR, StepLimits::new(short, 0));
        scheduler.pause(short);
        assert!(before.elapsed() >= short);
        let waiter = std::thread::scope(|threads| {
            threads.spawn(|| scheduler.pause(HOUR));
            scheduler.waiter()
        });
        scheduler.pause(HOUR);
        drop(waiter);
        std::thread::scope(|threads| {
            threads.spawn(|| scheduler.pause(HOUR));
            scheduler.stop_pacing();
        });
        scheduler.pause(HOUR);
    }

    #[test]
    fn a_turn_begins_when_the_one_before_has_ended_or_expired() {
        let scheduler = IoScheduler::default();
        scheduler.set_fixed_step(Some(STEP));
        let before = Instant::now();
        let stuck = scheduler.turn(IoClass::Read);
        let next = scheduler.turn(IoClass::Writeback);
        assert!(before.elapsed() >= MAX_TURN_TIME);
        drop(stuck);
        assert!(scheduler.state.lock().holder.is_some(), "`next` keeps it");
        drop(next);
        assert!(scheduler.state.lock().holder.is_none());
    }

    #[test]
    fn every_waiting_thread_gets_its_turns() {
        let scheduler = IoScheduler::default();
        scheduler.set_fixed_step(Some(STEP));
        std::thread::scope(|threads| {
            for class in turn_queue::CLASSES.repeat(2) {
                let scheduler = &scheduler;
                threads.spawn(move || (0..100).for_each(|_| drop(scheduler.turn(class))));
            }
        });
        assert_eq!(scheduler.paced_turns(), 800);
    }
}
