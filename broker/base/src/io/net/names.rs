//! Resolves the names of peers, so that slow or dead DNS does not delay connections to known addresses.
//!
//! Each call starts a lookup, because a peer that restarts may have a new address. The lookup has a thread of
//! its own and outlives the caller's timeout, so that a later call gets its result. All ports of a host share the
//! result, so a node's first replication link uses the address that its Raft connection has found.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a call waits for a lookup if an earlier one has found addresses.
const PATIENCE: Duration = Duration::from_millis(100);
/// A lookup that takes this long is worth a warning.
const SLOW_LOOKUP: Duration = Duration::from_millis(500);
/// Limits the remembered names, and so the threads.
const MAX_NAMES: usize = 1024;

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;
/// The result of a lookup, for all calls that wait for it.
type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// The last addresses of each host, and the lookups that are running.
pub(super) struct Resolver {
    lookup: Box<Lookup>,
    patience: Duration,
    names: Mutex<BTreeMap<String, Name>>,
}

struct Name {
    /// Of the last lookup that has succeeded.
    addresses: Vec<SocketAddr>,
    running: Option<watch::Receiver<Option<Found>>>,
    started_at: Instant,
    /// How long the last lookup took.
    duration: Duration,
    has_failed: bool,
}

impl Resolver {
    /// Asks the resolver of the operating system.
    pub(super) fn of_system() -> Arc<Self> {
        let lookup = |host: &str| Ok((host, 0).to_socket_addrs()?.collect());
        Self::new(Box::new(lookup), PATIENCE)
    }

    fn new(lookup: Box<Lookup>, patience: Duration) -> Arc<Self> {
        Arc::new(Self {
            lookup,
            patience,
            names: Mutex::default(),
        })
    }

