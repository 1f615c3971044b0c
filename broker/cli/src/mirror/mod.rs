//! `chronik mirror`: copies another cluster and takes over from it, through the gRPC port of any node of
//! the destination.

mod args;
mod catch_up;
mod change;
mod check;
mod create;
mod describe;
mod export;
mod failover;
mod progress;
mod promote;
mod recover;
mod rows;
mod session;
mod status;

use clap::{Args, Subcommand};
use session::Session;
pub(super) use status::MirrorsStatus;
use tonic::Code;

use super::Failure;
use super::admin_service::{AdminArgs, AdminSource};
use super::args::GlobalArgs;

#[derive(Debug, Args)]
#[command(after_help = "\
Each node reads the source's address and credentials from NAME.properties in chronik.mirror.config.dir.

A migration:
  chronik mirror check old --topics '.*' --quotas
  chronik mirror create old --topics '.*' --quotas --wait
  chronik mirror promote old --all")]
pub(super) struct MirrorArgs {
    #[command(flatten)]
    admin: AdminArgs,
    #[arg(skip)]
    pub(super) admin_source: AdminSource,
    /// Do not ask for confirmation; failover and recover --truncate require this if standard input is
    /// not a terminal
    #[arg(short, long, global = true)]
    yes: bool,
    #[command(subcommand)]
    command: MirrorCommand,
}

impl MirrorArgs {
    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(super) fn admin_flag(&self) -> String {
        self.admin.admin_flag()
    }
}

#[derive(Debug, Subcommand)]
enum MirrorCommand {
    /// Read the source, and list what a mirror would copy and what it would not; changes nothing; exit
    /// code 1 if something would not move
    #[command(after_help = "Example: chronik mirror check old --topics '.*'")]
    Check(check::CheckArgs),
    /// Begin to copy topics, group offsets, ACLs and quotas from another cluster
    #[command(after_help = "Example: chronik mirror create old --topics 'orders|payments' --wait")]
    Create(create::CreateArgs),
    /// Change what a mirror copies; what is not given stays, and topics that it no longer includes are
    /// paused
    #[command(after_help = "Example: chronik mirror alter old --forward-produce --acls=false")]
    Alter(create::AlterArgs),
    /// List the mirrors
    #[command(visible_alias = "ls")]
    List,
    /// Show the state and the lag of a mirror's topics and groups, and why any is not copied
    #[command(after_help = "Example: chronik mirror describe old --wait --timeout 1h")]
    Describe(describe::DescribeArgs),
    /// Stop copying for a while: the whole mirror, or some topics
    Pause(change::PauseArgs),
    /// Continue to copy, and try topics and partitions that have failed again
    Resume(change::PauseArgs),
    /// Make mirror topics writable once they have all records of the source; exit code 1 and no change if
    /// a record could be lost
    #[command(after_help = "Example: chronik mirror promote old --topic orders --topic payments")]
    Promote(promote::PromoteArgs),
    /// Make mirror topics writable without asking the source; records that are not copied yet are lost
    #[command(after_help = "Example: chronik mirror failover dr --all")]
    Failover(failover::FailoverArgs),
    /// Swap the roles of two Chronik clusters without loss: stop the writes at the source, promote the
    /// topics here, and mirror them back; can be repeated after an interruption
    #[command(after_help = "\
The source needs a file NAME.properties that points at this cluster.

Example: chronik mirror reverse dr --all --admin west-0:9391 --source-grpc east-0:9391")]
    Reverse(promote::ReverseArgs),
    /// List the partitions that have records which the source lacks; save those records, and drop them so
    /// that copying continues
    #[command(
        after_help = "Example: chronik mirror recover dr --truncate --save-to divergent --bootstrap east-0:9092"
    )]
    Recover(recover::RecoverArgs),
    /// Print the offsets of the groups that have moved here as CSV, to move them back to the source
    #[command(after_help = "\
Example:
  chronik mirror export-offsets old --bootstrap chronik-0:9092 > offsets.csv
  kafka-consumer-groups.sh --bootstrap-server old:9092 --group billing --reset-offsets --from-file offsets.csv --execute")]
    ExportOffsets(export::ExportArgs),
    /// Delete a mirror; its topics keep their records, and stay read-only unless they were promoted
    Delete(change::DeleteArgs),
    /// Fail back: make topics of this cluster read-only copies of those with the same ids at the source
    Adopt(change::AdoptArgs),
    /// At a source: allow the writes again that an interrupted reverse has stopped; first make sure that
    /// the topics were not promoted in the other cluster
    Unfence(change::UnfenceArgs),
}

pub(super) async fn run(args: MirrorArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let connection = args.admin_source.connect(&args.admin, global).await?;
    let session = &mut Session::new(connection, global, args.yes);
    let outcome = match args.command {
        MirrorCommand::Check(args) => check::run(args, session).await,
        MirrorCommand::Create(args) => create::run(args, session).await,
        MirrorCommand::Alter(args) => create::alter(args, session).await,
        MirrorCommand::List => describe::list(session).await,
        MirrorCommand::Describe(args) => describe::run(args, session).await,
        MirrorCommand::Pause(args) => change::pause(args, session).await,
        MirrorCommand::Resume(args) => change::resume(args, session).await,
        MirrorCommand::Promote(args) => promote::run(args, session).await,
        MirrorCommand::Failover(args) => failover::run(args, session).await,
        MirrorCommand::Reverse(args) => promote::reverse(args, session).await,
        MirrorCommand::Recover(args) => recover::run(args, session).await,
        MirrorCommand::ExportOffsets(args) => export::run(args, session).await,
        MirrorCommand::Delete(args) => change::delete(args, session).await,
        MirrorCommand::Adopt(args) => change::adopt(args, session).await,
        MirrorCommand::Unfence(args) => change::unfence(args, session).await,
    };
    outcome.map_err(|why| match why {
        Failure::Admin(status) if status.code() == Code::Unimplemented => Failure::Failed(
            "the node runs a release without mirrors; upgrade the cluster first".to_owned(),
        ),
        why => why,
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_that_cannot_be_undone_need_their_topics_named() {
        for (arguments, is_valid) in [
            ("create m", false),
            ("create m --topics .* --acls --wait --timeout 1h", true),
            ("create m --topics .* --timeout 1h", false),
            ("create m --topics .* --replication-factor 0", false),
            ("check m", true),
            ("alter m", false),
            ("alter m --acls=false", true),
            ("alter m --min-insync-replicas=false", true),
            ("promote m --all --fence none", true),
            ("pause m", true),
            ("promote m", false),
            ("promote m --all --topic t", false),
            ("promote m --topic a,b --topic c --fence acl", true),
            ("promote m --group g", true),
            ("promote m --group g --dry-run", false),
            ("promote m --cancel", true),
            ("promote m --cancel --all", false),
            ("failover m --yes", false),
            ("failover m --all --yes", true),
            ("reverse m --all", false),
            ("reverse m --source-grpc h:1", false),
            ("reverse m --all --source-grpc h:1", true),
            ("adopt m", false),
            ("unfence", false),
            ("unfence --all", true),
        ] {
            let words = ["chronik", "mirror"].into_iter();
            let parsed = crate::command().try_get_matches_from(words.chain(arguments.split(' ')));
            assert_eq!(parsed.is_ok(), is_valid, "{arguments}: {parsed:?}");
        }
    }
}
