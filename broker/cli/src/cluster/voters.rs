//! `chronik cluster voters`: shows and changes the metadata's Raft group.

use clap::{Args, Subcommand};
use serde::Serialize;

use super::args::NodeArgs;
use super::failover::describe_after_election;
use crate::Failure;
use crate::admin_service::{AdminConnection, send_command};
use crate::output::{ActionResult, Output, cell_or_dash, count_of, table};
use chronik_server::admin::proto::{
    DemoteVoterRequest, DescribeClusterRequest, DescribeClusterResponse, PromoteVoterRequest,
    RaftGroup, RaftMember, RaftRole, TransferRaftLeadershipRequest,
};

/// A member that the leader has not heard for this time is called silent. Members answer it several
/// times per second.
const SILENCE_MS: u64 = 3_000;

#[derive(Debug, Args)]
pub(super) struct VotersArgs {
    #[command(subcommand)]
    command: Option<VotersCommand>,
}

#[derive(Debug, Subcommand)]
enum VotersCommand {
    /// List the members and how far each has replicated the metadata
    List,
    /// Make a learner a voter
    Promote(NodeArgs),
    /// Make a voter a learner
    Demote(DemoteArgs),
    /// Transfer leadership to another voter
    Transfer(TransferArgs),
}

#[derive(Debug, Args)]
struct DemoteArgs {
    #[command(flatten)]
    voter: NodeArgs,
    /// Demote even if fewer than three voters remain; the metadata then does not survive the loss
    /// of a voter
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
struct TransferArgs {
    /// New leader (default: the voter with the most recent metadata)
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    to: Option<i32>,
}

pub(super) async fn run(
    args: VotersArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let mut client = connection.client.clone();
    match args.command.unwrap_or(VotersCommand::List) {
        VotersCommand::List => {
            let cluster = describe_after_election(connection).await?;
            let group = RaftGroupStatus::from(cluster.raft.unwrap_or_default());
            out.print(&group, to_text)?;
            group.require_leader(connection).await
        }
        VotersCommand::Promote(NodeArgs { node }) => {
            check_promotion(&describe_cluster(connection).await?, node)?;
            send_command(client.promote_voter(PromoteVoterRequest {
                node,
                ..Default::default()
            }))
            .await?;
            out.print_results(&[ActionResult::new("promoted", "node", node.to_string())])
        }
        VotersCommand::Demote(DemoteArgs {
            voter: NodeArgs { node },
            force,
        }) => {
            if !force {
                check_demotion(&describe_cluster(connection).await?, node)?;
            }
            send_command(client.demote_voter(DemoteVoterRequest {
                node,
                ..Default::default()
            }))
            .await?;
            out.print_results(&[ActionResult::new("demoted", "node", node.to_string())])
        }
        VotersCommand::Transfer(args) => {
            let request = TransferRaftLeadershipRequest {
                to: args.to,
                ..Default::default()
            };
            let leader = send_command(client.transfer_raft_leadership(request))
                .await?
                .leader;
            out.print_results(&[ActionResult::new("changed", "leader", leader.to_string())])
        }
    }
}

/// Describes the cluster. The connected node first waits for all metadata that is already committed.
pub(super) async fn describe_cluster(
    connection: &AdminConnection,
) -> Result<DescribeClusterResponse, Failure> {
    send_command(
        connection
            .client
            .clone()
            .describe_cluster(DescribeClusterRequest { latest: true }),
    )
    .await
}

/// Rejects the promotion of a fenced node: it can't catch up, so the command would time out.
fn check_promotion(cluster: &DescribeClusterResponse, node: i32) -> Result<(), Failure> {
    match cluster.nodes.iter().find(|it| it.id == node) {
        Some(it) if it.fenced => Err(Failure::Failed(format!(
            "node {node} is fenced: start it first"
        ))),
        _ => Ok(()),
    }
}

/// Rejects a demotion that leaves fewer than three voters: three survive the loss of one, two
/// don't.
fn check_demotion(cluster: &DescribeClusterResponse, node: i32) -> Result<(), Failure> {
    let votes = |member: &&RaftMember| matches!(member.role(), RaftRole::Leader | RaftRole::Voter);
    let members = cluster.raft.iter().flat_map(|group| &group.members);
    let left = members
        .filter(votes)
        .filter(|voter| voter.node != node)
        .count();
    if left >= 3 {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{} would be left, and the metadata would not survive the loss of one: promote another node first (chronik cluster voters promote), or use --force",
        count_of(left as u64, "voter")
    )))
}

/// The metadata's Raft group in the output.
#[derive(Serialize)]
pub(super) struct RaftGroupStatus {
    pub(super) leader: Option<i32>,
    term: u64,
    committed: u64,
    members: Vec<MemberRow>,
}

#[derive(Serialize)]
struct MemberRow {
    node: i32,
    role: &'static str,
    /// Whether the node should be a voter. Its role follows later.
    wants_vote: bool,
    address: String,
    directory: String,
    matched: Option<u64>,
    last_contact_ms: Option<u64>,
    receives_snapshot: bool,
}

impl From<RaftGroup> for RaftGroupStatus {
    fn from(group: RaftGroup) -> Self {
        let member = |member: RaftMember| MemberRow {
            node: member.node,
            role: role_name(member.role()),
            wants_vote: member.wants_vote,
            matched: member.progress.map(|progress| progress.matched_index),
            last_contact_ms: member
                .progress
                .and_then(|progress| progress.last_contact_ms),
            receives_snapshot: member
                .progress
                .is_some_and(|progress| progress.receives_snapshot),
            address: member.grpc_address,
            directory: member.directory,
        };
        let members = group.members.into_iter().map(member).collect();
        Self {
            leader: group.leader,
            term: group.term,
            committed: group.committed,
            members,
        }
    }
}

