//! The fetches from one broker of the source. The next is sent when the last is appended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::BrokerConnection;
use chronik_protocol::ErrorCode;
use kafka_wire::{FetchRequest, FetchResponse};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::check::EMPTY_RESPONSES;
use super::delivery::Delivery;
use super::probes::{ProbeConnection, fetch_refusal, high_watermark, wire_size};
use super::session::{FETCH_BY_NAME, FetchSession, Position, WantedPartition};
use super::slot::{Phase, Slot, Slots};
use super::throttle::fetch_bytes;
use super::{RetryReason, Shared};
use crate::source::{existing_mirror, within};

/// How many partitions of a broker are checked at the same time.
const MAX_CHECKS: usize = 32;
/// The size of a link's first fetch. It grows only if the network is fast enough for the timeout.
const FIRST_FETCH_BYTES: usize = 1 << 20;
const MIN_FETCH_BYTES: usize = 64 << 10;
/// A source that names a longer throttle time is asked again on a new connection.
const MAX_THROTTLE_TIME: Duration = Duration::from_mins(10);

/// The connections of a link. Partitions are checked only after the first is open, and again after
/// it has failed. So no restart of the broker lies between a check and a fetch.
pub(super) struct Connections {
    pub(super) fetches: Arc<BrokerConnection>,
    pub(super) probes: Arc<ProbeConnection>,
    pub(super) checks: Arc<Semaphore>,
}

impl Connections {
    pub(super) async fn open(
        shared: &Shared,
        mirror: &str,
        broker: i32,
    ) -> Result<Self, RetryReason> {
        let context = &shared.context;
        let open = async {
            let mirror = existing_mirror(&context.metadata.image(), mirror)?;
            let sources = Arc::clone(&context.sources);
            let source = sources.of(&mirror).await?;
            Ok(Self {
                fetches: Arc::new(source.client().own_connection(broker).await?),
                probes: Arc::new(ProbeConnection::new(sources, mirror, broker)),
                checks: Arc::new(Semaphore::new(MAX_CHECKS)),
            })
        };
        within(shared.options.request_timeout, open).await
    }
}

/// A request that is ready to be sent.
pub(super) struct Fetch {
    connection: Arc<BrokerConnection>,
    request: FetchRequest,
    version: i16,
    timeout: Duration,
}

impl Fetch {
    pub(super) async fn send(self) -> Result<FetchResponse, RetryReason> {
        let send = async {
            Ok(self
                .connection
                .send_up_to(self.version, &self.request)
                .await?)
        };
        within(self.timeout, send).await
    }
}

pub(super) struct Link {
    broker: i32,
    /// Tells it from earlier links to the broker.
    pub(super) serial: u64,
    pub(super) connections: Option<Connections>,
    /// Connects, fetches or appends. It ends with the link.
    pub(super) task: Option<AbortHandle>,
    session: FetchSession,
    /// The earliest time for the next fetch.
    pub(super) next_at: Instant,
    window_bytes: usize,
    /// Of the last fetch.
    sent_at: Instant,
    max_bytes: usize,
    is_urgent: bool,
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Link {
    pub(super) fn new(broker: i32, serial: u64, connecting: AbortHandle, now: Instant) -> Self {
        Self {
            broker,
            serial,
            connections: None,
            task: Some(connecting),
            session: FetchSession::default(),
            next_at: now,
            window_bytes: FIRST_FETCH_BYTES,
            sent_at: now,
            max_bytes: 0,
            is_urgent: false,
        }
    }

    /// The next fetch, if one is due. `memory_bytes` is this link's share of the node's memory.
    pub(super) fn next_fetch(
        &mut self,
        slots: &Slots,
        memory_bytes: usize,
        shared: &Shared,
        now: Instant,
    ) -> Result<Option<Fetch>, RetryReason> {
        let is_due = self.task.is_none() && self.next_at <= now;
        let Some(connections) = self.connections.as_ref().filter(|_| is_due) else {
            return Ok(None);
        };
        let Shared {
            context, options, ..
        } = shared;
        let own = || slots.values().filter(|slot| slot.is_at(self.broker));
        // While a promotion waits for records, nothing else is fetched (mirroring rule 11).
        let is_urgent = own().any(|slot| {
            slot.is_stopping && matches!(slot.phase, Phase::Fetching(it) if slot.is_behind(it.end))
        });
        let fetched = own().filter(|slot| slot.is_stopping || !is_urgent);
        let wanted: Vec<WantedPartition<'_>> = fetched.filter_map(wanted).collect();
        if wanted.is_empty() {
            return Ok(None);
        }
        let rate = context
            .settings
            .mirror_throttled_rate(&context.metadata.image());
        let delay = shared.throttle.lock().delay(now, rate, is_urgent);
        if !delay.is_zero() {
            // The rate may change, or a promotion may begin.
            self.next_at = now + delay.min(options.max_wait);
            return Ok(None);
        }
        let limits = [options.max_bytes, self.window_bytes, fetch_bytes(rate)];
        let max_bytes = limits.into_iter().fold(memory_bytes, usize::min);
        let is_awaited = own().any(Slot::is_joining);
        let max_wait = options.max_wait / if is_awaited { 10 } else { 1 };
        let wants_session = wanted.len() >= options.min_session_partitions;
        let mut request = self.session.request(
            wanted,
            connections.fetches.version_of::<FetchRequest>()?,
            wire_size(options.partition_max_bytes),
            wants_session,
        );
        request.max_wait_ms = i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX);
        (request.min_bytes, request.max_bytes) = (1, wire_size(max_bytes));
        (self.sent_at, self.max_bytes, self.is_urgent) = (now, max_bytes, is_urgent);
        shared.totals.lock().fetches += 1;
        Ok(Some(Fetch {
            connection: Arc::clone(&connections.fetches),
            request,
            version: self.session.version(),
            timeout: options.request_timeout + max_wait,
        }))
    }

