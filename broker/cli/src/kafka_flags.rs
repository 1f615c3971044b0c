//! Tips for the flags of Kafka's tools that `chronik` does not have.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Replaces clap's tips for such a flag, which would pass it as a value or name an unrelated flag.
pub(super) fn explain(mut usage: clap::Error) -> clap::Error {
    if usage.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(flag)) = usage.get(ContextKind::InvalidArg)
        && let Some(tip) = tip(flag)
    {
        usage.remove(ContextKind::SuggestedArg);
        let tips = ContextValue::StyledStrs(vec![StyledStr::from(tip)]);
        usage.insert(ContextKind::Suggested, tips);
    }
    usage
}

fn tip(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "--execute" => "leave it out: a command makes its change at once, unless it has --dry-run",
        "--add-config" => "use --set NAME=VALUE",
        "--property" | "--reader-property" | "--formatter-property" => {
            "keys, headers and formats have flags of their own: see --help"
        }
        "--topic" => "give the topic's name without a flag",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_flag_of_kafkas_tools_gets_its_own_tip() {
        for (arguments, tip) in [
            ("chronik group reset g --to-earliest --execute", "--dry-run"),
            ("chronik topic config t --add-config a=b", "--set"),
        ] {
            let parsed = crate::command().try_get_matches_from(arguments.split(' '));
            let text = super::explain(parsed.expect_err("it is unknown")).to_string();
            assert!(
                text.contains(tip) && text.matches("tip:").count() == 1,
                "{text}"
            );
        }
    }
}
