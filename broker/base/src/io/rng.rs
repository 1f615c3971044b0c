//! Random numbers and new ids. All those of a node come from one generator, so that the simulation
//! can reproduce a run from its seed.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use uuid::Uuid;

/// A random number generator. Clones share one sequence.
#[derive(Debug, Clone)]
pub struct Rng(Arc<Mutex<StdRng>>);

impl Rng {
    /// A generator with a seed from the operating system.
    pub fn from_os() -> Self {
        Self(Arc::new(Mutex::new(rand::make_rng())))
    }

    /// A generator with a fixed seed, which always produces the same sequence.
    pub fn seeded(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(StdRng::seed_from_u64(seed))))
    }

    /// A uniformly distributed number.
    pub fn u64(&self) -> u64 {
        self.0.lock().random()
    }

    /// A uniformly distributed number below `bound`; 0 if `bound` is 0.
    pub fn below(&self, bound: u64) -> u64 {
        if bound == 0 {
            0
        } else {
            self.0.lock().random_range(0..bound)
        }
    }

    /// A random UUID (version 4, RFC 9562).
    pub fn uuid(&self) -> Uuid {
        uuid::Builder::from_random_bytes(self.0.lock().random()).into_uuid()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_sequence_and_clones_share_it() {
        let draw = |rng: &Rng| (rng.u64(), rng.below(7), rng.uuid());
        let (one, other) = (Rng::seeded(1), Rng::seeded(1));
        assert_eq!(draw(&one), draw(&other));
        assert_eq!(
            draw(&one.clone()),
            draw(&other),
            "a clone continues the sequence"
        );
        assert_ne!(draw(&one), draw(&Rng::seeded(2)));
    }

    #[test]
    fn ids_are_random_uuids() {
        let id = Rng::from_os().uuid();
        assert_eq!(id.get_version_num(), 4);
        assert_eq!(Rng::seeded(1).below(0), 0);
    }
}
