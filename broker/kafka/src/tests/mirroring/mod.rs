//! Tests of the APIs with a mirror `m`, which includes the topics `t.*` and has the topic `t`.

mod admin;
mod produce;
mod reads;

use std::sync::Arc;

use chronik_core::metadata::mirror::{MirrorChange, MirrorCommand};
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use chronik_core::metadata::{Command, MetadataPlane as _};
use chronik_core::stream::Partition;
use chronik_core::stream::testing::{append_mirrored, batch, stored_batch};

use crate::testing::TestBroker;

fn start(forwards_produce: bool) -> TestBroker {
    let broker = TestBroker::start();
    let mut command = create_mirror("m", "t.*");
    if let Command::Mirror(MirrorCommand::Create { spec, .. }) = &mut command {
        spec.forwards_produce = forwards_produce;
    }
    broker.node.command(command);
    let topics = vec![new_mirror_topic("t", 1, &[&[0]])];
    change(&broker, MirrorChange::CreateTopics(topics));
    broker
}

fn change(broker: &TestBroker, change: MirrorChange) {
    let command = change_mirror(&broker.node.plane.image(), "m", change);
    broker.node.command(command);
}

fn fail_over(broker: &TestBroker) {
    let (topics, at_ms) = (None, 0);
    change(broker, MirrorChange::FailOver { topics, at_ms });
}

fn partition(broker: &TestBroker) -> Arc<Partition> {
    broker.node.partitions.by_name("t", 0).expect("it exists")
}

/// Commits a batch of the source, in its leader epoch 3.
fn copy(broker: &TestBroker, records: usize) {
    let partition = partition(broker);
    let stored = stored_batch(&batch(records), partition.offsets().log_end.get(), 3);
    append_mirrored(&partition, &[stored]).expect("it continues the log");
    broker.node.flush();
}
