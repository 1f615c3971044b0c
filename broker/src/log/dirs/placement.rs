//! Chooses the data directory of a new replica.
//!
//! Directories take turns, each as often as its share of the free space. A new replica is empty, so
//! always taking the one with the most free space would put a whole topic on one disk.

/// Free space counts in this many steps of the largest. Disks that are about as free alternate
/// exactly, and one with less than half a step gets nothing.
const STEPS: u128 = 8;

/// A smooth weighted round robin.
#[derive(Debug, Default)]
pub(super) struct Placement {
    weights: Vec<i64>,
    credits: Vec<i64>,
}

impl Placement {
    /// The index of the next directory. `free_bytes` is 0 for one that must get no replica. `None`
    /// if that is so for all.
    pub(super) fn next(&mut self, free_bytes: &[u64]) -> Option<usize> {
        let most = u128::from(*free_bytes.iter().max().filter(|most| **most > 0)?);
        let weight = |free: &u64| ((u128::from(*free) * STEPS + most / 2) / most) as i64;
        let weights: Vec<i64> = free_bytes.iter().map(weight).collect();
        if weights != self.weights {
            self.credits = vec![0; weights.len()];
            self.weights = weights;
        }
        for (credit, weight) in self.credits.iter_mut().zip(&self.weights) {
            *credit += weight;
        }
        let candidates = (0..self.weights.len()).filter(|at| self.weights[*at] > 0);
        let chosen = candidates.min_by_key(|at| -self.credits[*at])?;
        self.credits[chosen] -= self.weights.iter().sum::<i64>();
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(placement: &mut Placement, free_bytes: &[u64], replicas: usize) -> Vec<usize> {
        let mut counts = vec![0; free_bytes.len()];
        for _ in 0..replicas {
            counts[placement.next(free_bytes).expect("one has room")] += 1;
        }
        counts
    }

    #[test]
    fn disks_that_are_about_as_free_get_the_same_whatever_came_before() {
        for earlier in 0..5 {
            let mut placement = Placement::default();
            counts(&mut placement, &[1000, 1000], earlier);
            assert_eq!(counts(&mut placement, &[970, 1000], 12), [6, 6]);
        }
    }

    #[test]
    fn a_fuller_disk_gets_fewer_and_a_nearly_full_one_none() {
        let mut placement = Placement::default();
        assert_eq!(counts(&mut placement, &[250, 1000], 10), [2, 8]);
        assert_eq!(counts(&mut placement, &[50, u64::MAX, 0], 10), [0, 10, 0]);
        assert_eq!(placement.next(&[0, 0]), None);
    }
}
