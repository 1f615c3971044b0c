//! The clients of this node, and what they were refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_console::facts::{Client, ClientTopic, Refusal, RefusalKind};
use chronik_kafka::diagnostics::{self, ClientActivity, ClientIdentity, Meter};

use crate::console_backend::NodeBackend;

const MAX_CLIENTS: usize = 5000;

/// The connections with one identity.
#[derive(Default)]
struct ClientTotals {
    client: Client,
    topics: BTreeMap<Arc<str>, ClientTopic>,
}

impl ClientTotals {
    /// The meters span this many `seconds`.
    fn add(&mut self, activity: &ClientActivity, seconds: f64) {
        let rate = |meter: &Meter| meter.recent() as f64 / seconds;
        let client = &mut self.client;
        client.connections += u32::from(activity.closed_at_ms.is_none());
        if client.connected_at_ms == 0 || activity.connected_at_ms < client.connected_at_ms {
            client.connected_at_ms = activity.connected_at_ms;
        }
        client.request_rate += rate(&activity.requests);
        client.bytes_in += rate(&activity.all_topics.bytes_in);
        client.bytes_out += rate(&activity.all_topics.bytes_out);
        client.throttled = (rate(&activity.throttled_ms) / 1000.0).clamp(client.throttled, 1.0);
        for (name, of_topic) in &activity.topics {
            let topic = self.topics.entry(Arc::clone(name)).or_default();
            topic.bytes_in += rate(&of_topic.bytes_in);
            topic.bytes_out += rate(&of_topic.bytes_out);
            topic.total_bytes_in += of_topic.bytes_in.total;
            topic.total_bytes_out += of_topic.bytes_out.total;
        }
    }

    fn finish(self, node: i32, identity: ClientIdentity) -> Client {
        let topics = self.topics.into_iter().map(|(name, totals)| ClientTopic {
            topic: name.to_string(),
            ..totals
        });
        Client {
            node,
            principal: identity.principal.to_string(),
            address: identity.address.to_string(),
            listener: identity.listener,
            client_id: identity.client_id,
            software: identity.software,
            topics: topics.collect(),
            ..self.client
        }
    }
}

impl NodeBackend {
    /// The busiest first.
    pub(super) fn clients(&self, topic: Option<&str>) -> Vec<Client> {
        let seconds = self.traffic.lock().seconds();
        let mut totals: BTreeMap<ClientIdentity, ClientTotals> = BTreeMap::new();
        self.diagnostics.clients.for_each(|activity| {
            if topic.is_none_or(|topic| activity.topics.iter().any(|it| &*it.0 == topic)) {
                totals
                    .entry(activity.identity.clone())
                    .or_default()
                    .add(activity, seconds);
            }
        });
        let node = self.broker.node.get();
        let clients = totals
            .into_iter()
            .map(|(identity, it)| it.finish(node, identity));
        let mut clients: Vec<_> = clients.collect();
        clients.sort_by(|a, b| (b.bytes_in + b.bytes_out).total_cmp(&(a.bytes_in + a.bytes_out)));
        clients.truncate(MAX_CLIENTS);
        clients
    }

    pub(super) fn refusals(&self) -> Vec<Refusal> {
        let refusals = self.diagnostics.refusals.list().into_iter();
        let refusals = refusals.map(|(refusal, count)| Refusal {
            node: self.broker.node.get(),
            kind: match refusal.kind {
                diagnostics::RefusalKind::Connection => RefusalKind::Connection,
                diagnostics::RefusalKind::Login => RefusalKind::Login,
                diagnostics::RefusalKind::Operation => RefusalKind::Operation,
            },
            principal: refusal.principal.clone(),
            address: refusal.address.to_string(),
            listener: refusal.listener.clone(),
            client_id: refusal.client_id.clone(),
            attempt: refusal.attempt.clone(),
            cause: refusal.cause.clone(),
            count: count.count,
            first_ms: count.first_ms,
            last_ms: count.last_ms,
        });
        refusals.collect()
    }
}
