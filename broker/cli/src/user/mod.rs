//! `chronik user`: manages the users that log in with a password.

mod password;

use std::collections::BTreeSet;
use std::path::PathBuf;

use chronik_base::security::scram::{ITERATIONS, ScramMechanism};
use chronik_client::ClientError;
use chronik_client::admin::{self, ScramUser};
use chronik_client::suggestion::did_you_mean;
use chronik_protocol::ErrorCode;
use clap::{Args, Subcommand};
use serde::Serialize;
use tonic::Status;

use super::access::{Access, AccessArgs};
use super::admin_service::send_command;
use super::args::GlobalArgs;
use super::delete::delete_each;
use super::output::ActionResult;
use super::{Failure, exit};
use chronik_server::admin::proto::{ListUsersRequest, SetUserPasswordRequest, UserCredential};

const NO_USER: &str = "there is no such user";

#[derive(Debug, Args)]
pub(super) struct UserArgs {
    #[command(flatten)]
    pub(super) access: AccessArgs,
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// List the users and their mechanisms
    #[command(visible_alias = "ls")]
    List,
    /// Create a user; the password comes from a prompt, standard input or --password-file
    Create {
        #[command(flatten)]
        user: PasswordArgs,
        /// Succeed if the user already exists, and leave the password unchanged
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change a user's password; open connections stay logged in
    SetPassword(PasswordArgs),
    /// Delete users; their ACLs and quotas stay, and open connections stay logged in
    Delete {
        /// Names of the users
        #[arg(required = true)]
        names: Vec<String>,
        /// Only check that the users exist
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
struct PasswordArgs {
    /// Name of the user, without "User:"
    #[arg(value_parser = parse_name)]
    name: String,
    /// File whose only line is the password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// SCRAM-SHA-256 or SCRAM-SHA-512; may be repeated; PLAIN works with either (default: the
    /// user's current ones, or both)
    #[arg(long, value_name = "NAME", value_parser = parse_mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// Iterations of the password's hash, 4096 to 16384 (default: the user's current ones, or 4096)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(i64::from(*ITERATIONS.start())..=i64::from(*ITERATIONS.end())))]
    iterations: Option<u32>,
}

fn parse_name(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:") {
        Some(name) => Err(format!("only ACLs have the prefix User:, so write {name}")),
        None if text.is_empty() => Err("must not be empty".to_owned()),
        None => Ok(text.to_owned()),
    }
}

fn parse_mechanism(text: &str) -> Result<ScramMechanism, String> {
    ScramMechanism::from_name(&text.to_ascii_uppercase())
        .ok_or_else(|| "must be SCRAM-SHA-256 or SCRAM-SHA-512".to_owned())
}

pub(super) async fn run(args: UserArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let access = args.access.connect(global).await?;
    let users = list(&access).await?;
    let find = |name: &str| users.iter().find(|user| user.name == name);
    let existing = |name: &str| find(name).ok_or_else(|| no_user(&access, name, &users));
    let (outcome, name) = match args.command {
        UserCommand::List => return print(&users, global),
        UserCommand::Delete { names, dry_run } => {
            let delete = async |name: &str| {
                let user = existing(name)?;
                if dry_run {
                    Ok(())
                } else {
                    delete(&access, user).await
                }
            };
            return delete_each("user", names, dry_run, global.stdout(), delete).await;
        }
        UserCommand::Create { user, .. } if find(&user.name).is_none() => {
            set_password(&access, &user, &[]).await?;
            ("created", user.name)
        }
        UserCommand::Create {
            user,
            if_not_exists: true,
        } => ("unchanged", user.name),
        UserCommand::Create { user, .. } => {
            return Err(Failure::Failed(format!(
                "create user {}: the user exists already; `chronik user set-password` changes the password",
                user.name
            )));
        }
        UserCommand::SetPassword(user) => {
            set_password(&access, &user, &existing(&user.name)?.credentials).await?;
            ("changed", user.name)
        }
    };
    global
        .stdout()
        .print_results(&[ActionResult::new(outcome, "user", name)])
}

/// Notes the names that have no password, because a typo in an ACL or a quota has no other sign.
pub(super) async fn note_unknown_users<'a>(
    access: &Access,
    names: impl IntoIterator<Item = &'a str>,
) {
    // The subject of a certificate has an equals sign.
    let may_have_password = |name: &&str| !["*", "ANONYMOUS"].contains(name) && !name.contains('=');
    let names: BTreeSet<&str> = names.into_iter().filter(may_have_password).collect();
    if names.is_empty() {
        return;
    }
    let users = match list(access).await {
        // The change itself does not need this permission.
        Err(Failure::Broker(why)) if why.is(ErrorCode::ClusterAuthorizationFailed) => return,
        Err(why) => return exit::note(&format!("can't check that the users exist: {why}")),
        Ok(users) => users,
    };
    for name in names {
        if users.iter().all(|user| user.name != name) {
            exit::note(&format!(
                "there is no user {name} yet, unless it logs in with a certificate or a token{}",
                did_you_mean(name, users.iter().map(|user| user.name.as_str()))
            ));
        }
    }
}

fn no_user(access: &Access, name: &str, users: &[ScramUser]) -> Failure {
    let suggestion = did_you_mean(name, users.iter().map(|user| user.name.as_str()));
    let why = format!("{NO_USER}{suggestion}");
    let attempt = format!("user {name}");
    match access {
        Access::Kafka(_) => {
            ClientError::refused(attempt, ErrorCode::ResourceNotFound.code(), Some(&why)).into()
        }
        Access::Admin(_) => {
            Status::not_found(format!("{attempt}: {why}; see: chronik user list --admin")).into()
        }
    }
}

async fn list(access: &Access) -> Result<Vec<ScramUser>, Failure> {
    let mut client = match access {
        Access::Kafka(client) => return Ok(admin::list_users(client).await?),
        Access::Admin(client) => client.clone(),
    };
    let response = send_command(client.list_users(ListUsersRequest {})).await?;
    let credential =
        |it: &UserCredential| Some((ScramMechanism::from_name(&it.mechanism)?, it.iterations));
    let users = response.users.into_iter().map(|user| ScramUser {
        credentials: user.credentials.iter().filter_map(credential).collect(),
        name: user.name,
    });
    Ok(users.collect())
}

/// Reads the password and stores it. The `current` credentials of other mechanisms are deleted, so
/// that the earlier password stops working.
async fn set_password(
    access: &Access,
    args: &PasswordArgs,
    current: &[(ScramMechanism, u32)],
) -> Result<(), Failure> {
    let has = |mechanism| current.iter().any(|(it, _)| *it == mechanism);
    let (wanted, others): (Vec<_>, Vec<_>) = ScramMechanism::VALUES.into_iter().partition(|it| {
        if args.mechanism.is_empty() {
            current.is_empty() || has(*it)
        } else {
            args.mechanism.contains(it)
        }
    });
    let iterations = args.iterations.or(current.iter().map(|(_, it)| *it).max());
    let iterations = iterations.unwrap_or(*ITERATIONS.start());
    let password = password::read(&args.name, args.password_file.as_deref())?;
    match access {
        Access::Kafka(client) => {
            for mechanism in wanted {
                admin::set_credential(client, &args.name, (mechanism, iterations), &password)
                    .await?;
            }
            for mechanism in others.into_iter().filter(|it| has(*it)) {
                admin::delete_credential(client, &args.name, mechanism).await?;
            }
        }
        Access::Admin(client) => {
            let request = SetUserPasswordRequest {
                operator_epoch: None,
                user: args.name.clone(),
                password: Some(password),
                mechanisms: wanted.iter().map(ToString::to_string).collect(),
                iterations: Some(iterations),
            };
            send_command(client.clone().set_user_password(request)).await?;
        }
    }
    Ok(())
}

async fn delete(access: &Access, user: &ScramUser) -> Result<(), Failure> {
    match access {
        Access::Kafka(client) => {
            for (mechanism, _) in &user.credentials {
                admin::delete_credential(client, &user.name, *mechanism).await?;
            }
        }
        Access::Admin(client) => {
            let request = SetUserPasswordRequest {
                user: user.name.clone(),
                ..Default::default()
            };
            send_command(client.clone().set_user_password(request)).await?;
        }
    }
    Ok(())
}

#[derive(Serialize)]
struct UserRow<'a> {
    name: &'a str,
    credentials: Vec<CredentialRow>,
}

#[derive(Serialize)]
struct CredentialRow {
    mechanism: &'static str,
    iterations: u32,
}

fn print(users: &[ScramUser], global: &GlobalArgs) -> Result<(), Failure> {
    let credential = |&(mechanism, iterations): &(ScramMechanism, u32)| CredentialRow {
        mechanism: mechanism.name(),
        iterations,
    };
    let rows = users.iter().map(|user| UserRow {
        name: &user.name,
        credentials: user.credentials.iter().map(credential).collect(),
    });
    let headings = ["NAME", "MECHANISMS", "ITERATIONS"];
    global.stdout().if_empty("there are no users").print_table(
        &headings,
        &rows.collect::<Vec<_>>(),
        |row| {
            let join = |cell: fn(&CredentialRow) -> String| {
                row.credentials
                    .iter()
                    .map(cell)
                    .collect::<Vec<_>>()
                    .join(",")
            };
            vec![
                row.name.to_owned(),
                join(|it| it.mechanism.to_owned()),
                join(|it| it.iterations.to_string()),
            ]
        },
    )
}
