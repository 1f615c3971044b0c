//! Generates pairs of similar schemas, and judges the verdicts on them.

use std::ops::Range;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Two dice of one seed give the same numbers, except that the second sometimes gives another.
pub(super) struct Dice {
    shared: SmallRng,
    own: SmallRng,
    change: f64,
}

impl Dice {
    pub(super) fn pair(seed: u64, change: f64) -> [Self; 2] {
        [0.0, change].map(|change| Self {
            shared: SmallRng::seed_from_u64(seed),
            own: SmallRng::seed_from_u64(!seed),
            change,
        })
    }

    pub(super) fn new(seed: u64) -> Self {
        let [dice, _] = Self::pair(seed, 0.0);
        dice
    }

    /// Dice for a part, so that a change in it leaves the other parts alone.
    pub(super) fn fork(&mut self) -> Self {
        Self {
            shared: SmallRng::from_rng(&mut self.shared),
            own: SmallRng::from_rng(&mut self.own),
            change: self.change,
        }
    }

    pub(super) fn roll(&mut self, sides: usize) -> usize {
        let mut number: u32 = self.shared.random();
        if self.own.random_bool(self.change) {
            number = self.own.random();
        }
        number as usize % sides
    }

    pub(super) fn one_in(&mut self, sides: usize) -> bool {
        self.roll(sides) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.roll(choices.len())]
    }

    /// One of the choices in one of `sides` cases, and else nothing.
    pub(super) fn sometimes(&mut self, sides: usize, choices: &[&'static str]) -> &'static str {
        let choice = self.pick(choices);
        if self.one_in(sides) { choice } else { "" }
    }
}

/// The seeds of a test: `count`, or 20 times as many in the long tests.
pub(super) fn seeds(count: u64) -> Range<u64> {
    let number = |name| std::env::var(name).map_or(0, |text| text.parse().expect("it is a number"));
    let first: u64 = number("PROPTEST_RNG_SEED") << 32;
    first
        ..first
            + if number("CHRONIK_LONG") == 1 {
                20 * count
            } else {
                count
            }
}

/// The verdicts on generated pairs, each with what happened to generated records.
#[derive(Default)]
pub(super) struct Verdicts {
    compatible: usize,
    incompatible: usize,
    /// The reasons of the pairs with a record that the reader lost.
    justified: Vec<Vec<String>>,
}

impl Verdicts {
    /// `loss` describes a record that the reader could not read as it was written.
    pub(super) fn add(&mut self, reasons: Vec<String>, loss: Option<String>) {
        if reasons.is_empty() {
            assert_eq!(loss, None, "the pair was called compatible");
            self.compatible += 1;
        } else {
            self.incompatible += 1;
            self.justified.extend(loss.map(|_| reasons));
        }
    }

    /// Plants a bug for each rule: a comparison without it, which gives no reason with these words. The
    /// records must show that such a comparison is wrong.
    pub(super) fn assert_planted_bugs_are_found(&self, rules: &[&str]) {
        let (compatible, incompatible) = (self.compatible, self.incompatible);
        let justified = self.justified.len();
        println!(
            "{compatible} compatible, {incompatible} incompatible, {justified} of those with a loss"
        );
        assert!(5 * compatible > incompatible && 5 * incompatible > compatible);
        let finds = |rule: &&str| {
            let is_only =
                |reasons: &&Vec<String>| reasons.iter().all(|reason| reason.contains(rule));
            self.justified.iter().filter(is_only).count()
        };
        let found: Vec<_> = rules.iter().zip(rules.iter().map(finds)).collect();
        println!("{found:?}");
        assert!(found.iter().all(|&(_, pairs)| pairs > 0));
    }
}
