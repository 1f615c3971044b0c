//! A progress line on the terminal for commands that process many records or bytes.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// A command that ends sooner shows no progress.
const SHOW_AFTER: Duration = Duration::from_secs(2);
/// The progress line is updated once for so many records.
const RECORDS_PER_UPDATE: u64 = 256;

/// Counts records, and shows the count, the rate and the remaining time if standard error is a
/// terminal.
pub(super) struct RecordProgress {
    started: Instant,
    total: Option<u64>,
    count: u64,
    bar: Option<ProgressBar>,
    is_visible: bool,
}

impl RecordProgress {
    /// Counts up to `total`, if that is known.
    pub(super) fn new(total: Option<u64>) -> Self {
        Self {
            started: Instant::now(),
            total,
            count: 0,
            bar: None,
            is_visible: std::io::stderr().is_terminal(),
        }
    }

    /// Only counts, because the terminal is used for something else.
    pub(super) fn hidden() -> Self {
        let mut progress = Self::new(None);
        progress.is_visible = false;
        progress
    }

    /// Counts one more record.
    pub(super) fn increment(&mut self) {
        self.count += 1;
        if self.is_visible
            && self.count.is_multiple_of(RECORDS_PER_UPDATE)
            && self.started.elapsed() > SHOW_AFTER
        {
            self.bar
                .get_or_insert_with(|| new_bar(self.total, self.started))
                .set_position(self.count);
        }
    }

    /// The number of records so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }
}

impl Drop for RecordProgress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// A bar that counts up to `total` bytes. It is drawn only if standard error is a terminal.
pub(super) fn byte_progress(total: u64) -> ProgressBar {
    let style =
        ProgressStyle::with_template("{wide_bar} {binary_bytes}/{binary_total_bytes}, {eta} left")
            .expect("the template is valid, because it is a constant");
    ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr()).with_style(style)
}

fn new_bar(total: Option<u64>, started: Instant) -> ProgressBar {
    let template = match total {
        Some(_) => "{wide_bar} {human_pos}/{human_len} {per_sec}, {eta} left",
        None => "{spinner} {human_pos} records, {per_sec}, {elapsed}",
    };
    let style = ProgressStyle::with_template(template)
        .expect("the template is valid, because it is a constant");
    ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
        .with_style(style)
        .with_elapsed(started.elapsed())
}

#[cfg(test)]
mod tests {
    use chronik_client::units::format_size;
    use proptest::prelude::*;

    proptest! {
        /// The summary of a rebalance has indicatif's format, too.
        #[test]
        fn a_bar_shows_a_size_as_commands_do(bytes in 0..1_u64 << 53, shift in 0..53_u32) {
            let bytes = bytes >> shift;
            prop_assert_eq!(indicatif::BinaryBytes(bytes).to_string(), format_size(bytes));
        }
    }
}
