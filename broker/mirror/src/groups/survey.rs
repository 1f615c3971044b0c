//! What checks and promotions want to know about the source's groups. Changes nothing.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::Mirror;
use futures::{FutureExt as _, StreamExt as _, stream};

use super::GroupSyncOptions;
use super::error::GroupSyncError;
use super::round::{GROUPS_PER_STEP, MAX_CONCURRENT_GROUPS};
use super::settings::{self, settings_findings};
use super::source::GroupReader;
use crate::MirrorContext;
use crate::findings::{line, some_of};
use crate::proto::Finding;
use crate::source::Source;

fn reader_of(source: &Source) -> GroupReader<'_> {
    GroupReader {
        client: source.client(),
        timeout: GroupSyncOptions::default().request_timeout,
    }
}

/// The ids of all groups of a source. Fails if a broker does not answer.
pub async fn list_source_groups(source: &Source) -> Result<BTreeSet<String>, GroupSyncError> {
    let listing = reader_of(source).list(|_| true).await?;
    let ids = listing.groups.keys().map(ToString::to_string);
    listing.error.map_or_else(|| Ok(ids.collect()), Err)
}

/// A search for the groups that have offsets in a mirror's topics at the source, but are not included. It
/// needs a request for each group there, so its callers may not wait for its end.
#[derive(Default)]
pub(crate) struct ExcludedGroups(OnceLock<Result<Vec<Arc<str>>, GroupSyncError>>);

impl ExcludedGroups {
    pub(crate) async fn search(
        &self,
        context: &MirrorContext,
        mirror: &Mirror,
        topics: &BTreeSet<String>,
    ) {
        let found = excluded_readers(context, mirror, topics).boxed().await;
        self.0.get_or_init(|| found);
    }

    /// What is known so far.
    pub(crate) fn note(&self) -> Option<String> {
        let why = match self.0.get() {
            Some(Ok(groups)) if groups.is_empty() => return None,
            Some(Ok(groups)) => {
                return Some(line(format!(
                    "these groups have offsets in the topics at the source, but the mirror does not include them, so here they begin where auto.offset.reset says: {}",
                    some_of(groups)
                )));
            }
            Some(Err(why)) => why.to_string(),
            None => "the search for them has not ended in time".to_owned(),
        };
        Some(line(format!(
            "groups that the mirror does not include may have offsets in the topics at the source: {why}"
        )))
    }
}

async fn excluded_readers(
    context: &MirrorContext,
    mirror: &Mirror,
    topics: &BTreeSet<String>,
) -> Result<Vec<Arc<str>>, GroupSyncError> {
    let included = NameMatcher::new(&mirror.spec.groups)?;
    let source = context.sources.of(mirror).await?;
    let reader = reader_of(&source);
    let is_wanted = |id: &str| !included.matches(id);
    let listing = reader.list(is_wanted).await?;
    if let Some(error) = listing.error {
        return Err(error);
    }
    let mut reads = Vec::new();
    for (id, listed) in &listing.groups {
        reads.push(reader.read(id, Some(*listed), false));
    }
    let mut reads = stream::iter(reads).buffered(MAX_CONCURRENT_GROUPS);
    let mut readers = Vec::new();
    for id in listing.groups.keys() {
        let group = reads.next().await.transpose()?.unwrap_or_default();
        if group.offsets.keys().any(|it| topics.contains(&*it.topic)) {
            readers.push(Arc::clone(id));
        }
    }
    Ok(readers)
}

/// Says which settings of these groups would differ here.
pub(crate) async fn check_settings(
    context: &MirrorContext,
    source: &Source,
    groups: &BTreeSet<String>,
) -> Result<Vec<Finding>, GroupSyncError> {
    let (groups, mut warnings) = (Vec::from_iter(groups), Vec::new());
    for step in groups.chunks(GROUPS_PER_STEP) {
        let step = step.iter().map(|id| (id.as_str().into(), true)).collect();
        let plans = settings::plan(context, reader_of(source), &step).await?;
        warnings.extend((plans.into_iter()).filter_map(|(id, it)| Some((id, it.warning?))));
    }
    let warnings = warnings.iter().map(|(id, text)| (&**id, text.as_str()));
    Ok(settings_findings(warnings))
}
