//! The network between the simulated machines. Streams deliver their bytes in order and with a
//! delay, and deliver nothing while a link is cut.
//!
//! It behaves like TCP: bytes that a cut has held back arrive after the cut. If a process dies, its
//! connections are reset. If a machine loses power, its connections are silent, and are reset when
//! it is back. So nodes need heartbeats of their own to notice such a failure earlier.

mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::net::{Connection, Listener, Network, NetworkFuture};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use self::stream::{ByteQueue, SimStream};
use super::trace::Trace;

/// The port for the metadata plane.
pub(super) const METADATA_PORT: u16 = 9391;
/// The port for WAL streaming.
pub(super) const WAL_PORT: u16 = 9291;
/// How long a connection attempt waits before it is retried because there was no answer.
const DIAL_RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// Number of attempts after which a connection fails.
const MAX_DIAL_ATTEMPTS: u32 = 60;
/// TCP sends a lost packet again after this time, which doubles with each further loss.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);

/// What happens to the messages between one machine and the others, besides their latency.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Uplink {
    pub(super) delay: Duration,
    pub(super) loss_percent: u32,
}

/// The delay of messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct Latency {
    pub(super) min_us: u64,
    /// Maximum random addition to `min_us`.
    pub(super) jitter_us: u64,
    /// One in so many messages is late. 0 for none.
    pub(super) late_one_in: u32,
    /// Maximum additional delay of a late message.
    pub(super) max_late_ms: u64,
}

/// Identifies one run of the node on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProcessId {
    pub(super) machine: i32,
    /// The number of starts of the machine's node, this one included.
    pub(super) start: u64,
}

/// A connection. Side 0 has dialled, and side 1 has accepted.
struct SimConnection {
    processes: [ProcessId; 2],
    /// The port that was dialled.
    port: u16,
    /// Whether each side was closed, or its process has ended.
    closed: [bool; 2],
    /// The bytes that each side has written.
    written: [ByteQueue; 2],
}

/// How one side of a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CloseKind {
    /// The process closes it. The other side reads the end of the stream.
    Orderly,
    /// The process has ended. The other side reads an error.
    Reset,
    /// The machine has lost power. The other side notices nothing.
    Silent,
}

type ListenAddress = (i32, u16);
type SimListeners = BTreeMap<ListenAddress, (ProcessId, mpsc::UnboundedSender<Connection>)>;

struct NetworkState {
    rng: SmallRng,
    trace: Trace,
    latency: Latency,
    /// Additional delay of what gRPC servers send.
    grpc_response_delay: Duration,
    machines_without_power: BTreeSet<i32>,
    running_processes: BTreeSet<ProcessId>,
    /// Cut links: from machine, to machine, and the port of the affected connections.
    cuts: BTreeSet<(i32, i32, u16)>,
    uplinks: BTreeMap<i32, Uplink>,
    listeners: SimListeners,
    connections: BTreeMap<u64, SimConnection>,
    last_connection: u64,
}

/// The network of all machines. Clones share it.
#[derive(Clone)]
pub(super) struct SimNetwork(Arc<Mutex<NetworkState>>);

impl NetworkState {
    /// Returns the random delay of the next message.
    fn delay(&mut self) -> Duration {
        let Latency {
            min_us,
            jitter_us,
            late_one_in,
            max_late_ms,
        } = self.latency;
        let is_late = late_one_in > 0 && self.rng.random_range(0..late_one_in) == 0;
        let late_us = if is_late {
            self.rng.random_range(0..=max_late_ms) * 1000
        } else {
            0
        };
        Duration::from_micros(min_us + self.rng.random_range(0..=jitter_us) + late_us)
    }

    /// Returns the delay of the next bytes that one side of a connection writes, and how often they are lost.
    fn write_delay(&mut self, connection: u64, side: usize) -> (Duration, u32) {
        let mut delay = self.delay();
        let Some(known) = self.connections.get(&connection) else {
            return (delay, 0);
        };
        if side == 1 && known.port == METADATA_PORT {
            delay += self.grpc_response_delay;
        }
        let (uplink_delay, losses) = self.cross_uplinks(known.processes.map(|it| it.machine));
        (delay + uplink_delay, losses)
    }

    /// The additional delay of a packet between two machines, and how often it is lost.
    fn cross_uplinks(&mut self, [one, other]: [i32; 2]) -> (Duration, u32) {
        let uplink = self.uplinks.get(&one).or(self.uplinks.get(&other));
        let Some(uplink) = uplink.filter(|_| one != other) else {
            return (Duration::ZERO, 0);
        };
        let losses = (0..8).take_while(|_| self.rng.random_ratio(uplink.loss_percent, 100));
        let losses = losses.count() as u32;
        (
            uplink.delay + RETRANSMISSION_TIMEOUT * ((1 << losses) - 1),
            losses,
        )
    }

    fn is_cut(&self, from: i32, to: i32, port: u16) -> bool {
        self.cuts.contains(&(from, to, port))
    }

