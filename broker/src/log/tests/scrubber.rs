//! The scrubber keeps its place across a restart.

use super::*;
use crate::log::Scrubber;

const INTERVAL_MS: u64 = 60_000;

fn scrubbed_bytes(node: &Node) -> u64 {
    let counters = &node.manager.context().counters;
    counters.scrubbed_bytes.load(Ordering::Relaxed)
}

#[test]
fn a_pass_goes_on_after_a_restart_and_is_then_not_due() {
    let node = Node::start(SimDisk::new());
    let (log, one) = (node.log(small_segments()), batch(&[&"v".repeat(100)]));
    for _ in 0..50 {
        append_flushed(&node, &log, one.clone());
    }
    let mut scrubber = Scrubber::resume(Arc::clone(&node.manager)).expect("read");
    assert!(scrubber.is_due(INTERVAL_MS));
    scrubber.begin_pass();
    for _ in 0..4 {
        scrubber.step(700).expect("scrubbed");
    }
    scrubber.save().expect("saved");
    let (before, all) = (scrubbed_bytes(&node), 50 * one.len() as u64);
    let segment = u64::from(small_segments().segment_bytes);
    assert!((segment + 1..all / 2).contains(&before), "{before}");

    let node = node.restart();
    node.log(small_segments());
    let mut scrubber = Scrubber::resume(Arc::clone(&node.manager)).expect("read");
    while scrubber.is_running() {
        scrubber.step(700).expect("scrubbed");
    }
    // It begins at the index entry before its place.
    let both = before + scrubbed_bytes(&node);
    assert!((all..all + segment).contains(&both), "{both}");
    scrubber.save().expect("saved");

    let node = node.restart();
    let scrubber = Scrubber::resume(Arc::clone(&node.manager)).expect("read");
    assert!(!scrubber.is_running() && !scrubber.is_due(INTERVAL_MS));
    node.clock.advance(INTERVAL_MS as i64);
    assert!(scrubber.is_due(INTERVAL_MS));
}
