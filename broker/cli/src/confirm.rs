//! Asks before a command does what can't be undone.

use std::io::{self, IsTerminal as _, Write as _};

use chronik_base::io::printable::escape_lines;

use super::Failure;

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
