//! The task that sends the batches of one mirror to the leaders at its source.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_base::ids::{TopicId, TopicPartition};
use chronik_base::io::propagate_panic;
use chronik_client::BrokerConnection;
use chronik_core::stream::Partition;
use kafka_wire::MetadataResponse;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::queue::{Batch, Queue};
use super::route::{self, Item, Outcomes};
use super::{Shared, rules};
use crate::source::leaders::{Leaders, NoLeader};
use crate::source::{SourceError, within};

pub(super) struct Submission {
    pub(super) partition: Arc<Partition>,
    pub(super) source_id: Option<TopicId>,
    pub(super) batch: Batch,
}

/// Events of a route name its broker and its serial. There is at most one for each request.
enum Event {
    LookedUp(Result<MetadataResponse, SourceError>),
    Connected(i32, u64, Arc<BrokerConnection>),
    Answered(i32, u64, Outcomes),
    Failed(i32, u64, SourceError),
}

struct Target {
    partition: Arc<Partition>,
    source_id: Option<TopicId>,
    queue: Queue,
}

impl Target {
    fn broker(&self, leaders: &Leaders) -> Result<i32, NoLeader> {
        let partition = &self.partition;
        let leader = leaders.of(partition.topic(), self.source_id, partition.index());
        leader.map(|it| it.broker)
    }
}

struct Route {
    serial: u64,
    connection: Option<Arc<BrokerConnection>>,
    requests: mpsc::UnboundedSender<Vec<Item>>,
    /// The partitions and the numbers of the batches in each request without a response.
    in_flight: VecDeque<Vec<(TopicPartition, u64)>>,
    /// The partition that did not fit into the last request, and begins the next.
    first: Option<TopicPartition>,
    task: AbortHandle,
}

pub(super) struct Sender {
    shared: Arc<Shared>,
    mirror: Arc<str>,
    leaders: Leaders,
    /// The partitions that have had batches, and are still led here.
    targets: BTreeMap<TopicPartition, Target>,
    routes: BTreeMap<i32, Route>,
    serial: u64,
    tasks: JoinSet<()>,
    report: mpsc::UnboundedSender<Event>,
    events: mpsc::UnboundedReceiver<Event>,
    is_looking_up: bool,
    looked_up_at: Option<Instant>,
    lookup_error: Option<SourceError>,
}

impl Sender {
    pub(super) fn new(shared: Arc<Shared>, mirror: Arc<str>) -> Self {
        let (report, events) = mpsc::unbounded_channel();
        Self {
            shared,
            mirror,
            leaders: Leaders::default(),
            targets: BTreeMap::new(),
            routes: BTreeMap::new(),
            serial: 0,
            tasks: JoinSet::new(),
            report,
            events,
            is_looking_up: false,
            looked_up_at: None,
            lookup_error: None,
        }
    }

    /// Ends when it has had nothing to do for a while.
    pub(super) async fn run(mut self, mut submissions: mpsc::UnboundedReceiver<Submission>) {
        let shared = Arc::clone(&self.shared);
        let mut images = shared.context.metadata.subscribe();
        loop {
            // All that has arrived goes into the same requests.
            while let Ok(submission) = submissions.try_recv() {
                self.accept(submission);
            }
            let now = Instant::now();
            let wake_at = self.advance(now);
            tokio::select! {
                biased;
                Some(event) = self.events.recv() => self.handle(event, Instant::now()),
                Some(submission) = submissions.recv() => self.accept(submission),
                Some(ended) = self.tasks.join_next() => {
                    propagate_panic(ended);
                }
                // A promotion may have begun.
                Ok(()) = images.changed(), if wake_at.is_some() => {}
                () = sleep_until(wake_at.unwrap_or(now + shared.options.idle_timeout)) => {
                    let mut senders = shared.senders.lock();
                    if wake_at.is_none() && submissions.is_empty() {
                        senders.remove(&self.mirror);
                        return;
                    }
                }
            }
        }
    }

    fn accept(&mut self, submission: Submission) {
        let partition = submission.partition;
        let target = self
            .targets
            .entry(partition.id())
            .or_insert_with(|| Target {
                partition: Arc::clone(&partition),
                source_id: submission.source_id,
                queue: Queue::default(),
            });
        // The replica may have moved to another disk.
        target.partition = partition;
        target.queue.push(submission.batch);
    }

