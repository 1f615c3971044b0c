//! The `loadBalancerSourceRanges` that follow from a listener's `allowedPeers`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use k8s_openapi::api::networking::v1::IPBlock;

use crate::crd::Listener;

/// The older way to set the ranges. Kubernetes ignores it in a Service that has the field.
const ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// A range that no client is in. An empty list would allow all.
const NOBODY: &str = "0.0.0.0/32";

/// The listener's `sourceRanges`, or else the ranges of its `ipBlock`s. `None` without any, or if an
/// annotation sets the ranges.
pub(super) fn source_ranges(listener: &Listener) -> Option<Vec<String>> {
    if !listener.source_ranges.is_empty() {
        return Some(listener.source_ranges.clone());
    }
    let peers = listener.allowed_peers.iter();
    let blocks: Vec<&IPBlock> = peers.filter_map(|it| it.ip_block.as_ref()).collect();
    if blocks.is_empty() || listener.annotations.contains_key(ANNOTATION) {
        return None;
    }
    // The API server refuses an invalid block, and says why.
    let of_block =
        |block: &IPBlock| ranges(block).unwrap_or_else(|invalid| vec![invalid.to_owned()]);
    let mut all: Vec<String> = blocks.into_iter().flat_map(of_block).collect();
    all.sort();
    all.dedup();
    if all.is_empty() {
        all.push(NOBODY.to_owned());
    }
    Some(all)
}

/// A Service does not support exceptions, so a block is split around them. The error is the invalid text.
fn ranges(block: &IPBlock) -> Result<Vec<String>, &str> {
    let mut ranges = vec![Cidr::parse(&block.cidr).ok_or(block.cidr.as_str())?];
    for text in block.except.iter().flatten() {
        let except = Cidr::parse(text).ok_or(text.as_str())?;
        ranges = ranges
            .into_iter()
            .flat_map(|it| it.without(except))
            .collect();
    }
    Ok(ranges.iter().map(ToString::to_string).collect())
}

#[derive(Clone, Copy)]
struct Cidr {
    is_ipv4: bool,
    /// The prefix, in the highest bits. The others are 0.
    bits: u128,
    length: u32,
}

/// The bits of an IPv4 address are the highest ones.
const IPV4_SHIFT: u32 = u128::BITS - Ipv4Addr::BITS;

fn prefix(bits: u128, length: u32) -> u128 {
    bits & !u128::MAX.checked_shr(length).unwrap_or(0)
}

impl Cidr {
    fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/')?;
        let (address, length): (IpAddr, u32) = (address.parse().ok()?, length.parse().ok()?);
        let (bits, longest) = match address {
            IpAddr::V4(it) => (u128::from(it.to_bits()) << IPV4_SHIFT, Ipv4Addr::BITS),
            IpAddr::V6(it) => (it.to_bits(), Ipv6Addr::BITS),
        };
        (length <= longest).then(|| Self {
            is_ipv4: address.is_ipv4(),
            bits: prefix(bits, length),
            length,
        })
    }

    fn contains(self, other: Self) -> bool {
        self.is_ipv4 == other.is_ipv4
            && self.length <= other.length
            && prefix(other.bits, self.length) == self.bits
    }

    fn without(self, except: Self) -> Vec<Self> {
        if except.contains(self) {
            return Vec::new();
        }
        if !self.contains(except) {
            return vec![self];
        }
        // Each further bit of the exception halves the range. The other half stays.
        let other_half = |length: u32| Self {
            bits: prefix(except.bits, length) ^ (1 << (u128::BITS - length)),
            length,
            ..self
        };
        (self.length + 1..=except.length).map(other_half).collect()
    }
}

impl std::fmt::Display for Cidr {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let address: IpAddr = if self.is_ipv4 {
            Ipv4Addr::from_bits((self.bits >> IPV4_SHIFT) as u32).into()
        } else {
            Ipv6Addr::from_bits(self.bits).into()
        };
        write!(f, "{address}/{}", self.length)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ranges_have_the_addresses_of_the_block_and_no_others(
            block in (0..=255_u32, 24..=28_u32),
            exceptions in prop::collection::vec((0..=255_u32, 25..=32_u32), 0..4),
        ) {
            let text = |(host, length): &(u32, u32)| format!("192.0.2.{host}/{length}");
            let except = Some(exceptions.iter().map(text).collect());
            let ranges = ranges(&IPBlock { cidr: text(&block), except }).expect("a valid block");
            for host in 0..=255_u32 {
                let has = |(first, length): &(u32, u32)| first >> (32 - length) == host >> (32 - length);
                let address = Cidr::parse(&text(&(host, 32))).expect("an address");
                let is_allowed = ranges.iter().any(|it| Cidr::parse(it).expect("a range").contains(address));
                prop_assert_eq!(is_allowed, has(&block) && !exceptions.iter().any(has));
            }
        }
    }
}
