//! Short functions for the commands of mirrors.

use chronik_base::ids::{LeaderEpoch, TopicId};

use super::{Cluster, ids};
use crate::metadata::mirror::{
    MirrorChange, MirrorCommand, MirrorSpec, NameFilter, NewMirrorTopic, random_first_producer_id,
};
use crate::metadata::{Command, Image, NewTopic};

/// The command that creates a mirror of the cluster `source`, for the topics that match a pattern.
pub fn create_mirror(name: &str, topics: &str) -> Command {
    Command::Mirror(MirrorCommand::Create {
        name: name.to_owned(),
        source_cluster_id: "source".to_owned(),
        spec: MirrorSpec {
            topics: NameFilter {
                include: vec![topics.to_owned()],
                exclude: Vec::new(),
            },
            ..MirrorSpec::default()
        },
        first_producer_id: random_first_producer_id(0),
    })
}

/// The command that changes a mirror of this image.
pub fn change_mirror(image: &Image, name: &str, change: MirrorChange) -> Command {
    Command::Mirror(MirrorCommand::Change {
        name: name.to_owned(),
        id: image.mirror(name).expect("the mirror exists").id,
        change,
    })
}

/// A mirror topic with the source's id, whose partitions begin in leader epoch 10.
pub fn new_mirror_topic(name: &str, id: u128, assignment: &[&[i32]]) -> NewMirrorTopic {
    let id: TopicId = Cluster::topic_id(id);
    NewMirrorTopic {
        topic: NewTopic {
            name: name.to_owned(),
            id,
            assignment: assignment.iter().map(|replicas| ids(replicas)).collect(),
            configs: Vec::new(),
        },
        source_id: Some(id),
        leader_epochs: vec![LeaderEpoch::new(10); assignment.len()],
    }
}