    /// Sends all that is ready. Returns when to look again, or `None` if there are no batches.
    fn advance(&mut self, now: Instant) -> Option<Instant> {
        let shared = Arc::clone(&self.shared);
        let (image, options) = (shared.context.metadata.image(), &shared.options);
        let mut ready: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for (id, target) in self
            .targets
            .iter_mut()
            .filter(|it| it.1.queue.has_waiting())
        {
            if let Err(error) = rules::check_partition(&image, &target.partition) {
                target.queue.refuse_waiting(&error);
            }
            target.queue.expire(options.backoff, now);
            if target.queue.is_ready(now) {
                match (target.broker(&self.leaders), &self.lookup_error) {
                    (Ok(broker), _) => ready.entry(broker).or_default().push(*id),
                    (Err(_), Some(why)) => {
                        target.queue.delay(why.to_string(), options.backoff, now);
                    }
                    (Err(why), None) => target.queue.delay(why.to_string(), options.backoff, now),
                }
            }
        }
        let mut times = Vec::new();
        for (broker, ids) in ready {
            times.extend(self.send(broker, ids, now));
        }
        let mut lookup_interval = None;
        for queue in self
            .targets
            .values()
            .map(|it| &it.queue)
            .filter(|it| !it.is_empty())
        {
            let pause = queue.pause(now);
            times.extend(
                pause
                    .map(|it| it.0)
                    .into_iter()
                    .chain(queue.expires_at(options.backoff)),
            );
            let interval =
                pause.map_or(options.metadata_interval, |it| options.backoff.after(it.1));
            lookup_interval = Some(interval.min(lookup_interval.unwrap_or(interval)));
        }
        let interval = lookup_interval?;
        let mut lookup_at = self.looked_up_at.map_or(now, |at| at + interval);
        if lookup_at <= now {
            self.look_up(now);
            lookup_at = now + interval;
        }
        Some(times.into_iter().fold(lookup_at, Instant::min))
    }

    /// Sends the batches of these partitions to their leader, as far as it takes requests. Returns
    /// the end of its throttle time, if that holds them back.
    fn send(&mut self, broker: i32, mut ids: Vec<TopicPartition>, now: Instant) -> Option<Instant> {
        // Brokers close idle connections.
        let is_usable = |route: &&mut Route| {
            !route.in_flight.is_empty()
                || !route.connection.as_ref().is_some_and(|it| it.is_closed())
        };
        let Some(route) = self.routes.get_mut(&broker).filter(is_usable) else {
            self.connect(broker);
            return None;
        };
        // A request that waited in the connection could be sent after a promotion has begun.
        let throttled_until = route.connection.as_ref()?.throttled_until();
        if throttled_until.is_some_and(|until| until > now) {
            return throttled_until;
        }
        let options = &self.shared.options;
        while route.in_flight.len() < options.max_in_flight {
            let first = route.first.take();
            let skipped = ids.iter().position(|id| Some(*id) == first);
            ids.rotate_left(skipped.unwrap_or(0));
            let (mut taken, mut bytes) = (BTreeMap::new(), 0);
            for id in &ids {
                if bytes >= options.request_bytes {
                    route.first = Some(*id);
                    break;
                }
                if let Some(target) = self.targets.get_mut(id)
                    && let Some((number, records)) = target.queue.take(route.serial, now)
                {
                    bytes += records.len();
                    let item = Item {
                        topic: Arc::clone(target.partition.topic()),
                        source_id: target.source_id,
                        index: id.partition,
                        records,
                    };
                    taken.insert((*id, number), item);
                }
            }
            if taken.is_empty() {
                break;
            }
            let (numbers, items) = taken.into_iter().unzip();
            route.in_flight.push_back(numbers);
            // If the task has ended, its last event is on its way.
            drop(route.requests.send(items));
        }
        None
    }

    fn connect(&mut self, broker: i32) {
        self.serial += 1;
        let (shared, mirror) = (Arc::clone(&self.shared), Arc::clone(&self.mirror));
        let (serial, report) = (self.serial, self.report.clone());
        let (requests, queued) = mpsc::unbounded_channel();
        let task = self.tasks.spawn(async move {
            // This fails only while the sender ends.
            let report = |event| drop(report.send(event));
            let Shared {
                context, options, ..
            } = &*shared;
            let open = async {
                let source = (context.sources.named(&context.metadata.image(), &mirror)).await?;
                Ok::<_, SourceError>(source.client().own_connection(broker).await?)
            };
            let serve = async {
                let connection = Arc::new(within(options.request_timeout, open).await?);
                report(Event::Connected(broker, serial, Arc::clone(&connection)));
                let answer = |outcomes| report(Event::Answered(broker, serial, outcomes));
                route::serve(&connection, queued, options, answer).await
            };
            if let Err(why) = serve.await {
                report(Event::Failed(broker, serial, why));
            }
        });
        let route = Route {
            serial,
            connection: None,
            requests,
            in_flight: VecDeque::new(),
            first: None,
            task,
        };
        self.routes.insert(broker, route);
    }

