//! The wrong clock of a case. By the true time, nothing expires while the test runs.

use chronik_tests::Node;

use super::supervised::Supervised;

/// All that expires does so after half a day, which is less than any clock is wrong.
pub(super) const SETTINGS: [(&str, &str); 7] = [
    ("log.retention.ms", "43200000"),
    ("producer.id.expiration.ms", "43200000"),
    ("transactional.id.expiration.ms", "43200000"),
    ("offsets.retention.minutes", "720"),
    ("log.retention.check.interval.ms", "200"),
    ("offsets.retention.check.interval.ms", "200"),
    (
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "200",
    ),
];

const SECONDS_PER_DAY: f64 = 86_400.0;

pub(super) struct WrongClock {
    node: usize,
    days_ahead: i32,
}

impl WrongClock {
    /// Returns `None` on a machine without libfaketime.
    pub(super) fn set(cluster: &Supervised, node: usize, days_ahead: i32) -> Option<Self> {
        cluster.clocks.get(node)?.set_days_ahead(days_ahead);
        println!("the clock of node {node} is off by {days_ahead:+} days");
        Some(Self { node, days_ahead })
    }

    pub(super) fn is_behind(&self) -> bool {
        self.days_ahead < 0
    }

    /// Checks that the node has noticed the wrong time, and that it trusts the right one again.
    pub(super) fn correct(self, cluster: &mut Supervised) {
        self.wait_for_verdict(cluster, self.days_ahead);
        cluster.clocks[self.node].set_days_ahead(0);
        self.wait_for_verdict(cluster, 0);
    }

    fn wait_for_verdict(&self, cluster: &mut Supervised, days_ahead: i32) {
        let expected = Some((days_ahead != 0, days_ahead));
        cluster.wait_for(|nodes| match verdict(&nodes[self.node]) {
            found if found == expected => Ok(()),
            found => Err(format!(
                "the verdict of node {} on its clock is {found:?}, not {expected:?}",
                self.node
            )),
        });
    }
}

/// Whether a node doubts its clock, and by how many days it finds it ahead.
fn verdict(node: &Node) -> Option<(bool, i32)> {
    let page = node.metrics();
    let gauge = |name: &str| {
        let value = page.lines().find_map(|line| line.strip_prefix(name))?;
        value.trim().parse::<f64>().ok()
    };
    let days = gauge("chronik_clock_offset_seconds")? / SECONDS_PER_DAY;
    Some((gauge("chronik_clock_doubted")? > 0.0, days.round() as i32))
}
