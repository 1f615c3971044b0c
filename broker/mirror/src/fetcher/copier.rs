//! The task that copies the partitions of one mirror. It only decides: whatever waits is a task of
//! its own, and comes back as an event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_base::io::propagate_panic;
use chronik_core::stream::TopicSettings as _;
use kafka_wire::{FetchResponse, MetadataResponse};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::check::{Check, CheckTarget};
use super::comparison::ComparisonResult;
use super::delivery::{DeliveryResult, deliver};
use super::link::{Connections, Link};
use super::proposals::{MAX_PROPOSALS, Outcomes, propose_all};
use super::slot::{Phase, Slot, Slots};
use super::{RetryReason, Shared};
use crate::source::leaders::{Leaders, NoLeader};
use crate::source::within;

enum Event {
    LookedUp(Result<MetadataResponse, RetryReason>),
    Checked(
        TopicPartition,
        CheckTarget,
        Result<ComparisonResult, RetryReason>,
    ),
    Proposed(Outcomes),
    /// The broker and the serial of a link, and the end of its task.
    Link(i32, u64, Result<LinkStep, RetryReason>),
}

enum LinkStep {
    Connected(Connections),
    Fetched(FetchResponse),
    Delivered(Vec<DeliveryResult>),
}

pub(super) struct Copier {
    shared: Arc<Shared>,
    mirror: Arc<str>,
    /// What the responses of all links may take together.
    memory_bytes: usize,
    leaders: Leaders,
    links: BTreeMap<i32, Link>,
    tasks: JoinSet<Event>,
    /// The last number for a link, a check or a response.
    serial: u64,
    is_looking_up: bool,
    looked_up_at: Option<Instant>,
    is_proposing: bool,
    maintain_at: Instant,
}

impl Copier {
    pub(super) fn new(shared: Arc<Shared>, mirror: Arc<str>) -> Self {
        let context = &shared.context;
        let pools = context.settings.pool_sizes(&context.metadata.image());
        Self {
            memory_bytes: pools.wal_queue_bytes,
            shared,
            mirror,
            leaders: Leaders::default(),
            links: BTreeMap::new(),
            tasks: JoinSet::new(),
            serial: 0,
            is_looking_up: false,
            looked_up_at: None,
            is_proposing: false,
            maintain_at: Instant::now(),
        }
    }

