//! Deletes several topics, groups or users with one command.

use chronik_client::ClientError;
use tonic::Code;

use super::Failure;
use super::output::{ActionResult, Output};

/// Deletes objects one by one, and prints those that were deleted. `kind` is `topic`, `group` or `user`.
/// In a dry run, `delete` only checks a name.
///
/// If the cluster refuses a deletion, for example because the topic does not exist, the next one is tried.
/// Any other error ends the command: the cluster may be unreachable, and each attempt takes half a minute.
pub(super) async fn delete_each<E: Into<Failure>>(
    kind: &'static str,
    names: Vec<String>,
    dry_run: bool,
    stdout: Output,
    delete: impl AsyncFn(&str) -> Result<(), E>,
) -> Result<(), Failure> {
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    let outcome = if dry_run { "would delete" } else { "deleted" };
    let mut names = names.into_iter();
    for name in names.by_ref() {
        match delete(&name).await {
            Ok(()) => deleted.push(ActionResult::new(outcome, kind, name)),
            Err(error) => {
                let error: Failure = error.into();
                let is_refused = match &error {
                    Failure::Broker(why) => matches!(why, ClientError::Refused { .. }),
                    Failure::Admin(status) => status.code() == Code::NotFound,
                    _ => false,
                };
                errors.push(error);
                if !is_refused {
                    break;
                }
            }
        }
    }
    stdout.print_results(&deleted)?;
    let not_tried: Vec<String> = names.collect();
    if !not_tried.is_empty() {
        errors.push(Failure::Failed(format!(
            "not tried: {}",
            not_tried.join(", ")
        )));
    }
    match <[Failure; 1]>::try_from(errors) {
        Ok([error]) => Err(error),
        Err(errors) if errors.is_empty() => Ok(()),
        Err(errors) => {
            let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
            Err(Failure::Failed(lines.join("\n")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::OutputFormat;

    #[tokio::test]
    async fn names_that_were_not_tried_are_listed() {
        let names = ["a", "b", "c"].map(str::to_owned).to_vec();
        let delete = async |_: &str| {
            Err(ClientError::TimedOut {
                request: "DeleteGroups",
                address: "broker:9092".to_owned(),
            })
        };
        let failed = delete_each(
            "group",
            names,
            false,
            Output::stdout(OutputFormat::Table),
            delete,
        )
        .await;
        let message = failed.expect_err("nothing answers").to_string();
        assert!(message.ends_with("not tried: b, c"), "{message}");
    }
}
