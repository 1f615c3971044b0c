//! How far a node is from its share of a resource, and what a change of its load gains.
//!
//! A *deviation* is a node's load minus its share, in units of the tolerance: beyond ±1 the node is
//! out of balance. The part of it beyond [`TARGET`] is the *excess*. The planner lowers the sum of the
//! squares of all excesses, and the *gain* of a step is by how much. Each step has a gain, so no
//! sequence of steps returns to an earlier placement.

use super::Resource;

pub(super) const RESOURCES: [Resource; 3] = [Resource::Disk, Resource::Traffic, Resource::Leaders];
pub(super) const DISK: usize = Resource::Disk as usize;
pub(super) const TRAFFIC: usize = Resource::Traffic as usize;
/// The weight of each resource. The number of leaders gives way to the others.
pub(super) const WEIGHTS: [f64; 3] = [1.0, 1.0, 0.1];

/// The deviation that a plan aims at. Its distance from 1 is the hysteresis.
const TARGET: f64 = 0.5;
/// The error of measurement that must not start a rebalance, as a deviation.
const NOISE: f64 = 0.4;

/// An amount of each resource.
pub(super) type Amounts = [i64; 3];

/// One node's use of one resource.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) load: i64,
    pub(super) deviation: f64,
    share: f64,
    /// The inverse of the tolerance.
    scale: f64,
    /// The error of measurement. It grows with what is measured.
    noise: f64,
}

impl Usage {
    pub(super) fn set_share(&mut self, share: f64, tolerance: f64) {
        (self.share, self.scale) = (share, tolerance.recip());
        self.add(0);
    }

    pub(super) fn add(&mut self, amount: i64) {
        self.deviation = self.deviation_with(amount);
        self.load += amount;
        self.noise = NOISE * self.ratio().max(1.0);
    }

    pub(super) fn excess(&self) -> f64 {
        excess(self.deviation)
    }

    /// The load divided by the share.
    pub(super) fn ratio(&self) -> f64 {
        self.load as f64 / self.share
    }

    pub(super) fn in_tolerances(&self, amount: i64) -> f64 {
        amount as f64 * self.scale
    }

    fn deviation_with(&self, amount: i64) -> f64 {
        ((self.load + amount) as f64 - self.share) * self.scale
    }
}

fn excess(deviation: f64) -> f64 {
    deviation - deviation.clamp(-TARGET, TARGET)
}

/// What a change does to one or more nodes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Effect {
    pub(super) gain: f64,
    /// How much of the gain an error of [`NOISE`] could explain.
    pub(super) uncertainty: f64,
    /// Whether any excess grows.
    pub(super) harms: bool,
    /// Whether each of the nodes gains.
    pub(super) helps_all: bool,
    /// Whether a deviation beyond the tolerance shrinks.
    pub(super) is_needed: bool,
}

impl Effect {
    /// The effect on one node.
    pub(super) fn of(node: &[Usage; 3], change: Amounts) -> Self {
        let mut effect = Self::default();
        for ((usage, change), weight) in node.iter().zip(change).zip(WEIGHTS) {
            let old = excess(usage.deviation);
            let new = excess(usage.deviation_with(change));
            effect.gain += weight * (old * old - new * new);
            effect.uncertainty += weight * 2.0 * (old - new).abs() * usage.noise;
            effect.harms |= new.abs() > old.abs();
            effect.is_needed |= usage.deviation.abs() > 1.0 && new.abs() < old.abs();
        }
        effect.helps_all = effect.gain > 0.0;
        effect
    }

    /// This effect, together with one on other nodes.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            gain: self.gain + other.gain,
            uncertainty: self.uncertainty + other.uncertainty,
            harms: self.harms || other.harms,
            helps_all: self.helps_all && other.helps_all,
            is_needed: self.is_needed || other.is_needed,
        }
    }

    /// This effect, if its price is paid from its gain.
    pub(super) fn less(self, price: f64) -> Self {
        Self {
            gain: self.gain - price,
            ..self
        }
    }
}
