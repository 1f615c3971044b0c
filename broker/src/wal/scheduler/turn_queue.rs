//! The order in which those who wait get their turns.

use std::collections::VecDeque;

use super::IoClass;

pub(super) const CLASSES: [IoClass; 4] = [
    IoClass::Writeback,
    IoClass::CatchUp,
    IoClass::Read,
    IoClass::Maintenance,
];

/// Writeback gets every second turn, and the other classes share the rest equally. So a class gets
/// no more turns by having more threads.
#[derive(Default)]
pub(super) struct TurnQueue {
    tickets: u64,
    waiting: [VecDeque<u64>; CLASSES.len()],
    was_writeback_last: bool,
    /// The last class other than writeback that had a turn.
    last_other: usize,
}

impl TurnQueue {
    /// Returns the ticket.
    pub(super) fn push(&mut self, class: IoClass) -> u64 {
        self.tickets += 1;
        self.waiting[class as usize].push_back(self.tickets);
        self.tickets
    }

    /// Takes a ticket out of the queue if the next turn belongs to it.
    pub(super) fn pop_if_next(&mut self, ticket: u64) -> bool {
        let Some(class) = self.next_class() else {
            return false;
        };
        let is_next = self.waiting[class].pop_front_if(|next| *next == ticket);
        if is_next.is_some() {
            self.was_writeback_last = class == IoClass::Writeback as usize;
            if !self.was_writeback_last {
                self.last_other = class;
            }
        }
        is_next.is_some()
    }

    fn next_class(&self) -> Option<usize> {
        let writeback = IoClass::Writeback as usize;
        let is_waiting = |class: &usize| !self.waiting[*class].is_empty();
        let other = (1..=CLASSES.len())
            .map(|after| (self.last_other + after) % CLASSES.len())
            .find(|class| *class != writeback && is_waiting(class));
        let writeback = Some(writeback).filter(is_waiting);
        if self.was_writeback_last {
            other.or(writeback)
        } else {
            writeback.or(other)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_share_of_a_class_does_not_depend_on_its_threads(
            threads in prop::array::uniform4(1_usize..20),
        ) {
            let mut queue = TurnQueue::default();
            let all = CLASSES.into_iter().zip(threads);
            let classes = all.flat_map(|(class, count)| std::iter::repeat_n(class, count));
            let mut waiting: Vec<_> = classes.map(|class| (class, queue.push(class))).collect();
            let mut turns = [0; CLASSES.len()];
            for _ in 0..60 {
                let next = waiting.iter().position(|(_, ticket)| queue.pop_if_next(*ticket));
                let (class, _) = waiting.remove(next.expect("one is next"));
                turns[class as usize] += 1;
                waiting.push((class, queue.push(class)));
            }
            prop_assert_eq!(turns, [30, 10, 10, 10]);
        }
    }
}
