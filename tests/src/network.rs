//! A network of simulated hosts, which can be disconnected from each other without any packet that
//! would report it.
//!
//! Each host is a network namespace, and all are on one bridge. To disconnect two hosts, each gets
//! a wrong hardware address for the other one: packets are lost silently, as when a cable behind a
//! switch is pulled. Needs root and iproute2, and to drop only some packets, nftables.

use std::process::{Command, Stdio};

/// How many networks there can be on a machine at the same time.
const MAX_NETWORKS: u8 = 250;
/// A hardware address that no device has (locally administered).
const UNUSED_MAC_ADDRESS: &str = "02:00:00:00:00:fe";

/// Hosts 0, 1, 2, …, and the test machine, where clients run. Removed when dropped.
#[derive(Debug)]
pub struct Network {
    number: u8,
    host_count: usize,
}

/// One end of a connection.
#[derive(Debug, Clone, Copy)]
enum Endpoint {
    Host(usize),
    TestMachine,
}

impl Network {
    /// Creates a network with this many hosts. Where that is not possible, reports that the test is
    /// skipped and returns `None`.
    pub fn new(host_count: usize) -> Option<Self> {
        if !is_supported() {
            crate::skip("needs root, iproute2 and network namespaces");
            return None;
        }
        // Only one of several tests can create the bridge with a given name.
        let is_created = |number: &u8| try_ip(&["link", "add", &bridge(*number), "type", "bridge"]);
        let number = (0..MAX_NETWORKS)
            .find(is_created)
            .expect("fewer than MAX_NETWORKS networks exist");
        let mut network = Self {
            number,
            host_count: 0,
        };
        let address = format!("{}/24", network.address_of(Endpoint::TestMachine));
        ip(&["address", "add", &address, "dev", &bridge(number)]);
        ip(&["link", "set", &bridge(number), "up"]);
        for host in 0..host_count {
            network.add_host(host);
        }
        Some(network)
    }

    /// Like `new`, for a test that calls `drop_packets`.
    pub fn with_filters(host_count: usize) -> Option<Self> {
        let network = Self::new(host_count)?;
        if !try_ip(&[
            "netns",
            "exec",
            &network.namespace(0),
            "nft",
            "add table ip faults",
        ]) {
            crate::skip("needs nftables");
            return None;
        }
        Some(network)
    }

    fn add_host(&mut self, host: usize) {
        let namespace = self.namespace(host);
        let (outer, inner) = (self.outer_device(host), "eth0");
        ip(&["netns", "add", &namespace]);
        self.host_count += 1;
        ip(&[
            "link", "add", &outer, "type", "veth", "peer", "name", inner, "netns", &namespace,
        ]);
        ip(&["link", "set", &outer, "master", &bridge(self.number), "up"]);
        let address = format!("{}/24", self.address(host));
        ip(&["-n", &namespace, "address", "add", &address, "dev", inner]);
        for device in ["lo", inner] {
            ip(&["-n", &namespace, "link", "set", device, "up"]);
        }
    }

    /// The name of a host's network namespace.
    pub fn namespace(&self, host: usize) -> String {
        format!("chronik{}-{host}", self.number)
    }

    /// The device on the bridge that leads to a host.
    fn outer_device(&self, host: usize) -> String {
        format!("chv{}-{host}", self.number)
    }

    /// The IP address of a host.
    pub fn address(&self, host: usize) -> String {
        self.address_of(Endpoint::Host(host))
    }

    /// The IP address at which the hosts reach the test machine.
    pub fn test_machine_address(&self) -> String {
        self.address_of(Endpoint::TestMachine)
    }

    fn address_of(&self, end: Endpoint) -> String {
        match end {
            Endpoint::Host(host) => format!("198.19.{}.{}", self.number, host + 1),
            Endpoint::TestMachine => format!("198.19.{}.254", self.number),
        }
    }

    /// Disconnects two hosts from each other.
    pub fn disconnect(&self, one: usize, other: usize) {
        self.set_connected(Endpoint::Host(one), Endpoint::Host(other), false);
    }

    pub fn reconnect(&self, one: usize, other: usize) {
        self.set_connected(Endpoint::Host(one), Endpoint::Host(other), true);
    }

    /// Lets a host drop its packets to a port of another one, as a firewall would, or ends that.
    pub fn set_port_blocked(&self, from: usize, (to, port): (usize, &str), is_blocked: bool) {
        let (namespace, address) = (self.namespace(from), self.address(to));
        let verb = if is_blocked { "add" } else { "delete" };
        let rule = ["to", &address, "ipproto", "tcp", "dport", port, "blackhole"];
        ip(&[&["-n", &namespace, "rule", verb][..], &rule].concat());
    }

