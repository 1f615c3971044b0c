//! Lets the connections of a thread take turns, so that neither many nor busy ones hold up the other
//! clients, or the replication that may share the thread.
//!
//! The runtime runs its ready tasks in order, so a task would wait for the turns of thousands. Here
//! connections get a *slice* of time together. When that is used up they wait in a line, until the
//! runtime has run its other tasks and looked for I/O. There are three lines, and each goes first in some
//! slices. So a flood of handshakes or of long turns delays mostly its own kind.
//!
//! The next slice is asked for halfway through. So on a thread that keeps up, it begins before any
//! connection has to wait, and the appends of all ready connections still share a commit round.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::request_handler::TURN;

/// No turn begins once the connections have worked so long.
const SLICE: Duration = TURN.saturating_mul(2);
/// A turn of this length is long.
const LONG_TURN: Duration = Duration::from_micros(500);
/// A long turn adds 2 to the load of a connection, and a short one takes 1 away. From this load on it is
/// slow. One long turn is not enough, because the thread may have lost its core meanwhile.
const SLOW_LOAD: u8 = 4;
const MAX_LOAD: u8 = 8;

/// The line that goes first in each slice. After it they go in their order.
const FIRST_LINES: [Line; 4] = [Line::Quick, Line::Slow, Line::Quick, Line::Handshake];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    /// Connections whose recent turns were short.
    Quick,
    Slow,
    Handshake,
}

/// What a connection does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Handshake,
    Requests,
}

/// A line, and a number that grows with each arrival.
type Place = (Line, u64);

/// The scheduler of one thread. It is no thread-local, because another thread runs the runtime while
/// the disk stalls.
#[derive(Debug, Default)]
pub(crate) struct Scheduler(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The used part of the slice.
    spent: Duration,
    /// Whether a task is on its way to begin the next slice.
    is_renewing: bool,
    /// An index of `FIRST_LINES`.
    slice: usize,
    waiting: BTreeMap<Place, Waker>,
    arrivals: u64,
    /// The connection that has left its line and was woken, until its turn is over.
    called: Option<Place>,
}

impl State {
    /// Whether a connection that is in no line may run.
    fn has_room(&self, line: Line) -> bool {
        let first = self.waiting.first_key_value().map(|(place, _)| place.0);
        let first = first.into_iter().chain(self.called.map(|place| place.0));
        self.spent < SLICE && first.min().is_none_or(|first| line < first)
    }

    /// Takes the next connection from the lines, if it may run now.
    fn call_next(&mut self) -> Option<Waker> {
        if self.waiting.is_empty() || self.called.is_some() || self.spent >= SLICE {
            return None;
        }
        let line = FIRST_LINES[self.slice];
        let next = self.waiting.range((line, 0)..(line, u64::MAX)).next();
        let place = *next.or(self.waiting.first_key_value())?.0;
        self.called = Some(place);
        self.waiting.remove(&place)
    }
}

impl Scheduler {
    /// Runs the work of a connection. Each poll of it is a turn, which should not be much longer than
    /// [`TURN`].
    pub(crate) fn run<F: Future + Unpin>(
        self: &Arc<Self>,
        phase: Phase,
        work: F,
    ) -> Scheduled<'_, F> {
        Scheduled {
            scheduler: self,
            work,
            phase,
            load: 0,
            place: None,
        }
    }

    /// Counts a turn, and takes the connection from its place, if it has one.
    fn end_turn(self: &Arc<Self>, place: Option<Place>, time: Duration) {
        let mut state = self.0.lock();
        if let Some(place) = place {
            state.waiting.remove(&place);
            state.called.take_if(|called| *called == place);
        }
        state.spent += time;
        let renews = state.spent >= SLICE / 2 && !std::mem::replace(&mut state.is_renewing, true);
        let next = state.call_next();
        drop(state);
        if renews {
            tokio::spawn(Arc::clone(self).renew());
        }
        if let Some(next) = next {
            next.wake();
        }
    }

    async fn renew(self: Arc<Self>) {
        // This lasts until the runtime has looked for I/O, and has run the tasks that it found.
        tokio::task::yield_now().await;
        let mut state = self.0.lock();
        (state.spent, state.is_renewing) = (Duration::ZERO, false);
        state.slice = (state.slice + 1) % FIRST_LINES.len();
        let next = state.call_next();
        drop(state);
        if let Some(next) = next {
            next.wake();
        }
    }
}

/// See [`Scheduler::run`].
pub(crate) struct Scheduled<'a, F> {
    scheduler: &'a Arc<Scheduler>,
    work: F,
    phase: Phase,
    load: u8,
    place: Option<Place>,
}

