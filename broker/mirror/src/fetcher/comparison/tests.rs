use std::cell::Cell;
use std::future::ready;

use futures::FutureExt;
use proptest::prelude::*;

use super::*;
use crate::fetcher::batches::tests::header;

/// Two logs. The source answers as Apache Kafka does.
#[derive(Default)]
struct Model {
    ours: Vec<BatchHeader>,
    /// Including those that compaction has removed, which have the count −1.
    theirs: Vec<BatchHeader>,
    source_epoch: i32,
    source_start: i64,
    source_local_start: i64,
    high_watermark: Option<i64>,
    /// Whether the source's history lacks the epochs of removed batches.
    is_rebuilt: bool,
    takeover: Option<i32>,
    lacks_ids: bool,
    is_starved: bool,
    requests: Cell<usize>,
}

/// Batches of ten records: their number, their epoch, and a mark for their content.
fn log(runs: &[(usize, i32, u32)]) -> Vec<BatchHeader> {
    let batches = runs.iter().flat_map(|run| std::iter::repeat_n(run, run.0));
    let batch = |(base, run): (i64, &(usize, i32, u32))| header(base, base + 10, run.1, run.2);
    (0..).step_by(10).zip(batches).map(batch).collect()
}

fn model(ours: &[(usize, i32, u32)], theirs: &[(usize, i32, u32)], source_epoch: i32) -> Model {
    Model {
        ours: log(ours),
        theirs: log(theirs),
        source_epoch,
        ..Model::default()
    }
}

fn end_of(batches: &[BatchHeader]) -> Offset {
    batches.last().map_or(Offset::FIRST, BatchHeader::end)
}

fn history<'a>(batches: impl IntoIterator<Item = &'a BatchHeader>) -> LeaderEpochCache {
    let mut epochs = LeaderEpochCache::default();
    for batch in batches {
        epochs.assign(batch.stored_epoch(), batch.base());
    }
    epochs
}

impl Model {
    fn result(&self) -> Result<ComparisonResult, RetryReason> {
        let comparison = Comparison {
            start: Offset::FIRST,
            end: end_of(&self.ours),
            epochs: history(&self.ours),
            takeover: self.takeover.map(LeaderEpoch::new),
            source_epoch: Some(LeaderEpoch::new(self.source_epoch)),
            has_source_id: !self.lacks_ids,
            is_starved: self.is_starved,
        };
        let result = comparison.run(self).now_or_never();
        result.expect("the model answers at once")
    }

    fn answer<T>(&self, answer: T) -> impl Future<Output = Result<T, RetryReason>> {
        self.requests.set(self.requests.get() + 1);
        ready(Ok(answer))
    }

    fn compact(&mut self, batches: std::ops::Range<usize>) {
        for batch in &mut self.theirs[batches] {
            batch.count = -1;
        }
    }
}

impl Logs for Model {
    async fn local_batch(&self, offset: Offset) -> Result<Option<BatchHeader>, RetryReason> {
        ready(Ok(self.ours.iter().copied().find(|it| it.end() > offset))).await
    }

    async fn source_batch(&self, offset: Offset) -> Result<SourceRead, RetryReason> {
        let end = end_of(&self.theirs);
        let high_watermark = self.high_watermark.map_or(end, Offset::new);
        let is_next = |it: &&BatchHeader| it.count >= 0 && it.end() > offset;
        let next = self.theirs.iter().find(is_next);
        let read = match next.filter(|it| it.end() <= high_watermark) {
            _ if offset.get() < self.source_start || offset > end => SourceRead::OutOfRange,
            Some(batch) => SourceRead::Batch(*batch),
            None => SourceRead::Nothing { high_watermark },
        };
        self.answer(read).await
    }

