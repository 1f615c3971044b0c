//! Asks before a command does what can't be undone.

use std::io::{self, IsTerminal as _, Write as _};

use chronik_base::io::printable::escape_lines;
use clap::Args;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

use super::Failure;

/// The flag of commands that ask a person, and don't ask a script.
#[derive(Debug, Clone, Copy, Args)]
pub(super) struct ConfirmArgs {
    /// Do not ask before records are destroyed; without a terminal, nothing is asked anyway
    #[arg(short, long)]
    yes: bool,
}

impl ConfirmArgs {
    /// Whether somebody would see a question, and could answer it. A job in the background can't: reading would
    /// stop it.
    pub(super) fn asks(self) -> bool {
        let is_in_background = tcgetpgrp(io::stdin()).is_ok_and(|group| group != getpgrp());
        !self.yes && io::stdin().is_terminal() && io::stderr().is_terminal() && !is_in_background
    }
}

/// Like [`confirm`], but a refusal ends the command.
pub(super) fn require(details: &str, action: &str) -> Result<(), Failure> {
    if confirm(details, action)? {
        return Ok(());
    }
    Err(Failure::Failed(
        "not confirmed; nothing was changed".to_owned(),
    ))
}

/// Shows `details`, and asks whether to do `action`, such as `remove 2 ACLs`. Without a terminal nobody
/// can answer, which is wrong usage.
pub(super) fn confirm(details: &str, action: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage(format!(
            "this would {action}; confirm it with --yes"
        )));
    }
    let mut question = action.to_owned();
    if let Some(first) = question.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    let prompt = format!("{details}{question}? [y/N] ");
    write!(io::stderr(), "{}", escape_lines(&prompt))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    let answer = answer.trim().to_ascii_lowercase();
    Ok(matches!(answer.as_str(), "y" | "yes"))
}