    /// Drops the packets between a host and the others that meet a condition of nftables. `None` ends that.
    pub fn drop_packets(&self, host: usize, condition: Option<&str>) {
        self.filter_packets(host, condition.map(|it| format!("{it} drop")).as_deref());
    }

    /// Answers the packets between a host and the others with an ICMP error, as some firewalls do, or ends that.
    pub fn reject_packets(&self, host: usize, is_rejected: bool) {
        self.filter_packets(host, is_rejected.then_some("meta l4proto tcp reject"));
    }

    fn filter_packets(&self, host: usize, rule: Option<&str>) {
        // The receivers apply the rule, because a sender would get an error.
        let links = self
            .other_hosts(host)
            .flat_map(|other| [(host, other), (other, host)]);
        for (from, to) in links {
            let chain = format!("ip faults from{from}");
            let mut commands = vec![
                "add table ip faults".to_owned(),
                format!("add chain {chain} {{ type filter hook input priority 0; }}"),
                format!("flush chain {chain}"),
            ];
            let source = self.address(from);
            commands.extend(rule.map(|it| format!("add rule {chain} ip saddr {source} {it}")));
            ip(&[
                "netns",
                "exec",
                &self.namespace(to),
                "nft",
                &commands.join("; "),
            ]);
        }
    }

    /// Disconnects a host from all other hosts, but not from clients.
    pub fn disconnect_from_hosts(&self, host: usize) {
        for other in self.other_hosts(host) {
            self.disconnect(host, other);
        }
    }

    /// Disconnects a host from all other hosts and from clients.
    pub fn isolate(&self, host: usize) {
        self.disconnect_from_hosts(host);
        self.set_connected(Endpoint::Host(host), Endpoint::TestMachine, false);
    }

    /// Connects a host with all other hosts and with clients again.
    pub fn reconnect_all(&self, host: usize) {
        for other in self.other_hosts(host) {
            self.reconnect(host, other);
        }
        self.set_connected(Endpoint::Host(host), Endpoint::TestMachine, true);
    }

    fn other_hosts(&self, host: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.host_count).filter(move |other| *other != host)
    }

    fn set_connected(&self, one: Endpoint, other: Endpoint, connected: bool) {
        for (from, to) in [(one, other), (other, one)] {
            let address = self.address_of(to);
            // Also to reconnect: the entry must exist before it can be deleted.
            self.change_neighbour(
                from,
                &[
                    "replace",
                    &address,
                    "lladdr",
                    UNUSED_MAC_ADDRESS,
                    "nud",
                    "permanent",
                ],
            );
            if connected {
                self.change_neighbour(from, &["delete", &address]);
            }
        }
    }

    /// Runs `ip neighbour` in a host or on the test machine.
    fn change_neighbour(&self, end: Endpoint, arguments: &[&str]) {
        match end {
            Endpoint::Host(host) => {
                let namespace = self.namespace(host);
                let neighbour = ["-n", &namespace, "neighbour"];
                ip(&[&neighbour[..], arguments, &["dev", "eth0"]].concat());
            }
            Endpoint::TestMachine => {
                ip(&[&["neighbour"], arguments, &["dev", &bridge(self.number)]].concat());
            }
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // A namespace ends with its last process. The devices are deleted here, so that they are
        // gone before that.
        for host in 0..self.host_count {
            try_ip(&["link", "delete", &self.outer_device(host)]);
            try_ip(&["netns", "delete", &self.namespace(host)]);
        }
        try_ip(&["link", "delete", &bridge(self.number)]);
    }
}

fn bridge(number: u8) -> String {
    format!("chronik{number}")
}

/// Creates and removes a namespace to find out whether this user may.
fn is_supported() -> bool {
    let name = format!(
        "chronik-probe-{}-{:?}",
        std::process::id(),
        std::thread::current().id()
    );
    let name = name.replace(['(', ')'], "-");
    try_ip(&["netns", "add", &name]) && try_ip(&["netns", "delete", &name])
}

fn try_ip(arguments: &[&str]) -> bool {
    let status = Command::new("ip")
        .args(arguments)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    status.is_ok_and(|status| status.success())
}

fn ip(arguments: &[&str]) {
    let output = Command::new("ip")
        .args(arguments)
        .output()
        .expect("iproute2 is installed");
    assert!(
        output.status.success(),
        "ip {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr)
    );
}
