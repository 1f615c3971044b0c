//! What checks and promotions want to know about the source's groups. Changes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};

use super::GroupSyncOptions;
use super::error::GroupSyncError;
use super::round::{GROUPS_PER_STEP, MAX_CONCURRENT_GROUPS};
use super::settings::{self, settings_findings};
use super::source::GroupReader;
use crate::MirrorContext;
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

/// The wanted groups that have offsets in these topics at the source.
pub(crate) async fn readers_of(
    source: &Source,
    topics: &BTreeSet<String>,
    is_wanted: impl Fn(&str) -> bool + Send + Sync,
    limit: Duration,
) -> Result<Vec<Arc<str>>, GroupSyncError> {
    let reader = reader_of(source);
    let search = async {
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
    };
    let found = tokio::time::timeout(limit, search.boxed()).await;
    found.unwrap_or(Err(GroupSyncError::TimedOut(limit)))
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