impl<F> Scheduled<'_, F> {
    /// Whether the connection may run now. If not, it is woken when it may.
    fn begin_turn(&mut self, waker: &Waker) -> bool {
        let mut state = self.scheduler.0.lock();
        let place = if let Some(place) = self.place {
            if state.called == Some(place) {
                return true;
            }
            place
        } else {
            let line = match self.phase {
                Phase::Handshake => Line::Handshake,
                Phase::Requests if self.load < SLOW_LOAD => Line::Quick,
                Phase::Requests => Line::Slow,
            };
            if state.has_room(line) {
                return true;
            }
            state.arrivals += 1;
            *self.place.insert((line, state.arrivals))
        };
        state.waiting.insert(place, waker.clone());
        false
    }
}

impl<F: Future + Unpin> Future for Scheduled<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if !self.begin_turn(cx.waker()) {
            return Poll::Pending;
        }
        let start = Instant::now();
        let outcome = Pin::new(&mut self.work).poll(cx);
        let time = start.elapsed();
        self.load = if time >= LONG_TURN {
            (self.load + 2).min(MAX_LOAD)
        } else {
            self.load.saturating_sub(1)
        };
        let place = self.place.take();
        self.scheduler.end_turn(place, time);
        outcome
    }
}

impl<F> Drop for Scheduled<'_, F> {
    fn drop(&mut self) {
        if self.place.is_some() {
            self.scheduler.end_turn(self.place, Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::task::JoinHandle;

    use super::*;

    /// The names of the tasks, in the order of their turns.
    type Order = Arc<Mutex<String>>;

    /// Spawns a connection that always has work, for so many turns of this length.
    fn spawn(
        (scheduler, order): &(Arc<Scheduler>, Order),
        (name, phase): (char, Phase),
        mut turns: usize,
        length: Duration,
    ) -> JoinHandle<()> {
        let (scheduler, order) = (Arc::clone(scheduler), Arc::clone(order));
        let work = std::future::poll_fn(move |cx| {
            order.lock().push(name);
            // The first poll moves the clock.
            let _: Option<()> = tokio::time::advance(length).now_or_never();
            turns -= 1;
            if turns == 0 {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        tokio::spawn(async move { scheduler.run(phase, work).await })
    }

    async fn finish(tasks: Vec<JoinHandle<()>>, order: &Order) -> String {
        let all = futures::future::try_join_all(tasks);
        let ended = tokio::time::timeout(Duration::from_hours(1), all).await;
        ended.expect("none is forgotten").expect("none panics");
        order.lock().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn another_task_of_the_thread_waits_for_one_slice_however_many_connections_are_ready() {
        let thread = Default::default();
        let client = |_| spawn(&thread, ('c', Phase::Requests), 1, TURN / 10);
        let mut tasks: Vec<_> = (0..50).map(client).collect();
        let order = Arc::clone(&thread.1);
        tasks.push(tokio::spawn(async move { order.lock().push('L') }));
        let order = finish(tasks, &thread.1).await;
        assert_eq!((order.find('L'), order.len()), (Some(20), 51));
    }

    #[tokio::test(start_paused = true)]
    async fn quick_and_slow_connections_pass_handshakes() {
        let thread = Default::default();
        let handshake = |_| spawn(&thread, ('h', Phase::Handshake), 1, TURN);
        let mut tasks: Vec<_> = (0..200).map(handshake).collect();
        tasks.push(spawn(&thread, ('q', Phase::Requests), 3, TURN / 100));
        tasks.push(spawn(&thread, ('s', Phase::Requests), 10, TURN));
        let order = finish(tasks, &thread.1).await;
        assert!(order.rfind('q') < Some(20), "{order}");
        assert!(order.rfind('s') < Some(60), "{order}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_with_long_turns_becomes_slow_and_no_line_starves() {
        let thread = Default::default();
        let busy = |_| spawn(&thread, ('b', Phase::Requests), 100, 2 * SLICE);
        let mut tasks: Vec<_> = (0..10).map(busy).collect();
        tasks.extend((0..10).map(|_| spawn(&thread, ('q', Phase::Requests), 500, TURN / 10)));
        let order = finish(tasks, &thread.1).await;
        let settled = &order[200..2000];
        assert!(!settled.contains("bbbb"), "{settled}");
        // Three slices have room for 60 of these turns.
        assert!(!settled.contains(&"q".repeat(61)), "{settled}");
    }

    #[tokio::test(start_paused = true)]
    async fn connections_that_end_while_they_wait_or_are_called_do_not_stop_the_line() {
        let thread: (Arc<Scheduler>, Order) = Default::default();
        let scheduler = &thread.0;
        scheduler.0.lock().spent = SLICE;
        let mut leaving = [(); 2].map(|()| scheduler.run(Phase::Requests, std::future::ready(())));
        assert!(leaving.iter_mut().all(|it| it.now_or_never().is_none()));
        let last = spawn(&thread, ('c', Phase::Requests), 1, TURN);
        Arc::clone(scheduler).renew().await;
        let [called, waiting] = leaving;
        drop((waiting, called));
        assert_eq!(finish(vec![last], &thread.1).await, "c");
    }
}
