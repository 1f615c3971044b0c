//! Object storage: backups, restores and tiered topics.

mod accidents;
mod backups;
mod console;
mod drills;
mod lost_ends;
mod object_lock;
mod releases;
mod replicas;
mod restore;
mod store_faults;
mod tiered;
mod uploads;

use std::fmt::Write as _;
use std::ops::Range;

use chronik_tests::{Node, SeededRng};

/// Settings with which a node uploads, backs up and removes within a second.
pub(crate) const QUICK: &[(&str, &str)] = &[
    ("chronik.backup.interval.ms", "500"),
    ("chronik.backup.deletion.interval.ms", "1000"),
    ("chronik.remote.object.bytes", "262144"),
    ("log.retention.check.interval.ms", "200"),
    ("log.segment.delete.delay.ms", "0"),
];

/// Creates a topic whose segments of 1 MiB leave the disks as soon as they are uploaded. `more` adds or
/// replaces settings.
pub(crate) fn create_tiered_topic(
    node: &Node,
    topic: &str,
    partitions: i32,
    replication_factor: i32,
    more: &[(&str, &str)],
) {
    let mut settings = std::collections::BTreeMap::from([
        ("remote.storage.enable", "true"),
        ("segment.bytes", "1048576"),
        ("local.retention.bytes", "1"),
    ]);
    settings.extend(more.iter().copied());
    let mut arguments = vec![
        format!("--partitions={partitions}"),
        format!("--replication-factor={replication_factor}"),
    ];
    for (name, value) in settings {
        arguments.push(format!("--config={name}={value}"));
    }
    let mut command = vec!["topic", "create", topic];
    command.extend(arguments.iter().map(String::as_str));
    node.run(&command).expect_success();
}

/// Lines that begin with their numbers, and are hard to compress. A number always has the same line.
pub(crate) fn lines(numbers: Range<usize>, bytes_each: usize) -> String {
    let mut text = String::with_capacity(numbers.len() * (bytes_each + 1));
    for number in numbers {
        let (start, mut rng) = (text.len(), SeededRng::new(number as u64));
        write!(text, "{number} ").expect("a string accepts any text");
        while text.len() - start < bytes_each {
            text.push(char::from(b'a' + rng.below(26) as u8));
        }
        text.push('\n');
    }
    text
}

/// The size of a topic's segments on a node's disk.
pub(crate) fn local_bytes(node: &Node, topic: &str) -> u64 {
    // The node removes files meanwhile.
    let entries = |dir| std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries(node.data_dir().join("wal").join(topic))
        .flat_map(|partition| entries(partition.path()))
        .filter(|file| file.path().extension().is_some_and(|it| it == "log"))
        .filter_map(|file| file.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}