    /// The addresses of `host:port`. They are those of an earlier lookup if this one is slow or fails.
    pub(super) async fn resolve(self: &Arc<Self>, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let port = port.parse().map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, "the address has no valid port")
        })?;
        let mut found = self.resolve_host(host).await?;
        for address in &mut found {
            address.set_port(port);
        }
        Ok(found)
    }

    /// The addresses in the result have no port yet.
    async fn resolve_host(self: &Arc<Self>, host: &str) -> io::Result<Vec<SocketAddr>> {
        let (mut running, known, patience) = self.look_up(host)?;
        let found = async {
            let found = running.wait_for(Option::is_some).await.ok()?;
            found.clone()
        };
        if !known.is_empty() {
            let found = timeout(patience, found).await.ok().flatten();
            return Ok(found.and_then(Result::ok).unwrap_or(known));
        }
        let found = found.await.expect("a lookup sends its result");
        found.map_err(|why| io::Error::new(why.kind(), format!("cannot resolve the name: {why}")))
    }

    /// Starts a lookup, unless one is running. Returns it, the known addresses, and how long it is worth
    /// waiting for.
    fn look_up(
        self: &Arc<Self>,
        host: &str,
    ) -> io::Result<(watch::Receiver<Option<Found>>, Vec<SocketAddr>, Duration)> {
        let mut names = self.names.lock();
        if names.len() >= MAX_NAMES && !names.contains_key(host) {
            let idle = names.iter().filter(|(_, it)| it.running.is_none());
            let (oldest, _) = (idle.min_by_key(|(_, it)| it.started_at))
                .ok_or_else(|| io::Error::other("too many DNS lookups are running"))?;
            let oldest = oldest.clone();
            names.remove(&oldest);
        }
        let name = names.entry(host.to_owned()).or_insert_with(|| Name {
            addresses: Vec::new(),
            running: None,
            started_at: Instant::now(),
            duration: Duration::ZERO,
            has_failed: false,
        });
        let running = if let Some(running) = &name.running {
            running.clone()
        } else {
            let (result, running) = watch::channel(None);
            let (this, host) = (Arc::clone(self), host.to_owned());
            let thread = std::thread::Builder::new().name("dns".to_owned());
            thread.spawn(move || {
                let found = (this.lookup)(&host).map_err(Arc::new);
                this.remember(&host, &found);
                result.send_replace(Some(found));
            })?;
            name.started_at = Instant::now();
            name.running.insert(running).clone()
        };
        let patience = if name.duration > self.patience {
            Duration::ZERO
        } else {
            self.patience.saturating_sub(name.started_at.elapsed())
        };
        Ok((running, name.addresses.clone(), patience))
    }

    fn remember(&self, host: &str, found: &Found) {
        let mut names = self.names.lock();
        let name = names.get_mut(host).expect("it stays during a lookup");
        name.running = None;
        let duration = name.started_at.elapsed();
        let was_slow = std::mem::replace(&mut name.duration, duration) >= SLOW_LOOKUP;
        let had_failed = std::mem::replace(&mut name.has_failed, found.is_err());
        if let Ok(addresses) = found {
            name.addresses.clone_from(addresses);
        }
        let is_known = !name.addresses.is_empty();
        drop(names);
        if duration >= SLOW_LOOKUP && !was_slow {
            tracing::warn!(
                host,
                ms = duration.as_millis() as u64,
                "a DNS lookup was slow; connections use the last known address meanwhile"
            );
        }
        // No warning: on Kubernetes a name is gone whenever its pod restarts.
        if let Err(why) = found
            && is_known
            && !had_failed
        {
            tracing::info!(host, %why, "a DNS lookup has failed; connections use the last known address");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;

    const NAME: &str = "node:1";
    const FOR_EVER: Duration = Duration::from_hours(1);

    fn address(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, host], 1))]
    }

    /// Each lookup waits for an answer from the test. `None` lets it fail.
    fn scripted(patience: Duration) -> (Arc<Resolver>, mpsc::Sender<Option<u8>>) {
        let (answers, received) = mpsc::channel::<Option<u8>>();
        let received = Mutex::new(received);
        let lookup = move |_: &str| {
            let answer = received.lock().recv().ok().flatten();
            (answer.map(address)).ok_or_else(|| io::Error::other("no such name"))
        };
        (Resolver::new(Box::new(lookup), patience), answers)
    }

    /// Answers the running lookup, and waits for its end.
    async fn finish_lookup(resolver: &Resolver, answers: &mpsc::Sender<Option<u8>>, host: u8) {
        let running = resolver.names.lock()["node"].running.clone();
        let mut running = running.expect("a lookup is running");
        answers.send(Some(host)).unwrap();
        running.wait_for(Option::is_some).await.unwrap();
    }

    #[tokio::test]
    async fn a_new_address_is_used_at_once_and_outlasts_failed_lookups() {
        let (resolver, answers) = scripted(FOR_EVER);
        answers.send(None).unwrap();
        let error = resolver.resolve(NAME).await.unwrap_err();
        assert_eq!(error.to_string(), "cannot resolve the name: no such name");
        for (answer, expected) in [(Some(1), 1), (Some(2), 2), (None, 2), (None, 2)] {
            answers.send(answer).unwrap();
            assert_eq!(resolver.resolve(NAME).await.unwrap(), address(expected));
        }
    }

    #[tokio::test]
    async fn a_slow_lookup_outlives_its_call_and_delays_no_later_one() {
        let (resolver, answers) = scripted(Duration::ZERO);
        assert!(resolver.resolve(NAME).now_or_never().is_none());
        finish_lookup(&resolver, &answers, 1).await;
        // All of these share one lookup, which would otherwise not be the one that gets the answer.
        for _ in 0..3 {
            assert_eq!(resolver.resolve(NAME).await.unwrap(), address(1));
        }
        finish_lookup(&resolver, &answers, 2).await;
        assert_eq!(resolver.resolve(NAME).await.unwrap(), address(2));
    }

    #[tokio::test]
    async fn another_port_of_a_known_host_does_not_wait_for_a_lookup() {
        let (resolver, answers) = scripted(Duration::ZERO);
        answers.send(Some(7)).unwrap();
        resolver.resolve(NAME).await.unwrap();
        let found = timeout(Duration::from_secs(10), resolver.resolve("node:2")).await;
        assert_eq!(found.unwrap().unwrap(), ["127.0.0.7:2".parse().unwrap()]);
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_lookup_and_the_names_are_limited() {
        let (resolver, answers) = scripted(FOR_EVER);
        assert_eq!(resolver.resolve("127.0.0.9:1").await.unwrap(), address(9));
        for number in 0..=MAX_NAMES {
            answers.send(Some(1)).unwrap();
            resolver.resolve(&format!("n{number}:1")).await.unwrap();
        }
        let names = resolver.names.lock();
        assert!(names.len() == MAX_NAMES && !names.contains_key("n0"));
    }
}