    async fn source_epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, RetryReason> {
        let end = end_of(&self.theirs);
        let is_known = |it: &&BatchHeader| it.count >= 0 || !self.is_rebuilt;
        let mut epochs = history(self.theirs.iter().filter(is_known));
        epochs.assign(LeaderEpoch::new(self.source_epoch), end);
        epochs.truncate_from_start(Offset::new(self.source_start));
        self.answer(epochs.end_offset_for(epoch, end)).await
    }

    async fn source_start(&self) -> Result<Offset, RetryReason> {
        self.answer(Offset::new(self.source_start)).await
    }

    async fn source_local_start(&self) -> Result<Offset, RetryReason> {
        self.answer(Offset::new(self.source_local_start)).await
    }
}

fn diverged(offset: i64) -> ComparisonResult {
    ComparisonResult::Diverged(Offset::new(offset))
}

#[test]
fn mirror_rule_7_one_request_shows_that_the_source_continues_the_log() {
    let model = model(&[(3, 1, 0)], &[(3, 1, 0), (2, 4, 0)], 5);
    assert_eq!(
        model.result(),
        Ok(ComparisonResult::Continues(Some(model.ours[2])))
    );
    assert_eq!(model.requests.get(), 1);
}

#[test]
fn mirror_rule_7_the_point_of_divergence_may_take_several_epochs_to_find() {
    let ours = [(2, 1, 0), (2, 3, 0), (2, 5, 0)];
    let theirs = [(1, 1, 0), (2, 2, 0), (2, 4, 0), (3, 6, 0)];
    assert_eq!(model(&ours, &theirs, 6).result(), Ok(diverged(10)));
}

#[test]
fn mirror_rule_7_the_same_batch_from_an_earlier_leader_does_not_hide_a_divergence() {
    let ours = [(1, 1, 0), (1, 5, 1), (1, 5, 0)];
    let theirs = [(1, 1, 0), (1, 4, 2), (1, 4, 0)];
    assert_eq!(model(&ours, &theirs, 7).result(), Ok(diverged(10)));
    // Here the source's epoch has fallen, and the append has raised it.
    let fallen = model(&ours, &[(1, 1, 0), (1, 5, 1), (1, 4, 0)], 7);
    let continues = ComparisonResult::Continues(Some(fallen.ours[2]));
    assert_eq!(fallen.result(), Ok(continues));
}

#[test]
fn mirror_rule_7_logs_that_part_within_an_epoch_are_searched() {
    let model = model(&[(1_000, 1, 0)], &[(377, 1, 0), (900, 1, 1)], 1);
    assert_eq!(model.result(), Ok(diverged(3_770)));
    assert!(model.requests.get() < 20);
}

#[test]
fn mirror_rule_7_a_new_leader_with_a_low_high_watermark_is_waited_for() {
    let mut model = model(&[(3, 1, 0)], &[(3, 1, 0)], 2);
    model.high_watermark = Some(10);
    assert!(model.result().is_err());
    model.theirs.truncate(1);
    assert_eq!(model.result(), Ok(diverged(10)));
}

#[test]
fn mirror_rule_7_logs_may_part_in_a_gap_of_the_local_compaction() {
    let mut model = model(&[(3, 1, 0)], &[(2, 1, 0)], 2);
    model.ours.remove(1);
    // The source ends at the last local offset, as if it had yet to commit that batch.
    model.theirs.push(header(20, 29, 2, 0));
    assert_eq!(model.result(), Ok(diverged(20)));
}

#[test]
fn mirror_rule_7_a_stale_leader_causes_no_divergence() {
    let mut model = model(&[(2, 1, 0), (1, 30, 0)], &[(2, 1, 0)], 20);
    for takeover in [None, Some(20), Some(40)] {
        model.takeover = takeover;
        assert_eq!(model.result(), Ok(ComparisonResult::StaleLeader));
    }
    assert_eq!(model.requests.get(), 0);
}

#[test]
fn mirror_rule_24_what_was_written_here_after_a_failover_has_diverged() {
    let ours = [(2, 1, 0), (1, 10_011, 0), (1, 10_012, 0)];
    let mut model = model(&ours, &[(5, 1, 0)], 2);
    model.takeover = Some(10_011);
    assert_eq!(model.result(), Ok(diverged(20)));
}

