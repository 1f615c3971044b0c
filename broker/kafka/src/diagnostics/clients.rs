//! The activity of each connection. A connection counts under a lock of its own, which only the
//! console takes besides, so Produce waits for no other connection.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::Principal;
use kafka_wire::{ApiVersionsRequest, KafkaRequest, ProduceRequest};
use parking_lot::Mutex;

use super::{Diagnostics, Meter, bounded};
use crate::api_spec::ApiSpec;

/// Further topics of a connection count only in its totals.
const MAX_TOPICS: usize = 64;
/// Closed connections that have written or read records are kept, because a script's producer would
/// never be seen otherwise.
const MAX_CLOSED: usize = 1000;
const CLOSED_RETENTION_MS: i64 = 5 * 60 * 1000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientIdentity {
    pub principal: Principal,
    pub address: IpAddr,
    pub listener: String,
    pub client_id: String,
    pub software: Option<String>,
}

/// The bytes of the records that a client has written and read.
#[derive(Debug, Clone, Copy, Default)]
pub struct TopicActivity {
    pub bytes_in: Meter,
    pub bytes_out: Meter,
}

/// What one connection has done.
#[derive(Debug)]
pub struct ClientActivity {
    pub identity: ClientIdentity,
    pub connected_at_ms: i64,
    pub closed_at_ms: Option<i64>,
    pub requests: Meter,
    pub throttled_ms: Meter,
    pub all_topics: TopicActivity,
    pub topics: Vec<(Arc<str>, TopicActivity)>,
}

impl ClientActivity {
    fn tick(&mut self) {
        self.requests.tick();
        self.throttled_ms.tick();
        let topics = self.topics.iter_mut().map(|(_, activity)| activity);
        for activity in topics.chain([&mut self.all_topics]) {
            activity.bytes_in.tick();
            activity.bytes_out.tick();
        }
    }

    fn count(&mut self, topic: &Arc<str>, add: impl Fn(&mut TopicActivity)) {
        add(&mut self.all_topics);
        if let Some((_, activity)) = self.topics.iter_mut().find(|(name, _)| name == topic) {
            add(activity);
        } else if self.topics.len() < MAX_TOPICS {
            let mut activity = TopicActivity::default();
            add(&mut activity);
            self.topics.push((Arc::clone(topic), activity));
        }
    }
}

type SharedActivity = Arc<Mutex<ClientActivity>>;

/// The connections of a node.
#[derive(Default)]
pub struct Clients(Mutex<ConnectionTable>);

#[derive(Default)]
struct ConnectionTable {
    next_id: u64,
    open: BTreeMap<u64, SharedActivity>,
    /// The oldest first.
    closed: VecDeque<SharedActivity>,
}

impl Clients {
    pub fn open_connections(&self) -> usize {
        self.0.lock().open.len()
    }

    /// Visits the open connections, and those that were closed lately.
    pub fn for_each(&self, mut visit: impl FnMut(&ClientActivity)) {
        self.all().iter().for_each(|it| visit(&it.lock()));
    }

    /// Advances all meters.
    pub fn tick(&self, now_ms: i64) {
        let is_recent = |closed_at_ms| now_ms - closed_at_ms < CLOSED_RETENTION_MS;
        let is_kept = |it: &SharedActivity| it.lock().closed_at_ms.is_some_and(is_recent);
        self.0.lock().closed.retain(is_kept);
        self.all().iter().for_each(|it| it.lock().tick());
    }

    fn all(&self) -> Vec<SharedActivity> {
        let table = self.0.lock();
        table.open.values().chain(&table.closed).cloned().collect()
    }
}

/// Records what one connection does. The connection counts as open until this is dropped.
pub(crate) struct ClientTracker {
    diagnostics: Arc<Diagnostics>,
    id: u64,
    activity: SharedActivity,
}