impl RaftGroupStatus {
    /// Fails if the group has no leader, and lists the voters that can't be reached. Called after
    /// the output, which may be outdated then.
    pub(super) async fn require_leader(&self, connection: &AdminConnection) -> Result<(), Failure> {
        if self.leader.is_some() {
            return Ok(());
        }
        let voters = self
            .members
            .iter()
            .filter(|member| member.role == role_name(RaftRole::Voter));
        let unreachable = connection
            .unreachable_addresses(voters.map(|voter| voter.address.as_str()))
            .await;
        let unreachable = if unreachable.is_empty() {
            String::new()
        } else {
            format!(" (not reached from here: {})", unreachable.join("; "))
        };
        Err(Failure::Failed(format!(
            "the metadata has no leader: a majority of the voters must be up; the output shows the last state that the connected node knew{unreachable}"
        )))
    }
}

impl MemberRow {
    /// Whether the leader hears nothing of the member. Then it does not know how far the member is.
    fn is_silent(&self) -> bool {
        self.last_contact_ms.is_none_or(|ms| ms >= SILENCE_MS)
    }

    /// The role, with a change that is still pending.
    fn role_with_pending_change(&self) -> String {
        let votes = [RaftRole::Leader, RaftRole::Voter]
            .map(role_name)
            .contains(&self.role);
        let change = match (votes, self.wants_vote) {
            (true, false) => ", to be demoted",
            (false, true) => ", to be promoted",
            _ => "",
        };
        format!("{}{change}", self.role)
    }
}

/// The group as a line and a table.
pub(super) fn to_text(group: &RaftGroupStatus) -> String {
    let rows = group.members.iter().map(|member| {
        let behind = member
            .matched
            .filter(|_| !member.is_silent())
            .map(|matched| group.committed.saturating_sub(matched));
        vec![
            member.node.to_string(),
            member.role_with_pending_change(),
            member.address.clone(),
            if member.receives_snapshot {
                "snapshot".to_owned()
            } else {
                cell_or_dash(behind)
            },
            cell_or_dash(member.last_contact_ms.map(|ms| format!("{ms} ms ago"))),
            member.directory.clone(),
        ]
    });
    let leader = group.leader.map_or_else(
        || "no leader".to_owned(),
        |leader| format!("leader {leader}"),
    );
    format!(
        "{leader}, term {}, committed {}\n\n{}",
        group.term,
        group.committed,
        table(
            &["NODE", "ROLE", "ADDRESS", "BEHIND", "HEARD", "DIRECTORY"],
            rows
        )
    )
}

pub(super) fn role_name(role: RaftRole) -> &'static str {
    match role {
        RaftRole::Leader => "leader",
        RaftRole::Voter => "voter",
        RaftRole::Learner => "learner",
        RaftRole::Joining => "joining",
        RaftRole::Unspecified => "-",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_server::admin::proto::{Node, RaftProgress};

    fn voters(count: i32) -> DescribeClusterResponse {
        let role = |node| {
            if node == 0 {
                RaftRole::Leader
            } else {
                RaftRole::Voter
            }
        };
        let member = |node| RaftMember {
            node,
            role: role(node).into(),
            ..Default::default()
        };
        DescribeClusterResponse {
            raft: Some(RaftGroup {
                members: (0..count).map(member).collect(),
                ..Default::default()
            }),
            nodes: vec![Node {
                id: 7,
                fenced: true,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn a_demotion_must_leave_three_voters() {
        assert!(check_demotion(&voters(4), 1).is_ok());
        let why = check_demotion(&voters(3), 1)
            .expect_err("two are left")
            .to_string();
        assert!(
            why.starts_with("2 voters would be left") && why.contains("--force"),
            "{why}"
        );
        assert!(
            check_demotion(&voters(3), 9).is_ok(),
            "the service rejects it, because it is no voter"
        );
    }

    #[test]
    fn a_fenced_node_is_not_promoted() {
        assert!(check_promotion(&voters(3), 7).is_err());
        assert!(check_promotion(&voters(3), 1).is_ok());
    }

    #[test]
    fn members_are_shown_with_their_lag_and_pending_change() {
        let member = |node, role: RaftRole, wants_vote, progress| RaftMember {
            node,
            role: role.into(),
            grpc_address: format!("n{node}:9391"),
            wants_vote,
            progress,
            ..Default::default()
        };
        let progress = RaftProgress {
            matched_index: 90,
            last_contact_ms: Some(12),
            ..Default::default()
        };
        let dead = RaftProgress {
            last_contact_ms: Some(60_000),
            ..progress
        };
        let members = vec![
            member(0, RaftRole::Leader, true, None),
            member(1, RaftRole::Learner, false, Some(progress)),
            member(2, RaftRole::Voter, false, None),
            member(3, RaftRole::Voter, true, Some(dead)),
        ];
        let group = RaftGroup {
            leader: Some(0),
            term: 2,
            committed: 100,
            members,
        };
        assert_eq!(
            to_text(&RaftGroupStatus::from(group)),
            "leader 0, term 2, committed 100\n\n\
             NODE  ROLE                  ADDRESS  BEHIND  HEARD         DIRECTORY\n\
             0     leader                n0:9391  -       -\n\
             1     learner               n1:9391  10      12 ms ago\n\
             2     voter, to be demoted  n2:9391  -       -\n\
             3     voter                 n3:9391  -       60000 ms ago\n"
        );
    }
}
