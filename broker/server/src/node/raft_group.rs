//! Makes a node a member of its cluster's Raft group, and brings its metadata up to date.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_config::{ClusterConfig, NodeConfig};
use chronik_core::metadata::{
    ClusterVersion, Image, Membership as _, MembershipError, MetadataPlane as _, TargetRole,
    VotingRole,
};
use chronik_core::raft::{
    BootstrapAction, BootstrapError, BootstrapPeers, LocalNode, PeersService, RaftError,
    RaftLimits, RaftNode, RaftOptions, bootstrap,
};
use chronik_core::wal::Durability;
use chronik_remote::store::Store;
use tokio::sync::mpsc;

use super::{Io, METADATA_PLANE_ENDED, NodeError, failed, refused, restore};
use crate::datadir::DataDir;

/// Converts an error from opening the metadata. If metadata is too new, or is damaged or missing and
/// no other node can replace it, an administrator must repair the node: it must not start with less
/// metadata than it had.
fn metadata_error(error: RaftError) -> NodeError {
    match error {
        RaftError::Corrupt { .. }
        | RaftError::Empty(_)
        | RaftError::Undecodable { .. }
        | RaftError::Excluded(_) => refused(error),
        _ => failed(error),
    }
}

/// Returns the options of the node's Raft member. It sends the reason to `fatal_errors` if it can
/// no longer run.
pub(super) fn raft_options(
    io: &Io,
    limits: RaftLimits,
    dir: &DataDir,
    local_node: &LocalNode,
    fatal_errors: mpsc::Sender<String>,
) -> RaftOptions {
    RaftOptions {
        local: local_node.clone(),
        dir: dir.meta_dir(),
        data_dir: dir.path().to_owned(),
        has_crashed: dir.is_formed() && dir.clean_shutdown().is_none(),
        limits,
        disk: io.disk.clone(),
        clock: io.clock.clone(),
        rng: io.rng.clone(),
        network: io.network.clone(),
        run_mode: io.raft_run_mode,
        // If the channel is full, it already has a reason.
        fatal: Arc::new(move |error| drop(fatal_errors.try_send(error.to_string()))),
    }
}

/// What a start finds in the directory of the metadata.
pub(super) enum FoundMetadata {
    /// The node was never part of a cluster.
    None,
    Intact,
    Damaged(RaftError),
}

/// Checks the metadata, and marks the data directory as in use unless it is damaged. Blocks briefly on
/// the disk.
pub(super) fn open_data_dir(
    options: &RaftOptions,
    dir: &mut DataDir,
    durability: Durability,
) -> Result<FoundMetadata, NodeError> {
    let mut found = FoundMetadata::None;
    if dir.is_formed() || RaftNode::is_formed(options).map_err(metadata_error)? {
        match RaftNode::check(options, dir.is_formed() && dir.clean_shutdown().is_some()) {
            Ok(()) => found = FoundMetadata::Intact,
            Err(error) if error.is_damage() => return Ok(FoundMetadata::Damaged(error)),
            Err(error) => return Err(metadata_error(error)),
        }
    }
    // This removes the mark of the clean shutdown. It must come after the check, so that the check
    // fails again at the next start.
    dir.begin_use(durability).map_err(failed)?;
    Ok(found)
}

/// Replaces damaged metadata by an empty log that the leader fills, and marks the data directory as in
/// use. Changes nothing until a leader has agreed.
async fn replace_damaged(
    options: &RaftOptions,
    dir: &mut DataDir,
    config: &NodeConfig,
    damage: RaftError,
) -> Result<(), NodeError> {
    let peers = bootstrap_peers(&config.cluster);
    if !config.cluster.is_standalone() {
        tracing::error!(error = %damage, "the metadata is damaged: asking the other nodes for it");
    }
    // A broker epoch is a Raft index.
    let known_index = dir.last_run().map_or(0, |it| it.get().unsigned_abs());
    let recovery = bootstrap::recover(
        &options.local,
        known_index,
        &peers,
        &options.network,
        &options.rng,
    );
    let readmission = recovery.await.map_err(|why| {
        if why == BootstrapError::Excluded {
            return refused(why);
        }
        let text = format!(
            "{damage}; nothing was changed, and {why}: restore the directory from a backup"
        );
        match metadata_error(damage) {
            NodeError::Refused(_) => refused(text),
            NodeError::Failed(_) => failed(text),
        }
    })?;
    if !dir.is_formed() {
        // Otherwise the node would pass for a new one after a crash in the next step.
        dir.set_formed().map_err(failed)?;
    }
    RaftNode::start_over(options, readmission).map_err(failed)?;
    dir.begin_use(config.durability).map_err(failed)
}

/// Starts the node's member of the Raft group. If the data directory does not belong to a group yet,
/// the node forms a new group or joins an existing one. See [`wait_for_voting_roles`].
pub(super) async fn join(
    options: RaftOptions,
    dir: &mut DataDir,
    config: &NodeConfig,
    store: Option<&Store>,
    peers_service: Arc<PeersService>,
    found: FoundMetadata,
) -> Result<Arc<RaftNode>, NodeError> {
    let (local_node, cluster) = (options.local.clone(), &config.cluster);
    if let FoundMetadata::Damaged(damage) = found {
        replace_damaged(&options, dir, config, damage).await?;
    }
    let mut bootstrap_action = None;
    if !dir.is_formed() {
        // The last start may have ended after it wrote the metadata, and before `set_formed`.
        if !RaftNode::is_formed(&options).map_err(metadata_error)? {
            let action = if cluster.is_standalone() {
                BootstrapAction::Form(ClusterVersion::NEWEST)
            } else {
                let peers = bootstrap_peers(cluster);
                bootstrap::decide(&local_node, &peers, &options.network, &options.rng)
                    .await
                    .map_err(refused)?
            };
            match &action {
                BootstrapAction::Form(version) => {
                    let image =
                        restore::first_image(config, store, &options, dir, *version).await?;
                    RaftNode::form_from(&options, image)
                }
                BootstrapAction::Join(members) => RaftNode::join(&options, members.iter().cloned()),
            }
            .map_err(failed)?;
            bootstrap_action = Some(action);
        }
        dir.set_formed().map_err(failed)?;
    }
    let raft = blocking(move || RaftNode::start(options))
        .await
        .map_err(metadata_error)?;
    peers_service.set_node(raft.clone());
    wait_for_voting_roles(&raft, &local_node, cluster, bootstrap_action.as_ref()).await?;
    Ok(raft)
}

