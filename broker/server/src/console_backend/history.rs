//! The samples of the last hour and of the last day, for a limited number of subjects. Steps are
//! counted from the Unix epoch, so those of different nodes can be added.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use chronik_console::facts::{Sample, Series, Span};

pub(super) const MAX_TOPICS: usize = 384;
pub(super) const MAX_GROUPS: usize = 256;
/// The value of something that is not known.
pub(super) const UNKNOWN: f32 = -1.0;

const FINE_PER_COARSE: i64 = Span::Day.step_ms() / Span::Hour.step_ms();
/// A burst keeps its subject's place for some minutes.
const SCORE_DECAY: f32 = 0.98;

const _: () = {
    let series_bytes = (Span::Hour.steps() + Span::Day.steps()) * size_of::<Option<Sample>>();
    assert!((1 + MAX_TOPICS + MAX_GROUPS) * series_bytes <= 8 << 20);
};

/// The step of the last hour's samples that a time is in.
pub(super) fn step_at(time_ms: i64) -> i64 {
    time_ms / Span::Hour.step_ms()
}

/// The samples of consecutive steps.
struct Ring {
    first_step: i64,
    samples: VecDeque<Option<Sample>>,
    capacity: usize,
}

impl Ring {
    fn new(span: Span) -> Self {
        Self {
            first_step: 0,
            samples: VecDeque::with_capacity(span.steps()),
            capacity: span.steps(),
        }
    }

    /// Makes this the last sample. The clock may have jumped in either direction.
    fn set(&mut self, step: i64, sample: Sample) {
        let oldest = step + 1 - self.capacity as i64;
        let expired = (oldest - self.first_step).clamp(0, self.samples.len() as i64);
        self.samples.drain(..expired as usize);
        self.first_step += expired;
        if self.samples.is_empty() || step < self.first_step {
            self.first_step = step;
        }
        self.samples.resize((step - self.first_step) as usize, None);
        self.samples.push_back(Some(sample));
    }

    fn last(&self, count: usize) -> Series {
        let skipped = self.samples.len().saturating_sub(count);
        Series {
            first_step: self.first_step + skipped as i64,
            samples: self.samples.range(skipped..).copied().collect(),
        }
    }
}

/// The history of one subject.
pub(super) struct SubjectHistory {
    hour: Ring,
    day: Ring,
}

impl Default for SubjectHistory {
    fn default() -> Self {
        Self {
            hour: Ring::new(Span::Hour),
            day: Ring::new(Span::Day),
        }
    }
}

impl SubjectHistory {
    /// A sample of the day is the mean of those of the hour.
    pub(super) fn record(&mut self, step: i64, sample: Sample) {
        self.hour.set(step, sample);
        let fine = self.hour.samples.iter().rev();
        let fine = fine.take((step % FINE_PER_COARSE) as usize + 1).flatten();
        let mean = std::array::from_fn(|index| {
            let known = fine.clone().map(|it| it[index]).filter(|it| *it >= 0.0);
            match known.clone().count() {
                0 => UNKNOWN,
                count => known.sum::<f32>() / count as f32,
            }
        });
        self.day.set(step / FINE_PER_COARSE, mean);
    }

    /// Has one sample more than the span, because other nodes may lack the newest.
    pub(super) fn series(&self, span: Span) -> Series {
        match span {
            Span::FiveMinutes | Span::Hour => self.hour.last(span.steps() + 1),
            Span::Day => self.day.last(span.steps()),
        }
    }
}

/// The histories of the busiest subjects of one kind. The score of a sample is the sum of its first
/// two values.
pub(super) struct Histories {
    max_subjects: usize,
    by_name: HashMap<Arc<str>, (f32, SubjectHistory)>,
}

impl Histories {
    pub(super) fn new(max_subjects: usize) -> Self {
        let by_name = HashMap::new();
        Self {
            max_subjects,
            by_name,
        }
    }