impl ClientTracker {
    pub(crate) fn new(
        diagnostics: &Arc<Diagnostics>,
        principal: Principal,
        address: IpAddr,
        listener: &str,
    ) -> Self {
        let activity = Arc::new(Mutex::new(ClientActivity {
            identity: ClientIdentity {
                principal,
                address,
                listener: listener.to_owned(),
                client_id: String::new(),
                software: None,
            },
            connected_at_ms: diagnostics.clock.wall_ms(),
            closed_at_ms: None,
            requests: Meter::default(),
            throttled_ms: Meter::default(),
            all_topics: TopicActivity::default(),
            topics: Vec::new(),
        }));
        let mut table = diagnostics.clients.0.lock();
        table.next_id += 1;
        let id = table.next_id;
        table.open.insert(id, Arc::clone(&activity));
        Self {
            diagnostics: Arc::clone(diagnostics),
            id,
            activity,
        }
    }

    /// The name and version of a client's library. Old versions of the request lack them.
    pub(crate) fn software_of(request: &ApiVersionsRequest) -> Option<String> {
        let name = request.client_software_name.as_str();
        let version = bounded(request.client_software_version.as_str());
        (!name.is_empty()).then(|| format!("{} {version}", bounded(name)))
    }

    pub(crate) fn set_software(&self, software: String) {
        self.activity.lock().identity.software = Some(software);
    }

    pub(crate) fn set_client_id(&self, client_id: &str) {
        self.activity.lock().identity.client_id = bounded(client_id);
    }

    pub(crate) fn request_finished(&self, api: &ApiSpec, latency: Duration) {
        self.activity.lock().requests.total += 1;
        if api.key == ProduceRequest::API_KEY.value() {
            self.diagnostics.produce_latency.record(latency);
        }
    }

    pub(crate) fn throttled(&self, time: Duration) {
        self.activity.lock().throttled_ms.total += time.as_millis() as u64;
    }

    pub(crate) fn produced(&self, topic: &Arc<str>, bytes: usize) {
        let mut activity = self.activity.lock();
        activity.count(topic, |it| it.bytes_in.total += bytes as u64);
    }

    pub(crate) fn fetched(&self, topic: &Arc<str>, bytes: usize) {
        if bytes > 0 {
            let mut activity = self.activity.lock();
            activity.count(topic, |it| it.bytes_out.total += bytes as u64);
        }
    }
}

impl Drop for ClientTracker {
    fn drop(&mut self) {
        let has_traffic = {
            let mut activity = self.activity.lock();
            activity.closed_at_ms = Some(self.diagnostics.clock.wall_ms());
            !activity.topics.is_empty()
        };
        let mut table = self.diagnostics.clients.0.lock();
        table.open.remove(&self.id);
        if has_traffic {
            if table.closed.len() == MAX_CLOSED {
                table.closed.pop_front();
            }
            table.closed.push_back(Arc::clone(&self.activity));
        }
    }
}

impl fmt::Debug for ClientTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTracker")
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::clock::SystemClock;

    use super::*;

    #[test]
    fn topics_and_closed_connections_are_bounded() {
        let diagnostics = Diagnostics::new(Arc::new(SystemClock::start()));
        let address = IpAddr::from([127, 0, 0, 1]);
        let connect =
            || ClientTracker::new(&diagnostics, Principal::anonymous(), address, "PLAINTEXT");
        let busy = connect();
        for topic in 0..100 {
            busy.produced(&topic.to_string().into(), 10);
        }
        for _ in 0..MAX_CLOSED + 5 {
            connect().fetched(&"t".into(), 1);
            drop(connect());
        }
        let clients = &diagnostics.clients;
        assert_eq!(
            (clients.open_connections(), clients.all().len()),
            (1, 1 + MAX_CLOSED)
        );
        clients.tick(diagnostics.clock.wall_ms() + CLOSED_RETENTION_MS);
        let mut left = Vec::new();
        clients.for_each(|it| left.push((it.topics.len(), it.all_topics.bytes_in.recent())));
        assert_eq!(left, [(MAX_TOPICS, 1000)]);
    }
}
