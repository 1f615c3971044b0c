//! The hosts of ACLs. They are compared as addresses, because an address has several spellings:
//! Java writes `::1` as `0:0:0:0:0:0:0:1`.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net};

use super::WILDCARD;

/// The bits before the IPv4 address in `::ffff:a.b.c.d`.
const MAPPED_PREFIX_BITS: u8 = 96;

/// The addresses that an ACL applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::security) enum HostPattern {
    Any,
    /// A network (KIP-1276), or a single address.
    Network(IpNet),
}

impl HostPattern {
    /// Parses `*`, an address, or a network such as `10.0.0.0/8`.
    pub(in crate::security) fn parse(text: &str) -> Option<Self> {
        if text == WILDCARD {
            return Some(Self::Any);
        }
        let network = match text.parse::<IpAddr>() {
            Ok(address) => IpNet::from(address),
            Err(_) => text.parse().ok()?,
        };
        Some(Self::Network(as_ipv4(network).unwrap_or(network)))
    }

    pub(in crate::security) fn contains(self, address: IpAddr) -> bool {
        match self {
            Self::Any => true,
            // A listener on `::` sees IPv4 clients as `::ffff:a.b.c.d`.
            Self::Network(network) => network.contains(&address.to_canonical()),
        }
    }
}

/// The IPv4 network that a network of IPv4-mapped addresses stands for.
fn as_ipv4(network: IpNet) -> Option<IpNet> {
    let IpNet::V6(network) = network else {
        return None;
    };
    let bits = network.prefix_len().checked_sub(MAPPED_PREFIX_BITS)?;
    let network = Ipv4Net::new(network.addr().to_ipv4_mapped()?, bits);
    network.ok().map(IpNet::V4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_compared_as_addresses() {
        for (host, address, expected) in [
            ("*", "::1", true),
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.10", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.1.2.3/8", "10.0.0.1", true),
            ("::ffff:10.0.0.0/104", "10.2.0.1", true),
            ("2001:DB8::/32", "2001:db8:1::1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "10.0.0.1", false),
        ] {
            let pattern = HostPattern::parse(host).unwrap();
            let contains = pattern.contains(address.parse().unwrap());
            assert_eq!(contains, expected, "{address} in {host}");
        }
        for host in ["", "localhost", "10.0.0.0/33", "10.0.0.*", "10.0.0.1:9092"] {
            assert_eq!(HostPattern::parse(host), None, "{host}");
        }
    }
}