    fn look_up(&mut self, now: Instant) {
        if std::mem::replace(&mut self.is_looking_up, true) {
            return;
        }
        self.looked_up_at = Some(now);
        // Also idle partitions, so that their next batch need not wait for a lookup.
        let is_kept = |it: &Target| !it.queue.is_empty() || it.partition.mirror_position().is_ok();
        self.targets.retain(|_, target| is_kept(target));
        let topics = self
            .targets
            .values()
            .map(|it| Arc::clone(it.partition.topic()));
        let lookup = self.leaders.lookup(topics.collect());
        let (shared, mirror) = (Arc::clone(&self.shared), Arc::clone(&self.mirror));
        let report = self.report.clone();
        self.tasks.spawn(async move {
            let (options, image) = (&shared.options, shared.context.metadata.image());
            let sources = &shared.context.sources;
            let response = lookup.send(sources, &image, &mirror, options.metadata_timeout);
            let response = within(options.request_timeout, response).await;
            // This fails only while the sender ends.
            drop(report.send(Event::LookedUp(response)));
        });
    }

    fn handle(&mut self, event: Event, now: Instant) {
        match event {
            Event::LookedUp(Ok(response)) => {
                (self.is_looking_up, self.lookup_error) = (false, None);
                self.leaders.update(response);
                self.leave_old_leaders(now);
            }
            Event::LookedUp(Err(why)) => {
                (self.is_looking_up, self.lookup_error) = (false, Some(why));
            }
            Event::Connected(broker, serial, connection) => {
                if let Some(route) = self.route(broker, serial) {
                    route.connection = Some(connection);
                }
            }
            Event::Answered(broker, serial, outcomes) => {
                let route = self.route(broker, serial);
                let batches = route.and_then(|route| route.in_flight.pop_front());
                for ((id, number), outcome) in batches.into_iter().flatten().zip(outcomes) {
                    let Some(target) = self.targets.get_mut(&id) else {
                        continue;
                    };
                    let (queue, backoff) = (&mut target.queue, self.shared.options.backoff);
                    match outcome.map(|forwarded| queue.succeed(number, forwarded)) {
                        Ok(Some(header)) => {
                            let mut totals = self.shared.totals.lock();
                            totals.bytes += header.size() as u64;
                            totals.records += u64::try_from(header.count).unwrap_or(0);
                        }
                        Ok(None) => {}
                        Err(failure) => queue.fail(number, failure, backoff, now),
                    }
                }
            }
            Event::Failed(broker, serial, why) => {
                if self.route(broker, serial).is_some() {
                    self.close(broker, &why.to_string(), now);
                }
            }
        }
    }

    fn route(&mut self, broker: i32, serial: u64) -> Option<&mut Route> {
        self.routes
            .get_mut(&broker)
            .filter(|it| it.serial == serial)
    }

    /// A broker that has lost all its leaderships may never answer.
    fn leave_old_leaders(&mut self, now: Instant) {
        let is_used = |broker: i32| {
            let mut targets = self.targets.values();
            targets.any(|it| it.broker(&self.leaders) == Ok(broker))
        };
        let unused: Vec<i32> = self
            .routes
            .keys()
            .copied()
            .filter(|it| !is_used(*it))
            .collect();
        for broker in unused {
            self.close(
                broker,
                "the partition has another leader at the source",
                now,
            );
        }
    }

    fn close(&mut self, broker: i32, why: &str, now: Instant) {
        let Some(route) = self.routes.remove(&broker) else {
            return;
        };
        route.task.abort();
        let backoff = self.shared.options.backoff;
        for target in self.targets.values_mut() {
            target.queue.lose(route.serial, why, backoff, now);
            if target.queue.is_ready(now) && target.broker(&self.leaders) == Ok(broker) {
                target.queue.delay(why.to_owned(), backoff, now);
            }
        }
    }
}