    /// The connection of the last fetch, if that named its topics by name.
    pub(super) fn connection_by_name(&self) -> Option<Arc<BrokerConnection>> {
        let connections = self.connections.as_ref()?;
        (self.session.version() <= FETCH_BY_NAME).then(|| Arc::clone(&connections.fetches))
    }

    /// Takes note of a response, and returns what is to be appended. `turn` grows with each call.
    pub(super) fn on_response(
        &mut self,
        response: FetchResponse,
        turn: u64,
        slots: &mut Slots,
        shared: &Shared,
        now: Instant,
    ) -> Result<Vec<Delivery>, RetryReason> {
        if response.error_code != 0 {
            return self
                .on_refusal(response.error_code, shared, now)
                .map(|()| Vec::new());
        }
        self.session.answered(&response);
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let bytes = partitions.map(|it| it.records.as_deref().map_or(0, <[u8]>::len));
        let has_room = self.pace(bytes.sum(), shared, now);
        let (mut deliveries, mut named) = (Vec::new(), BTreeSet::new());
        for topic in response.responses {
            let key = (topic.topic, topic.topic_id);
            for data in topic.partitions {
                let found = self.session.find(&key, data.partition_index);
                let Some((id, position)) = found.filter(|(id, _)| named.insert(*id)) else {
                    continue;
                };
                let Some(slot) = slots.get_mut(&id) else {
                    continue;
                };
                let Some(cursor) = slot.cursor(position.attempt) else {
                    continue;
                };
                if data.error_code == 0 && data.diverging_epoch.end_offset >= 0 {
                    let why = RetryReason::new("the source reports that the log diverges");
                    slot.set_back(why, shared, now);
                    continue;
                }
                match high_watermark(&data) {
                    Ok(end) => slot.lag.reported(now, end),
                    Err(why) => {
                        slot.set_back(why, shared, now);
                        continue;
                    }
                }
                if data.records.as_ref().is_some_and(|it| !it.is_empty()) {
                    slot.turn = turn;
                }
                deliveries.extend(Delivery::new(slot, cursor, data, shared, now));
            }
        }
        if response.throttle_time_ms <= 0 {
            self.note_idle(turn, has_room, slots, shared, now);
        }
        Ok(deliveries)
    }

    fn on_refusal(&mut self, code: i16, shared: &Shared, now: Instant) -> Result<(), RetryReason> {
        const OF_SESSIONS: [ErrorCode; 3] = [
            ErrorCode::FetchSessionIdNotFound,
            ErrorCode::InvalidFetchSessionEpoch,
            ErrorCode::FetchSessionTopicIdError,
        ];
        if !OF_SESSIONS.iter().any(|it| it.code() == code) {
            return Err(fetch_refusal(code));
        }
        self.session.reset();
        self.next_at = now + shared.options.backoff.min;
        Ok(())
    }

    /// Decides the time and the size of the next fetch. Returns whether the response had room for more.
    fn pace(&mut self, bytes: usize, shared: &Shared, now: Instant) -> bool {
        let options = &shared.options;
        shared.throttle.lock().charge(bytes, self.is_urgent);
        let (has_room, took) = (bytes < self.max_bytes / 2, now - self.sent_at);
        if took > options.max_wait + options.request_timeout / 2 {
            self.window_bytes = (self.max_bytes / 2).max(MIN_FETCH_BYTES);
        } else if !has_room && took < options.request_timeout / 8 {
            self.window_bytes = self.window_bytes.max(self.max_bytes.saturating_mul(2));
        }
        // A few larger responses cost much less than many small ones.
        self.next_at = now;
        if has_room {
            self.next_at = self.sent_at + options.min_interval;
        }
        if let Some(until) = (self.connections.as_ref()).and_then(|it| it.fetches.throttled_until())
        {
            self.next_at = self.next_at.max(until.min(now + MAX_THROTTLE_TIME));
        }
        has_room
    }

    /// Looks at the partitions that got no records.
    fn note_idle(
        &mut self,
        turn: u64,
        has_room: bool,
        slots: &mut Slots,
        shared: &Shared,
        now: Instant,
    ) {
        let mut is_any_starved = false;
        for (id, position) in self.session.partitions() {
            let Some(slot) = slots.get_mut(&id).filter(|slot| slot.turn != turn) else {
                continue;
            };
            let Some(cursor) = slot.cursor(position.attempt) else {
                continue;
            };
            slot.lag.confirmed(now);
            if !slot.is_behind(cursor.end) {
                slot.recover();
            } else if has_room {
                slot.empty_responses += 1;
            }
            // Its next batch is larger than a partition's share, or compaction has removed it.
            if slot.empty_responses >= EMPTY_RESPONSES {
                is_any_starved = true;
                if slot.delete_retention(&shared.options).is_some() {
                    slot.restart(now);
                } else {
                    slot.empty_responses = 0;
                }
            }
        }
        // A full request begins with those that have waited longest, and the first batch has any size.
        if is_any_starved {
            self.session.reset();
        }
    }
}

fn wanted(slot: &Slot) -> Option<WantedPartition<'_>> {
    let Phase::Fetching(cursor) = &slot.phase else {
        return None;
    };
    Some(WantedPartition {
        id: slot.partition.id(),
        name: slot.partition.topic(),
        source_id: slot.source_id,
        position: Position {
            attempt: cursor.attempt,
            source_epoch: slot.source_epoch(),
            offset: cursor.next,
            last_epoch: cursor.last_epoch,
        },
        turn: slot.turn,
    })
}
