//! What the commands that move replicas share: progress, interruption and a warning.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use chronik_base::io::printable::escape;
use chronik_base::io::signals::StopSignals;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::output::join_ids;
use super::{Failure, exit};

/// Moves that end sooner show no progress.
const SHOW_AFTER: Duration = Duration::from_secs(2);
/// The interval between two progress lines if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Shows how many partitions have moved: as a bar on a terminal, otherwise as a line now and then.
pub(super) struct MoveProgress {
    bar: ProgressBar,
    on_terminal: bool,
    next_update: Instant,
}

impl MoveProgress {
    pub(super) fn new() -> Self {
        let style = ProgressStyle::with_template("{wide_bar} {pos}/{len} partitions{msg}")
            .expect("the template is valid, because it is a constant");
        Self {
            bar: ProgressBar::hidden().with_style(style),
            on_terminal: std::io::stderr().is_terminal(),
            next_update: Instant::now() + SHOW_AFTER,
        }
    }

    /// Shows that `done` of `total` partitions have moved. `detail` is appended as it is.
    pub(super) fn show(&mut self, done: u64, total: u64, detail: String) {
        if Instant::now() < self.next_update {
            return;
        }
        if !self.on_terminal {
            exit::note(&format!("{done}/{total} partitions{detail}"));
            self.next_update = Instant::now() + LINE_INTERVAL;
            return;
        }
        if self.bar.is_hidden() {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        self.bar.set_length(total);
        self.bar.set_position(done);
        self.bar.set_message(escape(&detail).into_owned());
    }
}

impl Drop for MoveProgress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// Waits for moves that the cluster makes on its own. A stop signal ends only the waiting: the
/// command then fails with `still_running`, which says what continues and how to cancel it.
pub(super) async fn wait_unless_interrupted<T>(
    still_running: &str,
    moves: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut stop = StopSignals::listen()?;
    tokio::select! {
        outcome = moves => outcome,
        _ = stop.next() => Err(Failure::Failed(still_running.to_owned())),
    }
}

/// Warns if replicas are to move to fenced nodes, because they can't be copied until the nodes are
/// back.
pub(super) fn warn_of_fenced_targets(
    targets: impl IntoIterator<Item = i32>,
    fenced: &BTreeSet<i32>,
) {
    let targets: BTreeSet<i32> = targets
        .into_iter()
        .filter(|node| fenced.contains(node))
        .collect();
    if !targets.is_empty() {
        exit::note(&format!(
            "not alive: node {}; replicas that it does not have yet are copied when it is back",
            join_ids(&Vec::from_iter(targets))
        ));
    }
}