    pub(super) async fn run(mut self, slots: Arc<Mutex<Slots>>) {
        let mut images = self.shared.context.metadata.subscribe();
        loop {
            let wake_at = self.advance(&mut slots.lock(), Instant::now());
            tokio::select! {
                biased;
                changed = images.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = Instant::now();
                    self.maintain(&mut slots.lock(), now);
                    // The replicas get the image at the same time.
                    self.maintain_at = now + self.shared.options.backoff.min;
                }
                Some(first) = self.tasks.join_next() => {
                    let (mut slots, mut next) = (slots.lock(), Some(first));
                    while let Some(ended) = next {
                        if let Some(event) = propagate_panic(ended) {
                            self.handle(event, &mut slots, Instant::now());
                        }
                        next = self.tasks.try_join_next();
                    }
                }
                () = sleep_until(wake_at) => {}
            }
        }
    }

    /// Keeps a slot for each partition that this node leads, and a link for each broker that has any.
    fn maintain(&mut self, slots: &mut Slots, now: Instant) {
        let Shared {
            context, options, ..
        } = &*self.shared;
        let (image, mut before) = (context.metadata.image(), std::mem::take(slots));
        for (id, state) in image.topics_of_mirror(&self.mirror) {
            let topic = image.topic_by_id(id).filter(|_| !state.is_stopped());
            for (id, registration) in topic.into_iter().flat_map(|topic| topic.indexed()) {
                let is_led = registration.leader == Some(context.node);
                let Some(partition) = is_led.then(|| context.partitions.get(&id)).flatten() else {
                    continue;
                };
                let known = before.remove(&id);
                let mut slot = known
                    .filter(|slot| Arc::ptr_eq(&slot.partition, &partition))
                    .unwrap_or_else(|| Slot::new(partition, state.source_id, &self.leaders, now));
                slot.follow_metadata(&image, state, registration, now);
                let config = context.settings.log_config(&image, slot.partition.topic());
                let retention = config.retention_ms.filter(|_| config.cleanup_policy.delete);
                slot.source_retention = retention.map(Duration::from_millis);
                slot.maintain(options, now);
                slots.insert(id, slot);
            }
        }
        let is_used = |broker: i32| slots.values().any(|slot| slot.is_at(broker));
        self.links.retain(|broker, _| is_used(*broker));
        self.maintain_at = now + options.max_wait;
    }

    /// Begins all that is due. Returns when more will be.
    fn advance(&mut self, slots: &mut Slots, now: Instant) -> Instant {
        if self.maintain_at <= now {
            self.maintain(slots, now);
        }
        let shared = Arc::clone(&self.shared);
        // A partition has not failed while the first lookup of its leader is on its way.
        let unknown = self
            .is_looking_up
            .then(|| RetryReason::new(NoLeader::Unknown));
        for slot in slots.values_mut().filter(|slot| slot.is_copied) {
            if matches!(slot.phase, Phase::Waiting(until) if until <= now)
                && (unknown.is_none() || slot.leader.as_ref().err() != unknown.as_ref())
                && let Err(why) = self.begin_check(slot, now)
            {
                slot.set_back(why, &shared, now);
            }
        }
        self.begin_fetches(slots, now);
        self.begin_proposals(slots);
        let lookup_at = self.begin_lookup(slots, now);
        let pauses = slots.values().filter_map(|slot| match slot.phase {
            Phase::Waiting(until) => Some(until),
            _ => None,
        });
        let fetches = self.links.values().map(|link| link.next_at);
        let times = pauses
            .chain(fetches)
            .chain(lookup_at)
            .filter(|at| *at > now);
        times.fold(self.maintain_at, Instant::min)
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// The partition keeps waiting if its link is not ready.
    fn begin_check(&mut self, slot: &mut Slot, now: Instant) -> Result<(), RetryReason> {
        let (broker, serial) = (slot.leader.clone()?.broker, self.next_serial());
        let link = self.links.entry(broker).or_insert_with(|| {
            let (shared, mirror) = (Arc::clone(&self.shared), Arc::clone(&self.mirror));
            let connecting = self.tasks.spawn(async move {
                let opened = Connections::open(&shared, &mirror, broker).await;
                Event::Link(broker, serial, opened.map(LinkStep::Connected))
            });
            Link::new(broker, serial, connecting, now)
        });
        if let Some(connections) = &link.connections
            && let Ok(permit) = Arc::clone(&connections.checks).try_acquire_owned()
            && let Some(check) = Check::begin(slot, serial)?
        {
            let (id, about) = (slot.partition.id(), check.about);
            let probes = Arc::clone(&connections.probes);
            let timeout = self.shared.options.request_timeout;
            self.tasks.spawn(async move {
                let result = probes.lend(timeout, |it| check.run(it)).await;
                drop(permit);
                Event::Checked(id, about, result)
            });
        }
        Ok(())
    }

    fn begin_fetches(&mut self, slots: &mut Slots, now: Instant) {
        let memory_bytes = self.memory_bytes / self.links.len().max(1);
        let mut failed = Vec::new();
        for (&broker, link) in &mut self.links {
            match link.next_fetch(slots, memory_bytes, &self.shared, now) {
                Ok(None) => {}
                Ok(Some(fetch)) => {
                    let serial = link.serial;
                    link.task = Some(self.tasks.spawn(async move {
                        Event::Link(broker, serial, fetch.send().await.map(LinkStep::Fetched))
                    }));
                }
                Err(why) => failed.push((broker, why)),
            }
        }
        for (broker, why) in failed {
            self.fail_link(broker, &why, slots, now);
        }
    }

    /// Those that come up while a command is on its way go into the next one.
    fn begin_proposals(&mut self, slots: &mut Slots) {
        if self.is_proposing {
            return;
        }
        let proposals = slots.iter_mut().filter_map(|(id, slot)| {
            let Phase::Proposing(proposal) = slot.phase else {
                return None;
            };
            proposal.log(&self.mirror, &slot.partition);
            slot.phase = Phase::Proposed;
            Some((*id, proposal))
        });
        let proposals: Vec<_> = proposals.take(MAX_PROPOSALS).collect();
        if proposals.is_empty() {
            return;
        }
        self.is_proposing = true;
        let (shared, mirror) = (Arc::clone(&self.shared), Arc::clone(&self.mirror));
        self.tasks.spawn(async move {
            Event::Proposed(propose_all(&*shared.context.metadata, &mirror, proposals).await)
        });
    }

    /// Looks up the leaders from time to time, and once in each pause of a partition. Returns the
    /// time of the next lookup.
    fn begin_lookup(&mut self, slots: &Slots, now: Instant) -> Option<Instant> {
        if self.is_looking_up {
            return None;
        }
        let options = &self.shared.options;
        let copied = || slots.values().filter(|slot| slot.is_copied);
        let intervals = copied().map(|slot| match slot.phase {
            Phase::Waiting(until) if until > now => options.backoff.after(slot.failures),
            _ => options.metadata_interval,
        });
        let interval = intervals.min()?;
        let due_at = self.looked_up_at.map_or(now, |at| at + interval);
        if due_at > now {
            return Some(due_at);
        }
        let topics: BTreeSet<&Arc<str>> = copied().map(|slot| slot.partition.topic()).collect();
        let lookup = self.leaders.lookup(topics.into_iter().cloned().collect());
        let (shared, mirror) = (Arc::clone(&self.shared), Arc::clone(&self.mirror));
        (self.is_looking_up, self.looked_up_at) = (true, Some(now));
        self.tasks.spawn(async move {
            let (options, image) = (&shared.options, shared.context.metadata.image());
            let sources = &shared.context.sources;
            let response = lookup.send(sources, &image, &mirror, options.metadata_timeout);
            let response = within(options.request_timeout, response).await;
            Event::LookedUp(response.map_err(RetryReason::from))
        });
        None
    }

    fn handle(&mut self, event: Event, slots: &mut Slots, now: Instant) {
        let shared = Arc::clone(&self.shared);
        match event {
            Event::LookedUp(Ok(response)) => {
                self.is_looking_up = false;
                self.leaders.update(response);
                for slot in slots.values_mut() {
                    slot.follow_leaders(&self.leaders, now);
                }
            }
            Event::LookedUp(Err(why)) => {
                self.is_looking_up = false;
                // The others keep their leaders, and have errors of their own if those are gone.
                for slot in slots.values_mut().filter(|slot| slot.leader.is_err()) {
                    slot.leader = Err(why.clone());
                }
            }
            Event::Checked(id, about, result) => {
                if let Some(slot) = slots.get_mut(&id)
                    && matches!(slot.phase, Phase::Checking(it) if it == about.attempt)
                {
                    let phase = result.and_then(|it| about.conclude(it, slot, &shared, now));
                    slot.enter(phase, &shared, now);
                }
            }
            Event::Proposed(outcomes) => {
                self.is_proposing = false;
                for (id, outcome) in outcomes {
                    if let Some(slot) = slots.get_mut(&id)
                        && matches!(slot.phase, Phase::Proposed)
                    {
                        // The replica needs a moment to follow the metadata.
                        let waiting = Phase::Waiting(now + shared.options.min_interval);
                        slot.enter(outcome.map(|()| waiting), &shared, now);
                    }
                }
            }
            Event::Link(broker, serial, step) => {
                if let Err(why) = self.continue_link(broker, serial, step, slots, now) {
                    self.fail_link(broker, &why, slots, now);
                }
            }
        }
    }

    fn continue_link(
        &mut self,
        broker: i32,
        serial: u64,
        step: Result<LinkStep, RetryReason>,
        slots: &mut Slots,
        now: Instant,
    ) -> Result<(), RetryReason> {
        let (shared, turn) = (Arc::clone(&self.shared), self.next_serial());
        let Some(link) = self.links.get_mut(&broker).filter(|it| it.serial == serial) else {
            return Ok(());
        };
        link.task = None;
        match step? {
            LinkStep::Connected(connections) => link.connections = Some(connections),
            LinkStep::Fetched(response) => {
                let deliveries = link.on_response(response, turn, slots, &shared, now)?;
                if !deliveries.is_empty() {
                    let by_name = link.connection_by_name();
                    link.task = Some(self.tasks.spawn(async move {
                        let delivered = deliver(deliveries, by_name, &shared).await;
                        Event::Link(broker, serial, delivered.map(LinkStep::Delivered))
                    }));
                }
            }
            LinkStep::Delivered(all) => {
                for delivered in all {
                    if let Some(slot) = slots.get_mut(&delivered.id)
                        && let Some(cursor) = slot.cursor(delivered.attempt)
                    {
                        let phase = delivered.conclude(slot, cursor);
                        slot.enter(phase, &shared, now);
                    }
                }
            }
        }
        Ok(())
    }

    fn fail_link(&mut self, broker: i32, why: &RetryReason, slots: &mut Slots, now: Instant) {
        self.links.remove(&broker);
        for slot in slots.values_mut().filter(|slot| slot.is_at(broker)) {
            if !matches!(slot.phase, Phase::Waiting(until) if until > now) {
                slot.set_back(why.clone(), &self.shared, now);
            }
        }
    }
}
