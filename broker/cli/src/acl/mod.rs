//! `chronik acl`: manages the ACLs, which say what each principal may do.

mod selection;

use chronik_base::security::acl::{AclBinding, AclBindingFilter, AclPermissionType};
use chronik_client::admin;
use clap::{Args, Subcommand};
use selection::AclSelection;
use serde::Serialize;

use super::access::{Access, AccessArgs};
use super::admin_service::send_command;
use super::args::GlobalArgs;
use super::confirm::confirm;
use super::output::{count_of, table};
use super::user::note_unknown_users;
use super::{Failure, exit};
use chronik_server::admin::proto::{Acl, AclFilter, AlterAclsRequest, DescribeAclsRequest};

#[derive(Debug, Args)]
pub(super) struct AclArgs {
    #[command(flatten)]
    pub(super) access: AccessArgs,
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Debug, Subcommand)]
enum AclCommand {
    /// List ACLs; a name also finds the wildcards and prefixes that include it
    #[command(visible_alias = "ls")]
    List(AclSelection),
    /// Allow or deny operations on resources
    #[command(
        after_help = "Example: chronik acl add --principal User:alice --consumer --topic orders --group billing"
    )]
    Add(AclSelection),
    /// Remove the ACLs that fit the flags; a flag that is left out fits all, except --deny
    Remove {
        #[command(flatten)]
        selection: AclSelection,
        /// Do not ask for confirmation; required if standard input is not a terminal
        #[arg(short, long)]
        yes: bool,
        /// Only show the ACLs that would be removed
        #[arg(long)]
        dry_run: bool,
    },
}

pub(super) async fn run(args: AclArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let (outcome, acls) = match args.command {
        AclCommand::List(selection) => {
            let mut acls = list(&args.access.connect(global).await?).await?;
            acls.retain(|acl| selection.lists(acl));
            let out = global.stdout().if_empty("there are no such ACLs");
            return out.print_table(&HEADINGS, &rows(&acls), AclRow::cells);
        }
        AclCommand::Add(selection) => {
            let acls = Vec::from_iter(selection.bindings().map_err(Failure::Usage)?);
            let access = args.access.connect(global).await?;
            add(&access, &acls).await?;
            let principals = acls.iter().map(|acl| acl.entry.principal.as_str());
            note_unknown_users(
                &access,
                principals.filter_map(|it| it.strip_prefix("User:")),
            )
            .await;
            note_closed_resources(&acls);
            ("added", acls)
        }
        AclCommand::Remove {
            selection,
            yes,
            dry_run,
        } => {
            if !selection.is_specific() {
                return Err(Failure::Usage(
                    "give --principal, or a resource such as --topic".to_owned(),
                ));
            }
            let access = args.access.connect(global).await?;
            let mut acls = list(&access).await?;
            acls.retain(|acl| selection.removes(acl));
            if !acls.is_empty() && !dry_run {
                if !yes {
                    confirm_removal(&acls)?;
                }
                remove(&access, &acls).await?;
            }
            (if dry_run { "would remove" } else { "removed" }, acls)
        }
    };
    global
        .stdout()
        .print(&rows(&acls), |rows| match rows.len() {
            0 => format!("{outcome} no ACLs, because none fits\n"),
            count => format!(
                "{outcome} {}:\n{}",
                count_of(count as u64, "ACL"),
                acl_table(rows)
            ),
        })
}

/// All ACLs, in order.
async fn list(access: &Access) -> Result<Vec<AclBinding>, Failure> {
    let mut acls = match access {
        Access::Kafka(client) => admin::list_acls(client).await?,
        Access::Admin(client) => {
            let response =
                send_command(client.clone().describe_acls(DescribeAclsRequest::default())).await?;
            note_missing_authorizer(response.authorizer_enabled);
            let acls = response.acls.into_iter().map(AclBinding::try_from);
            acls.collect::<Result<_, _>>().map_err(Failure::Failed)?
        }
    };
    acls.sort();
    Ok(acls)
}

async fn add(access: &Access, acls: &[AclBinding]) -> Result<(), Failure> {
    match access {
        Access::Kafka(client) => admin::create_acls(client, acls).await?,
        Access::Admin(client) => {
            let request = AlterAclsRequest {
                create: acls.iter().map(Acl::from).collect(),
                ..Default::default()
            };
            let response = send_command(client.clone().alter_acls(request)).await?;
            note_missing_authorizer(response.authorizer_enabled);
        }
    }
    Ok(())
}

/// Removes exactly these ACLs, which are those that the user has seen.
async fn remove(access: &Access, acls: &[AclBinding]) -> Result<(), Failure> {
    match access {
        Access::Kafka(client) => admin::delete_acls(client, acls).await?,
        Access::Admin(client) => {
            let filter = |acl| AclFilter::from(&AclBindingFilter::exactly(acl));
            let request = AlterAclsRequest {
                delete: acls.iter().map(filter).collect(),
                ..Default::default()
            };
            send_command(client.clone().alter_acls(request)).await?;
        }
    }
    Ok(())
}

fn note_missing_authorizer(is_enabled: bool) {
    if !is_enabled {
        exit::note(
            "ACLs have no effect until the nodes have an authorizer (authorizer.class.name)",
        );
    }
}

/// Who adds a DENY expects it to concern one principal.
fn note_closed_resources(added: &[AclBinding]) {
    let is_deny = |acl: &AclBinding| acl.entry.permission_type == AclPermissionType::Deny;
    if added.iter().any(is_deny) {
        exit::note(
            "these resources have an ACL now, so allow.everyone.if.no.acl.found=true does not \
             apply to them: other principals need an ACL that allows them",
        );
    }
}

fn confirm_removal(acls: &[AclBinding]) -> Result<(), Failure> {
    let (count, table) = (count_of(acls.len() as u64, "ACL"), acl_table(&rows(acls)));
    if confirm(&table, &format!("remove {count}"))? {
        Ok(())
    } else {
        Err(Failure::Failed("no ACLs were removed".to_owned()))
    }
}

#[derive(Serialize)]
struct AclRow<'a> {
    principal: &'a str,
    permission_type: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    pattern_type: &'static str,
    name: &'a str,
    host: &'a str,
}

fn rows(acls: &[AclBinding]) -> Vec<AclRow<'_>> {
    let rows = acls.iter().map(|AclBinding { pattern, entry }| AclRow {
        principal: entry.principal.as_str(),
        permission_type: entry.permission_type.name(),
        operation: entry.operation.name(),
        resource_type: pattern.resource_type.name(),
        pattern_type: pattern.pattern_type.name(),
        name: &pattern.name,
        host: &entry.host,
    });
    rows.collect()
}

const HEADINGS: [&str; 7] = [
    "PRINCIPAL",
    "PERMISSION",
    "OPERATION",
    "RESOURCE",
    "PATTERN",
    "NAME",
    "HOST",
];

impl AclRow<'_> {
    fn cells(&self) -> Vec<String> {
        let cells = [
            self.principal,
            self.permission_type,
            self.operation,
            self.resource_type,
            self.pattern_type,
            self.name,
            self.host,
        ];
        cells.map(str::to_owned).into()
    }
}

fn acl_table(rows: &[AclRow<'_>]) -> String {
    table(&HEADINGS, rows.iter().map(AclRow::cells))
}