/// How often a node logs again that it waits for voting roles.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// At its first start, an initial voter waits until it votes, and the node that forms the group until a
/// majority does. Otherwise clients could use a cluster whose metadata is on one node only. Other nodes
/// don't wait, and neither does a node that was restarted meanwhile.
async fn wait_for_voting_roles(
    raft: &RaftNode,
    local_node: &LocalNode,
    cluster: &ClusterConfig,
    bootstrap_action: Option<&BootstrapAction>,
) -> Result<(), NodeError> {
    let mut images = raft.subscribe();
    let mut roles_assigned = pin!(images.wait_for(|image| match bootstrap_action {
        None => true,
        Some(BootstrapAction::Form(_)) => has_majority(image, cluster),
        Some(BootstrapAction::Join(_)) => {
            cluster.initial_voter_address(local_node.node).is_none()
                || has_target_role(image, local_node)
        }
    }));
    loop {
        match tokio::time::timeout(LOG_INTERVAL, &mut roles_assigned).await {
            Ok(assigned) => {
                return assigned.map(drop).map_err(|_| failed(METADATA_PLANE_ENDED));
            }
            Err(_elapsed) => tracing::info!(
                "waiting until this node and a majority of the initial voters can vote; are all of them running?"
            ),
        }
    }
}

/// Returns whether a majority of the initial voters vote. The node that has formed the group does not
/// wait for all of them: one may have died meanwhile, and there is no controller until this node goes
/// on. A node without initial voters is a group of its own.
fn has_majority(image: &Image, cluster: &ClusterConfig) -> bool {
    let initial_voters = &cluster.initial_voters;
    let missing = initial_voters
        .iter()
        .filter(|voter| image.voting_role(voter.node) != Some(VotingRole::Voter));
    missing.count() <= initial_voters.len() / 2
}

/// Returns whether this node has the role that the group intends for it. That may be the role of a
/// learner, if an administrator has decided so before the node joined. A node that joins starts with
/// the members that the leader has named, at index 0. Until it has received the metadata itself, this
/// returns `false`.
fn has_target_role(image: &Image, local_node: &LocalNode) -> bool {
    let member = image
        .member(local_node.node)
        .filter(|member| member.directory == local_node.directory && image.index() > 0);
    match member.map(|member| member.target) {
        Some(TargetRole::Learner) => true,
        Some(TargetRole::Voter) => image.voting_role(local_node.node) == Some(VotingRole::Voter),
        Some(TargetRole::Removed) | None => false,
    }
}

/// Returns the nodes through which this node can find its cluster.
fn bootstrap_peers(cluster: &ClusterConfig) -> BootstrapPeers {
    BootstrapPeers {
        initial_voters: cluster
            .initial_voters
            .iter()
            .map(|voter| (voter.node, voter.address.to_string()))
            .collect(),
        seeds: cluster.seeds.iter().map(ToString::to_string).collect(),
    }
}

/// Tells the cluster the address of this node, and waits until the node has applied all metadata
/// that was committed before. Waits as long as the group has no leader.
pub(super) async fn catch_up(
    raft: &RaftNode,
    cluster: &ClusterConfig,
    io: &Io,
) -> Result<(), NodeError> {
    bootstrap::rejoin(raft, &bootstrap_peers(cluster), &io.network, &io.rng)
        .await
        .map_err(|error| {
            if error == BootstrapError::Ended {
                failed(error)
            } else {
                refused(error)
            }
        })?;
    loop {
        match raft.barrier().await {
            Ok(_) => return Ok(()),
            Err(error @ MembershipError::NoLeader) => {
                tracing::warn!("waiting for a majority of the voters: {error}");
            }
            Err(error) => return Err(failed(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_config::load;
    use chronik_core::metadata::testing::Cluster;

    use super::*;

    fn cluster_config(settings: &[(&str, &str)]) -> ClusterConfig {
        let settings = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        load(None, [], settings)
            .expect("these settings are valid")
            .cluster
    }

    #[test]
    fn a_new_group_does_not_wait_for_a_minority_of_its_initial_voters() {
        let of_three = cluster_config(&[
            ("node_id", "0"),
            ("cluster_id", "test-cluster"),
            ("initial_voters", "0@a:9391,1@b:9391,2@c:9391"),
        ]);
        let standalone = cluster_config(&[]);
        let with_voters = |voters: &[i32]| {
            let mut cluster = Cluster::of(0);
            cluster.set_voters(voters);
            cluster.image()
        };
        assert!(!has_majority(&with_voters(&[0]), &of_three));
        assert!(has_majority(&with_voters(&[0, 2]), &of_three));
        assert!(has_majority(&with_voters(&[0]), &standalone));
    }
}
