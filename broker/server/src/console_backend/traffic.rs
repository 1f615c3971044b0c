//! Turns the counters of topics and clients into rates, and keeps their history.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_console::facts::{Sample, Traffic};
use chronik_core::log::{TopicCounter, TopicTotals};
use chronik_kafka::Broker;
use chronik_kafka::diagnostics::{Diagnostics, LatencyCounts, METER_TICKS, Meter};
use parking_lot::Mutex;

use super::history::{Histories, MAX_TOPICS, SubjectHistory, UNKNOWN, step_at};

/// So the meters look back for one step of the history.
const TICK: Duration = Duration::from_secs(2);
const COUNTERS: [TopicCounter; 3] = [
    TopicCounter::BytesIn,
    TopicCounter::BytesOut,
    TopicCounter::MessagesIn,
];

pub(super) struct TrafficSampler {
    /// The time and the latencies of the ticks that the meters span.
    ticks: VecDeque<(Duration, LatencyCounts)>,
    /// In the order of `COUNTERS`. Only of topics that have had traffic.
    topics: HashMap<Arc<str>, [Meter; 3]>,
    recorded_step: i64,
    pub(super) node_history: SubjectHistory,
    pub(super) topic_histories: Histories,
}

/// Samples the counters for as long as it runs.
pub(super) async fn follow(
    sampler: &Mutex<TrafficSampler>,
    broker: &Broker,
    diagnostics: &Diagnostics,
) -> Infallible {
    loop {
        // Just after the clock has reached a multiple of the tick, so that all nodes sample at once.
        let since_tick = broker.clock.wall_ms() as u64 % TICK.as_millis() as u64;
        tokio::time::sleep(TICK.saturating_sub(Duration::from_millis(since_tick)) + TICK / 100)
            .await;
        let now_ms = broker.clock.wall_ms();
        diagnostics.clients.tick(now_ms);
        let (totals, latencies) = (broker.logs.traffic(), diagnostics.produce_latency.counts());
        let mut sampler = sampler.lock();
        sampler.tick(&totals, latencies, broker.clock.monotonic());
        sampler.record(&totals, step_at(now_ms));
    }
}

impl TrafficSampler {
    pub(super) fn new(diagnostics: &Diagnostics, now: Duration) -> Self {
        Self {
            ticks: [(now, diagnostics.produce_latency.counts())].into(),
            topics: HashMap::new(),
            recorded_step: 0,
            node_history: SubjectHistory::default(),
            topic_histories: Histories::new(MAX_TOPICS),
        }
    }

    fn tick(
        &mut self,
        totals: &[(Arc<str>, TopicTotals)],
        latencies: LatencyCounts,
        now: Duration,
    ) {
        if self.ticks.len() > METER_TICKS {
            self.ticks.pop_front();
        }
        self.ticks.push_back((now, latencies));
        let mut earlier = std::mem::take(&mut self.topics);
        for (topic, totals) in totals.iter().filter(|it| it.1 != TopicTotals::default()) {
            let mut meters = earlier.remove(topic).unwrap_or_default();
            for (meter, counter) in meters.iter_mut().zip(COUNTERS) {
                meter.set_total(totals.get(counter));
                meter.tick();
            }
            self.topics.insert(Arc::clone(topic), meters);
        }
    }

    /// Records the first rates of each step.
    fn record(&mut self, totals: &[(Arc<str>, TopicTotals)], step: i64) {
        if std::mem::replace(&mut self.recorded_step, step) == step {
            return;
        }
        let sample = |it: Traffic, latency| -> Sample {
            [
                it.bytes_in as f32,
                it.bytes_out as f32,
                it.records_in as f32,
                latency,
            ]
        };
        let latency = self.produce_p99_ms().map_or(UNKNOWN, |it| it as f32);
        let of_node = sample(self.of_node(), latency);
        self.node_history.record(step, of_node);
        let of_topics = totals
            .iter()
            .map(|(topic, _)| (Arc::clone(topic), sample(self.of_topic(topic), UNKNOWN)));
        let of_topics: Vec<_> = of_topics.collect();
        self.topic_histories.record(step, of_topics.into_iter());
    }

    /// The time that the meters span, in seconds.
    pub(super) fn seconds(&self) -> f64 {
        let span = self.ticks.back().zip(self.ticks.front());
        let span = span.map_or(TICK, |(last, first)| last.0.saturating_sub(first.0));
        span.max(TICK).as_secs_f64()
    }

    fn rates(&self, meters: &[Meter; 3]) -> Traffic {
        let [bytes_in, bytes_out, records_in] =
            meters.map(|it| it.recent() as f64 / self.seconds());
        Traffic {
            bytes_in,
            bytes_out,
            records_in,
        }
    }

    pub(super) fn of_topic(&self, topic: &str) -> Traffic {
        self.topics.get(topic).map_or_default(|it| self.rates(it))
    }

    pub(super) fn of_node(&self) -> Traffic {
        let mut total = Traffic::default();
        for meters in self.topics.values() {
            total += self.rates(meters);
        }
        total
    }

    pub(super) fn produce_p99_ms(&self) -> Option<f64> {
        let p99 = self.ticks.back()?.1.p99_since(&self.ticks.front()?.1)?;
        Some(p99.as_secs_f64() * 1000.0)
    }
}
