//! Measures which part of its packets to each other node this node loses.
//!
//! TCP hides a loss, but each one that it finds by a timeout delays the link by 200 ms or more. Unlike delays, the
//! kernel's counts don't depend on how busy the nodes are.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::{PacketCounter, PacketCounts};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metadata::heartbeat::{PacketLoss, PacketLosses};

/// An idle link sends some 30 heartbeats in this time.
const MEMORY: Duration = Duration::from_secs(10);
/// A loss is sustained if so many samples have one. The beginning of an interruption shows in one or two.
const MIN_LOSSY_SAMPLES: usize = 4;

/// Between two calls of `measure`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Packets {
    pub(super) delivered: u64,
    pub(super) lost: u64,
    /// Of packets that an earlier sample counts as lost. The receiver reports them a round trip later.
    late_duplicates: u64,
}

struct Link {
    peer: NodeId,
    counter: Arc<dyn PacketCounter>,
    last: PacketCounts,
    /// Whether it has sent packets again since the last sample in which any arrived.
    is_interrupted: bool,
}

impl Link {
    /// `None` if no packet has arrived. A link that is broken, or whose peer is gone, is not judged here.
    fn sample(&mut self, counts: PacketCounts) -> Option<Packets> {
        let last = std::mem::replace(&mut self.last, counts);
        let delivered = counts.delivered.wrapping_sub(last.delivered);
        let retransmitted = counts.retransmitted.wrapping_sub(last.retransmitted);
        let duplicates = counts.duplicates.wrapping_sub(last.duplicates);
        if delivered == 0 {
            self.is_interrupted |= retransmitted > 0;
        }
        (delivered > 0 && !std::mem::take(&mut self.is_interrupted)).then_some(Packets {
            delivered: delivered.into(),
            lost: retransmitted.saturating_sub(duplicates).into(),
            late_duplicates: duplicates.saturating_sub(retransmitted).into(),
        })
    }
}

/// Clones share the links.
#[derive(Clone, Default)]
pub(super) struct PacketLossMeter(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    links: Vec<Link>,
    /// The newest first.
    samples: BTreeMap<NodeId, VecDeque<(Instant, Packets)>>,
}

impl fmt::Debug for PacketLossMeter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PacketLossMeter")
    }
}

impl PacketLossMeter {
    /// Counts a link until it is closed.
    pub(super) fn add(&self, peer: NodeId, counter: Arc<dyn PacketCounter>) {
        let last = PacketCounts::default();
        let link = Link {
            peer,
            counter,
            last,
            is_interrupted: false,
        };
        self.0.lock().links.push(link);
    }

    /// Takes a sample of each peer, and passes it to `count`.
    pub(super) fn measure(&self, now: Instant, count: impl Fn(NodeId, Packets)) -> PacketLosses {
        let mut state = self.0.lock();
        let mut sums: BTreeMap<NodeId, Packets> = BTreeMap::new();
        state.links.retain_mut(|link| {
            let Some(counts) = link.counter.counts() else {
                return false;
            };
            if let Some(packets) = link.sample(counts) {
                let sum = sums.entry(link.peer).or_default();
                sum.delivered += packets.delivered;
                sum.lost += packets.lost;
                sum.late_duplicates += packets.late_duplicates;
            }
            true
        });
        for (peer, packets) in sums {
            count(peer, packets);
            let samples = state.samples.entry(peer).or_default();
            samples.push_front((now, packets));
        }
        state.samples.retain(|_, samples| {
            samples.retain(|(at, _)| now - *at < MEMORY);
            !samples.is_empty()
        });
        let losses = state.samples.iter();
        let losses = losses.map(|(&peer, samples)| (peer, loss(samples.iter().map(|it| it.1))));
        losses.collect()
    }
}

/// The highest loss of any period that ends now, so that a flood before a fault does not hide it.
fn loss(newest_first: impl Iterator<Item = Packets>) -> PacketLoss {
    let (mut sum, mut lossy_samples) = (Packets::default(), 0);
    let mut highest = PacketLoss::default();
    for (earlier_samples, packets) in newest_first.enumerate() {
        sum.delivered += packets.delivered;
        let lost = packets.lost.saturating_sub(sum.late_duplicates);
        sum.late_duplicates =
            sum.late_duplicates.saturating_sub(packets.lost) + packets.late_duplicates;
        sum.lost += lost;
        lossy_samples += usize::from(lost > 0);
        let percent = (100 * sum.lost / (sum.delivered + sum.lost)) as u32;
        if earlier_samples + 1 >= MIN_LOSSY_SAMPLES {
            highest.recent = highest.recent.max(percent);
        }
        if lossy_samples >= MIN_LOSSY_SAMPLES {
            highest.sustained = highest.sustained.max(percent);
        }
    }
    highest
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId::new(2);

    struct Counter(Mutex<Option<PacketCounts>>);

    impl PacketCounter for Counter {
        fn counts(&self) -> Option<PacketCounts> {
            *self.0.lock()
        }
    }

    /// The recent and the sustained loss, after periods of so many samples with these packets: delivered,
    /// retransmitted, and duplicates.
    fn loss_after(periods: &[(u32, [u32; 3])]) -> (u32, u32) {
        let (meter, mut now) = (PacketLossMeter::default(), Instant::now());
        let (counter, mut counts) = (Arc::new(Counter(Mutex::default())), PacketCounts::default());
        meter.add(PEER, counter.clone());
        let mut losses = PacketLosses::new();
        for &(samples, [delivered, retransmitted, duplicates]) in periods {
            for _ in 0..samples {
                counts.delivered = counts.delivered.wrapping_add(delivered);
                counts.retransmitted += retransmitted;
                counts.duplicates += duplicates;
                *counter.0.lock() = Some(counts);
                now += Duration::from_millis(250);
                losses = meter.measure(now, |_, _| {});
            }
        }
        *counter.0.lock() = None;
        assert_eq!(meter.measure(now + MEMORY, |_, _| {}), PacketLosses::new());
        assert!(meter.0.lock().links.is_empty());
        let loss = losses.remove(&PEER).unwrap_or_default();
        (loss.recent, loss.sustained)
    }

    #[test]
    fn a_loss_shows_within_a_second_even_after_a_flood() {
        let flood = (40, [u32::MAX / 9, 0, 0]);
        assert_eq!(loss_after(&[flood]), (0, 0));
        assert_eq!(loss_after(&[flood, (4, [8, 2, 0])]), (20, 20));
        assert_eq!(loss_after(&[(4, [8, 2, 0]), (40, [1, 0, 0])]), (0, 0));
    }

    #[test]
    fn an_interruption_and_a_busy_receiver_are_no_sustained_loss() {
        let (idle, cut) = ((8, [1, 0, 0]), (5, [0, 1, 0]));
        assert_eq!(loss_after(&[idle, cut]), (0, 0));
        assert_eq!(loss_after(&[idle, cut, (1, [1, 1, 0]), idle]), (0, 0));
        let late_duplicates = [(1, [8, 2, 0]), (1, [8, 0, 2])].repeat(9);
        assert_eq!(loss_after(&late_duplicates), (0, 0));
        assert_eq!(loss_after(&[(40, [8, 2, 2])]), (0, 0));
    }
}