#[test]
fn mirror_rule_6_compaction_on_either_side_is_no_divergence() {
    let theirs = [(1, 1, 0), (2, 2, 0), (2, 3, 0)];
    for is_rebuilt in [false, true] {
        let mut model = model(&theirs[..2], &theirs, 3);
        model.compact(1..4);
        model.is_rebuilt = is_rebuilt;
        assert_eq!(model.result(), Ok(ComparisonResult::Continues(None)));
    }
    // The empty batches of a gap have an epoch that ends earlier at the source.
    for (records, anchor) in [(0, None), (1, Some(log(&theirs)[0]))] {
        let mut model = model(&[(4, 1, 0)], &theirs, 3);
        model.compact(records..4);
        for batch in &mut model.ours[records..] {
            batch.count = 0;
        }
        assert_eq!(model.result(), Ok(ComparisonResult::Continues(anchor)));
    }
}

#[test]
fn mirror_rule_6_a_gap_at_the_end_is_filled_unless_the_records_may_be_in_a_store() {
    let mut model = model(&[(1, 1, 0)], &[(3, 1, 0)], 1);
    let continues = Ok(ComparisonResult::Continues(Some(model.ours[0])));
    model.is_starved = true;
    assert_eq!(model.result(), continues);
    model.compact(1..3);
    assert_eq!(
        model.result(),
        Ok(ComparisonResult::ContinuesAt(Offset::new(30)))
    );
    model.source_local_start = 30;
    assert_eq!(model.result(), continues);
}

#[test]
fn mirror_rule_9_a_log_restarts_where_the_source_starts_and_a_new_one_misses_nothing() {
    for (batches, missed) in [(0, 0), (2, 30)] {
        let mut model = model(&[(batches, 1, 0)], &[(3, 1, 0), (5, 2, 0)], 2);
        let start = Offset::new(50);
        for source_start in [50, 55] {
            model.source_start = source_start;
            assert_eq!(
                model.result(),
                Ok(ComparisonResult::StartsAt { start, missed })
            );
        }
        let within = end_of(&model.ours).plus(5);
        model.source_start = within.get();
        assert_eq!(
            model.result(),
            Ok(ComparisonResult::ContinuesWithin(within))
        );
    }
}

#[test]
fn mirror_rule_12_without_ids_a_new_topic_is_not_continued_and_drops_no_records() {
    let mut model = model(&[(2, 0, 0)], &[(9, 0, 1)], 0);
    model.lacks_ids = true;
    assert_eq!(model.result(), Ok(ComparisonResult::Recreated));
    model.source_start = 50;
    assert_eq!(model.result(), Ok(diverged(0)));
}

/// Runs of batches, each with the step from the epoch before.
fn runs() -> impl Strategy<Value = Vec<(usize, i32)>> {
    prop::collection::vec((1..4usize, 0..3), 0..4)
}

proptest! {
    #[test]
    fn mirror_rule_7_the_result_is_the_end_of_the_common_prefix(
        shared in runs(),
        ours in runs(),
        theirs in runs(),
    ) {
        let build = |own: &[(usize, i32)], mark: u32| {
            let shared = shared.iter().map(|run| (run, 0));
            let runs = shared.chain(own.iter().map(|run| (run, mark)));
            let runs = runs.scan(0, |epoch, ((count, step), mark)| {
                *epoch += step;
                Some((*count, *epoch, mark))
            });
            runs.collect::<Vec<_>>()
        };
        let model = model(&build(&ours, 1), &build(&theirs, 2), 99);
        let expected = if ours.is_empty() {
            ComparisonResult::Continues(model.ours.last().copied())
        } else {
            diverged(10 * shared.iter().map(|run| run.0 as i64).sum::<i64>())
        };
        prop_assert_eq!(model.result(), Ok(expected));
    }
}