    /// Closes one side of a connection.
    fn close(&mut self, id: u64, side: usize, kind: CloseKind) {
        let delay = self.delay();
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.closed[side] = true;
        let written = &mut connection.written[side];
        if kind == CloseKind::Silent {
            written.is_silent = true;
        } else {
            written.end_after(delay, kind == CloseKind::Orderly);
        }
        connection.written.iter_mut().for_each(ByteQueue::wake);
        if connection.closed == [true, true] {
            self.connections.remove(&id);
        }
    }

    /// The connections, each with a side, whose process matches a condition.
    fn sides_of(&self, matches: impl Fn(ProcessId) -> bool) -> Vec<(u64, usize)> {
        let sides = self
            .connections
            .iter()
            .flat_map(|(id, connection)| [(*id, 0, connection), (*id, 1, connection)]);
        sides
            .filter(|(_, side, connection)| matches(connection.processes[*side]))
            .map(|(id, side, _)| (id, side))
            .collect()
    }

    fn wake_all(&mut self) {
        self.connections
            .values_mut()
            .flat_map(|connection| &mut connection.written)
            .for_each(ByteQueue::wake);
    }
}

impl SimNetwork {
    pub(super) fn new(seed: u64, latency: Latency, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            rng: SmallRng::seed_from_u64(seed),
            trace,
            latency,
            grpc_response_delay: Duration::ZERO,
            machines_without_power: BTreeSet::new(),
            running_processes: BTreeSet::new(),
            cuts: BTreeSet::new(),
            uplinks: BTreeMap::new(),
            listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            last_connection: 0,
        })))
    }

    /// Connects a new process to the network. If its machine was without power, the old connections
    /// of the machine are reset now.
    pub(super) fn attach(&self, process: ProcessId) -> Arc<dyn Network> {
        let mut net = self.0.lock();
        net.running_processes.insert(process);
        if net.machines_without_power.remove(&process.machine) {
            let is_old = |other: ProcessId| other.machine == process.machine && other != process;
            for (id, side) in net.sides_of(is_old) {
                if let Some(connection) = net.connections.get_mut(&id) {
                    connection.written[side].discard();
                }
                net.close(id, side, CloseKind::Reset);
            }
        }
        drop(net);
        Arc::new(ProcessNetwork {
            net: self.clone(),
            process,
        })
    }

    /// Ends the connections of a process that has ended, or whose machine has lost power.
    pub(super) fn detach(&self, process: ProcessId, power_loss: bool) {
        let mut net = self.0.lock();
        net.running_processes.remove(&process);
        if power_loss {
            net.machines_without_power.insert(process.machine);
        }
        let listeners = std::mem::take(&mut net.listeners);
        let (removed, kept): (SimListeners, SimListeners) = listeners
            .into_iter()
            .partition(|(_, (listening, _))| *listening == process);
        net.listeners = kept;
        for (id, side) in net.sides_of(|other| other == process) {
            let kind = if power_loss {
                CloseKind::Silent
            } else {
                CloseKind::Reset
            };
            net.close(id, side, kind);
        }
        drop(net);
        // This drops the connections that were not accepted yet, which needs the lock.
        drop(removed);
    }

    /// Cuts the link from one machine to another, in this direction only.
    pub(super) fn cut(&self, from: i32, to: i32) {
        self.cut_port(from, to, METADATA_PORT);
        self.cut_port(from, to, WAL_PORT);
    }

    /// Cuts the link from one machine to another, but only for connections to this port. It does
    /// not matter which of the two machines has dialled.
    pub(super) fn cut_port(&self, from: i32, to: i32, port: u16) {
        self.0.lock().cuts.insert((from, to, port));
    }

    /// Ends the cuts between two machines for connections to this port.
    pub(super) fn heal_port(&self, one: i32, other: i32, port: u16) {
        let mut net = self.0.lock();
        net.cuts.remove(&(one, other, port));
        net.cuts.remove(&(other, one, port));
        net.wake_all();
    }

    /// Resets all connections. The bytes on their way are lost.
    pub(super) fn break_connections(&self) {
        let mut net = self.0.lock();
        for queue in net.connections.values_mut().flat_map(|it| &mut it.written) {
            queue.discard();
            queue.end_after(Duration::ZERO, false);
            queue.wake();
        }
    }

    /// Makes responses on the gRPC port slower than requests.
    pub(super) fn delay_grpc_responses(&self, delay: Duration) {
        self.0.lock().grpc_response_delay = delay;
    }

    pub(super) fn set_uplink(&self, machine: i32, uplink: Uplink) {
        self.0.lock().uplinks.insert(machine, uplink);
    }

    /// Ends all cuts, losses and additional delays.
    pub(super) fn heal(&self) {
        let mut net = self.0.lock();
        net.cuts.clear();
        net.uplinks.clear();
        net.grpc_response_delay = Duration::ZERO;
        net.wake_all();
    }

    pub(super) fn set_latency(&self, latency: Latency) {
        self.0.lock().latency = latency;
    }

    /// Returns the random delay of a client's message.
    pub(super) fn delay(&self) -> Duration {
        self.0.lock().delay()
    }
}

