//! Decides which lines are logged.

use std::str::FromStr;

use tracing::subscriber::Interest;
use tracing::{Level, Metadata, span};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use super::aliases;

const LEVELS: &str = "off, error, warn, info, debug and trace";
const AUDIT_TARGET: &str = "audit";

/// A log filter that cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error(
    "invalid log filter {filter:?}: {reason}; it must be a level, or a list of targets with levels like info,chronik_core::wal=debug"
)]
pub struct InvalidLogFilter {
    filter: String,
    reason: String,
}

impl InvalidLogFilter {
    pub(super) fn new(filter: &str, error: &impl ToString) -> Self {
        Self {
            filter: filter.to_owned(),
            reason: error.to_string(),
        }
    }
}

/// A filter that was parsed.
#[derive(Debug)]
pub(super) struct Directives {
    /// The user's directives, and those that their [`aliases`] stand for.
    expanded: EnvFilter,
    /// Only the user's directives.
    pub(super) text: String,
}

/// The user's filter, which does not apply to the audit log at the level info. It can be changed
/// without a login, so it must not be able to hide what happens next.
#[derive(Debug)]
pub(super) struct LogFilter {
    pub(super) directives: Directives,
    /// False if the node was started with a filter that turns the audit log off by its name.
    keeps_audit: bool,
}

impl LogFilter {
    pub(super) fn at_start(filter: &str) -> Result<Self, InvalidLogFilter> {
        let turns_audit_off = |directive: &str| {
            directive.split_once('=').is_some_and(|(target, level)| {
                let level = level.parse::<LevelFilter>();
                target == AUDIT_TARGET && level.is_ok_and(|it| it < LevelFilter::INFO)
            })
        };
        Ok(Self {
            directives: parse_filter(filter)?,
            keeps_audit: !filter.split(',').map(str::trim).any(turns_audit_off),
        })
    }

    fn keeps(&self, metadata: &Metadata<'_>) -> bool {
        self.keeps_audit && metadata.target() == AUDIT_TARGET && *metadata.level() <= Level::INFO
    }
}

impl Layer<Registry> for LogFilter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.keeps(metadata) {
            return Interest::always();
        }
        Layer::<Registry>::register_callsite(&self.directives.expanded, metadata)
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, Registry>) -> bool {
        self.keeps(metadata) || self.directives.expanded.enabled(metadata, context)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(
            self.directives
                .expanded
                .max_level_hint()?
                .max(LevelFilter::INFO),
        )
    }

    fn on_new_span(
        &self,
        attributes: &span::Attributes<'_>,
        id: &span::Id,
        context: Context<'_, Registry>,
    ) {
        self.directives
            .expanded
            .on_new_span(attributes, id, context);
    }

    fn on_record(&self, id: &span::Id, values: &span::Record<'_>, context: Context<'_, Registry>) {
        self.directives.expanded.on_record(id, values, context);
    }

    fn on_enter(&self, id: &span::Id, context: Context<'_, Registry>) {
        self.directives.expanded.on_enter(id, context);
    }

    fn on_exit(&self, id: &span::Id, context: Context<'_, Registry>) {
        self.directives.expanded.on_exit(id, context);
    }

    fn on_close(&self, id: span::Id, context: Context<'_, Registry>) {
        self.directives.expanded.on_close(id, context);
    }
}

pub(super) fn parse_filter(filter: &str) -> Result<Directives, InvalidLogFilter> {
    let mut parts = filter.split(',').map(str::trim).filter(|it| !it.is_empty());
    // `EnvFilter` takes a word that is not a level for a target, and then logs nothing else. It takes
    // no text for the level `error`.
    let is_unknown =
        |part: &&str| !part.contains(['=', '[']) && part.parse::<LevelFilter>().is_err();
    let word = if is_empty(filter) {
        Some("")
    } else {
        parts.find(is_unknown)
    };
    if let Some(word) = word {
        let reason = format!("{word:?} is not one of the levels {LEVELS}");
        return Err(InvalidLogFilter::new(filter, &reason));
    }
    let parse = |text: &str| {
        EnvFilter::from_str(text).map_err(|error| InvalidLogFilter::new(filter, &error))
    };
    Ok(Directives {
        text: parse(filter)?.to_string(),
        expanded: parse(&aliases::expand(filter))?,
    })
}

pub(super) fn is_empty(filter: &str) -> bool {
    filter.split(',').all(|part| part.trim().is_empty())
}
