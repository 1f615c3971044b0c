//! Describes a streams group in the terms of the other groups: a member has the input partitions of
//! its active tasks.

use chronik_protocol::message;
use kafka_wire::StreamsGroupDescribeRequest;
use kafka_wire::streams_group_describe_response::{Subtopology, TaskIds};

use super::super::assignor::Assignment;
use super::super::error::check_group;
use super::super::{BrokerConnection, ClientError, NetworkClient};
use super::group_description::{GroupDescription, MemberDescription};
use super::single;

/// The generated codec cannot read version 1, which adds the name of the assignor.
const NEWEST_READABLE_VERSION: i16 = 0;

pub(super) async fn describe_streams_group(
    client: &NetworkClient,
    coordinator: &BrokerConnection,
    name: &str,
) -> Result<GroupDescription, ClientError> {
    let request = message!(StreamsGroupDescribeRequest {
        group_ids: vec![name.into()]
    });
    let attempt = || format!("describe group {name}");
    let response = coordinator
        .send_up_to(NEWEST_READABLE_VERSION, &request)
        .await?;
    let group = single(response.groups, attempt)?;
    check_group(
        name,
        attempt,
        group.error_code,
        group.error_message.as_deref(),
    )?;
    let subtopologies = group
        .topology
        .and_then(|it| it.subtopologies)
        .unwrap_or_default();
    let names: Vec<_> = subtopologies.iter().flat_map(input_topics).collect();
    let topics = client.metadata(Some(&names)).await?.topics;
    let partition_count = |name: &str| {
        let topic = topics.iter().find(|it| it.name.as_deref() == Some(name));
        topic.map_or(0, |topic| topic.partitions.len() as i32)
    };
    let partitions = |tasks: &[TaskIds]| input_partitions(tasks, &subtopologies, partition_count);
    let members = group.members.iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: partitions(&member.assignment.active_tasks),
        target: Some(partitions(&member.target_assignment.active_tasks)),
        epoch: Some(member.member_epoch),
        member_type: Some("streams"),
    });
    Ok(GroupDescription {
        group_type: "streams",
        state: group.group_state.to_string(),
        protocol: String::new(),
        epoch: Some(group.group_epoch),
        members: members.collect(),
    })
}

fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartitioned = subtopology
        .repartition_source_topics
        .iter()
        .map(|topic| &topic.name);
    subtopology
        .source_topics
        .iter()
        .chain(repartitioned)
        .map(|name| &**name)
}

fn input_partitions(
    tasks: &[TaskIds],
    subtopologies: &[Subtopology],
    partition_count: impl Fn(&str) -> i32,
) -> Assignment {
    let mut assignment = Assignment::new();
    for tasks in tasks {
        let own = subtopologies
            .iter()
            .filter(|it| it.subtopology_id == tasks.subtopology_id);
        for topic in own.flat_map(input_topics) {
            let count = partition_count(topic);
            for partition in tasks.partitions.iter().filter(|it| **it < count) {
                assignment
                    .entry(topic.to_owned())
                    .or_default()
                    .push(*partition);
            }
        }
    }
    assignment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_can_have_fewer_partitions_than_there_are_tasks() {
        let source_topics = vec!["a".into(), "bb".into(), "ccc".into()];
        let subtopologies = [message!(Subtopology { source_topics })];
        let tasks = [message!(TaskIds {
            partitions: vec![1, 2]
        })];
        assert_eq!(
            input_partitions(&tasks, &subtopologies, |name| name.len() as i32),
            Assignment::from([("bb".to_owned(), vec![1]), ("ccc".to_owned(), vec![1, 2])])
        );
    }
}