/// Parses an address like `node3:9391`.
fn parse(address: &str) -> io::Result<ListenAddress> {
    let invalid = || {
        let message = format!("{address} is not an address of the simulation");
        io::Error::new(io::ErrorKind::InvalidInput, message)
    };
    let (host, port) = address
        .strip_prefix("node")
        .and_then(|rest| rest.split_once(':'))
        .ok_or_else(invalid)?;
    Ok((
        host.parse().map_err(|_| invalid())?,
        port.parse().map_err(|_| invalid())?,
    ))
}

fn socket_address(machine: i32, port: u16) -> SocketAddr {
    SocketAddr::new(Ipv4Addr::new(10, 0, 0, machine as u8).into(), port)
}

/// The network as one process uses it.
struct ProcessNetwork {
    net: SimNetwork,
    process: ProcessId,
}

enum DialResult {
    /// The streams of the dialling and of the accepting process.
    Connected(SimStream, SimStream),
    Refused,
    NoAnswer,
}

impl ProcessNetwork {
    fn dial_once(&self, to: ListenAddress) -> DialResult {
        let mut net = self.net.0.lock();
        let (from_machine, (to_machine, port)) = (self.process.machine, to);
        let is_cut = net.is_cut(from_machine, to_machine, port)
            || net.is_cut(to_machine, from_machine, port);
        if is_cut
            || net.machines_without_power.contains(&to_machine)
            || !net.running_processes.contains(&self.process)
        {
            return DialResult::NoAnswer;
        }
        let Some((listening, _)) = net.listeners.get(&to) else {
            return DialResult::Refused;
        };
        let processes = [self.process, *listening];
        net.last_connection += 1;
        let id = net.last_connection;
        net.connections.insert(
            id,
            SimConnection {
                processes,
                port,
                closed: [false; 2],
                written: [ByteQueue::default(), ByteQueue::default()],
            },
        );
        drop(net);
        let stream = |side| SimStream::new(self.net.clone(), id, side);
        DialResult::Connected(stream(0), stream(1))
    }
}

impl Network for ProcessNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        Box::pin(async move {
            let address = parse(address)?;
            let (sender, accepted) = mpsc::unbounded_channel();
            let mut net = self.net.0.lock();
            if net.listeners.contains_key(&address) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            net.listeners.insert(address, (self.process, sender));
            Ok(Box::new(SimListener { address, accepted }) as Box<dyn Listener>)
        })
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        Box::pin(async move {
            let to = parse(address)?;
            for _ in 0..MAX_DIAL_ATTEMPTS {
                let round_trip = {
                    let mut net = self.net.0.lock();
                    let machines = [self.process.machine, to.0];
                    let mut one_way = || net.delay() + net.cross_uplinks(machines).0;
                    one_way() + one_way()
                };
                sleep(round_trip).await;
                match self.dial_once(to) {
                    DialResult::Connected(dialled, accepted) => {
                        let listener = self
                            .net
                            .0
                            .lock()
                            .listeners
                            .get(&to)
                            .map(|(_, listener)| listener.clone());
                        let accepted = Connection {
                            packets: Some(accepted.counter()),
                            stream: Box::new(accepted),
                            peer: socket_address(self.process.machine, 0),
                            identity: None,
                        };
                        let is_accepted =
                            listener.is_some_and(|listener| listener.send(accepted).is_ok());
                        let dialled = Connection {
                            packets: Some(dialled.counter()),
                            stream: Box::new(dialled),
                            peer: socket_address(to.0, to.1),
                            identity: None,
                        };
                        return if is_accepted {
                            Ok(dialled)
                        } else {
                            Err(io::ErrorKind::ConnectionRefused.into())
                        };
                    }
                    DialResult::Refused => return Err(io::ErrorKind::ConnectionRefused.into()),
                    DialResult::NoAnswer => sleep(DIAL_RETRY_INTERVAL).await,
                }
            }
            Err(io::ErrorKind::TimedOut.into())
        })
    }
}

struct SimListener {
    address: ListenAddress,
    accepted: mpsc::UnboundedReceiver<Connection>,
}

impl Listener for SimListener {
    fn local_addr(&self) -> SocketAddr {
        socket_address(self.address.0, self.address.1)
    }

    fn accept(&mut self) -> NetworkFuture<'_, Connection> {
        Box::pin(async move {
            match self.accepted.recv().await {
                Some(connection) => Ok(connection),
                // The process has ended, so nothing waits for this future any more.
                None => std::future::pending().await,
            }
        })
    }
}

/// The time of a message after `delay`, but not before the previous message of the stream.
fn arrival(delay: Duration, previous: Option<Instant>) -> Instant {
    let arrival = Instant::now() + delay;
    previous.map_or(arrival, |previous| previous.max(arrival))
}