    /// Records the samples of all subjects that exist now.
    pub(super) fn record(&mut self, step: i64, samples: impl Iterator<Item = (Arc<str>, Sample)>) {
        for (score, _) in self.by_name.values_mut() {
            // Below that of an idle subject, unless it gets a sample.
            *score = *score * SCORE_DECAY - 1.0;
        }
        let mut new = Vec::new();
        for (name, sample) in samples {
            let score = sample[0].max(0.0) + sample[1].max(0.0);
            match self.by_name.get_mut(&name) {
                Some((best, history)) => {
                    *best = best.max(score);
                    history.record(step, sample);
                }
                None => new.push((score, name, sample)),
            }
        }
        new.sort_by(|a, b| b.0.total_cmp(&a.0));
        let known = self.by_name.iter();
        let mut weakest_last: Vec<_> = known.map(|(name, it)| (it.0, name.clone())).collect();
        weakest_last.sort_by(|a, b| b.0.total_cmp(&a.0));
        for (score, name, sample) in new {
            if self.by_name.len() >= self.max_subjects {
                // Subjects with similar scores would take turns, and neither would have a history.
                let Some((_, weakest)) = weakest_last.pop_if(|it| 2.0 * it.0 < score) else {
                    break;
                };
                self.by_name.remove(&weakest);
            }
            let mut history = SubjectHistory::default();
            history.record(step, sample);
            self.by_name.insert(name, (score, history));
        }
    }

    pub(super) fn series(&self, name: &str, span: Span) -> Option<Series> {
        Some(self.by_name.get(name)?.1.series(span))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_ring_has_the_last_steps_however_the_clock_jumps(jumps in vec(prop_oneof![5 => 0..3_i64, 1 => -40..40_i64], 1..200)) {
            let (mut ring, mut model, mut step) = (Ring::new(Span::FiveMinutes), BTreeMap::new(), 10_000);
            for (value, jump) in jumps.into_iter().enumerate() {
                step += jump;
                ring.set(step, [value as f32; 4]);
                model.insert(step, [value as f32; 4]);
                model.retain(|it, _| (step - 29..=step).contains(it));
                let Series { first_step, samples } = ring.last(usize::MAX);
                prop_assert!(samples.len() <= 30);
                let kept = (first_step..).zip(samples).filter_map(|(step, it)| Some((step, it?)));
                prop_assert_eq!(&kept.collect::<BTreeMap<_, _>>(), &model);
            }
        }
    }

    #[test]
    fn a_sample_of_the_day_is_the_mean_of_the_known_values() {
        let mut history = SubjectHistory::default();
        history.record(59, [9.0; 4]);
        history.record(60, [1.0, UNKNOWN, UNKNOWN, 0.0]);
        history.record(62, [3.0, 5.0, UNKNOWN, 0.0]);
        let day = history.series(Span::Day);
        assert_eq!(day.first_step, 1);
        assert_eq!(
            day.samples,
            [Some([9.0; 4]), Some([2.0, 5.0, UNKNOWN, 0.0])]
        );
    }

    #[test]
    fn busy_subjects_replace_idle_and_deleted_ones_but_not_each_other() {
        let mut histories = Histories::new(2);
        let mut record = |step, samples: &[(&str, f32)]| {
            histories.record(step, samples.iter().map(|it| (it.0.into(), [it.1; 4])));
            let mut names: Vec<_> = histories.by_name.keys().map(ToString::to_string).collect();
            names.sort();
            names.concat()
        };
        assert_eq!(record(1, &[("a", 0.0), ("b", 0.0), ("c", 0.0)]), "ab");
        assert_eq!(record(2, &[("b", 0.0), ("c", 0.0)]), "bc");
        assert_eq!(record(3, &[("b", 100.0), ("c", 0.0), ("d", 100.0)]), "bd");
        assert_eq!(record(4, &[("b", 90.0), ("c", 150.0), ("d", 100.0)]), "bd");
    }
}
