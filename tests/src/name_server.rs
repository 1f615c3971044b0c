//! A DNS server for the hosts of a [`Network`], which a test can make slow.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::NodeBuilder;
use crate::network::Network;

const HEADER_BYTES: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];
/// How soon the server notices that it was dropped.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Answers for the names of [`Self::name`], until it is dropped.
#[derive(Debug)]
pub struct NameServer {
    delay_ms: Arc<AtomicU64>,
    /// Has the hosts' `resolv.conf`.
    dir: TempDir,
}

impl NameServer {
    pub fn start(network: &Network, host_count: usize) -> Self {
        let address = network.test_machine_address();
        let socket = UdpSocket::bind((address.as_str(), 53)).expect("the address is the network's");
        (socket.set_read_timeout(Some(POLL_INTERVAL))).expect("it is not zero");
        let dir = TempDir::new().expect("a temporary directory can be made");
        let conf = format!("nameserver {address}\noptions timeout:30\n");
        std::fs::write(dir.path().join("resolv.conf"), conf).expect("the directory is writable");
        let hosts: Vec<Ipv4Addr> = (0..host_count)
            .map(|host| network.address(host).parse().expect("an IPv4 address"))
            .collect();
        let delay_ms = Arc::new(AtomicU64::new(0));
        let setting = Arc::downgrade(&delay_ms);
        thread::spawn(move || {
            let mut query = [0; 512];
            while setting.strong_count() > 0 {
                let Ok((length, client)) = socket.recv_from(&mut query) else {
                    continue;
                };
                let Some(answer) = answer(&query[..length], &hosts) else {
                    continue;
                };
                let delay = setting.upgrade().map_or(0, |it| it.load(Ordering::Relaxed));
                let socket = socket.try_clone().expect("a socket can be cloned");
                thread::spawn(move || {
                    thread::sleep(Duration::from_millis(delay));
                    // The client may be gone, or its network.
                    drop(socket.send_to(&answer, client));
                });
            }
        });
        Self { delay_ms, dir }
    }

    pub fn name(host: usize) -> String {
        format!("{host}.chronik.test")
    }

    /// Delays each answer from now on.
    pub fn set_delay(&self, delay: Duration) {
        let delay_ms = u64::try_from(delay.as_millis()).expect("a short delay");
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    /// Lets a node run on a host of the network, and ask only this server.
    pub fn install(&self, network: &Network, host: usize, node: NodeBuilder) -> NodeBuilder {
        // `ip netns exec` gives the command mounts of its own.
        node.command_prefix(&[
            "ip",
            "netns",
            "exec",
            &network.namespace(host),
            "sh",
            "-c",
            r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#,
            &self.dir.path().join("resolv.conf").to_string_lossy(),
        ])
    }
}

/// The response to a query with one question (RFC 1035). Only the A records of the hosts exist.
fn answer(query: &[u8], hosts: &[Ipv4Addr]) -> Option<Vec<u8>> {
    let name = query.get(HEADER_BYTES..)?;
    let name_end = HEADER_BYTES + name.iter().position(|byte| *byte == 0)? + 1;
    let mut response = query.get(..name_end + 4)?.to_vec();
    let first_label = name.get(1..=usize::from(name[0])).unwrap_or_default();
    let host = String::from_utf8_lossy(first_label).parse::<usize>().ok();
    let address = host.and_then(|it| hosts.get(it));
    let address = address.filter(|_| response[name_end..].starts_with(&TYPE_A));
    let count = u8::from(address.is_some());
    response[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80, 0, 1, 0, count, 0, 0, 0, 0]);
    if let Some(address) = address {
        // The question's name, type A, class IN, a time to live of 0, and 4 bytes of data.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}
