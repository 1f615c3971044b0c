//! Copies the settings that are set on groups (mirroring rule 14). None is removed before its group
//! expires, because this cluster may be the only one that has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::ConfigLayers;
use chronik_config::check::{ConfigOverrides, check_group};
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::{Command, ConfigChange, ConfigResource};
use chronik_protocol::ErrorCode;
use futures::future::join_all;

use super::error::GroupSyncError;
use super::source::GroupReader;
use crate::MirrorContext;
use crate::findings::{line, some_of, warning};
use crate::proto::Finding;

#[derive(Debug, Default)]
pub(super) struct SettingsPlan {
    changes: Vec<ConfigChange>,
    /// Why the group's settings will differ from the source's. It does not name the group.
    pub(super) warning: Option<String>,
}

/// Whether the source has the group, by its id.
pub(super) type Groups = BTreeMap<Arc<str>, bool>;

/// Has an entry for each group.
pub(super) async fn plan(
    context: &MirrorContext,
    reader: GroupReader<'_>,
    groups: &Groups,
) -> Result<BTreeMap<Arc<str>, SettingsPlan>, GroupSyncError> {
    let ids: Vec<_> = groups.keys().cloned().collect();
    let described = reader.settings(&ids).await?;
    let image = context.metadata.image();
    let layers = context.settings.layers(&image);
    let mut plans = BTreeMap::new();
    for ((id, is_at_source), settings) in groups.iter().zip(described) {
        let resource = ConfigResource::Group(Arc::clone(id));
        let current = image.configs(&resource);
        let current = current.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let plan = match settings {
            Ok(source) => plan_group(&layers, &current.collect(), &source, *is_at_source),
            Err(code) => SettingsPlan {
                changes: Vec::new(),
                warning: Some(unreadable(code)),
            },
        };
        plans.insert(Arc::clone(id), plan);
    }
    Ok(plans)
}

fn unreadable(code: i16) -> String {
    if code == ErrorCode::GroupAuthorizationFailed.code() {
        "they are not copied, because the mirror's user lacks DescribeConfigs on the group at the source".to_owned()
    } else {
        format!("they are not copied, because the source answers with error code {code}")
    }
}

/// A setting that is invalid here does not keep the others from being copied.
fn plan_group(
    layers: &ConfigLayers,
    current: &ConfigOverrides,
    source: &ConfigOverrides,
    is_at_source: bool,
) -> SettingsPlan {
    let (mut wanted, mut problems) = (current.clone(), Vec::new());
    // Twice, because a heartbeat interval may be valid only with its session timeout.
    for _ in 0..2 {
        problems.clear();
        for (name, value) in source {
            if wanted.get(name) == Some(value) {
                continue;
            }
            let mut changed = wanted.clone();
            changed.insert(name.clone(), value.clone());
            match check_group(layers, &changed) {
                Ok(()) => wanted = changed,
                Err(why) => problems.push(format!("{name} is not copied: {why}")),
            }
        }
    }
    let only_here = current.keys().filter(|it| !source.contains_key(*it));
    let only_here = only_here.filter(|_| is_at_source);
    problems.extend(only_here.map(|it| format!("{it} is set here, but not at the source")));
    wanted.retain(|name, value| current.get(name) != Some(value));
    SettingsPlan {
        changes: (wanted.into_iter().map(|(name, it)| (name, Some(it)))).collect(),
        warning: (!problems.is_empty()).then(|| line(problems.join("; "))),
    }
}

pub(super) async fn apply(
    context: &MirrorContext,
    plans: &BTreeMap<Arc<str>, SettingsPlan>,
) -> Result<(), GroupSyncError> {
    let mut proposals = Vec::new();
    for (id, plan) in plans.iter().filter(|(_, it)| !it.changes.is_empty()) {
        let command = Command::SetConfigs {
            resource: ConfigResource::Group(Arc::clone(id)),
            changes: plan.changes.clone(),
        };
        proposals.push(propose(&*context.metadata, command));
    }
    for outcome in join_all(proposals).await {
        outcome.map_err(|error| match error {
            CommandError::NotCommitted(why) => GroupSyncError::Settings(why.to_string()),
            CommandError::Refused(why) => GroupSyncError::Settings(why.to_string()),
        })?;
    }
    Ok(())
}

/// Removes all settings of a group that has expired.
pub(super) async fn remove(context: &MirrorContext, id: &Arc<str>) -> Result<(), GroupSyncError> {
    let resource = ConfigResource::Group(Arc::clone(id));
    let image = context.metadata.image();
    let changes = image.configs(&resource);
    let plan = SettingsPlan {
        changes: changes.map(|(name, _)| (name.to_owned(), None)).collect(),
        warning: None,
    };
    let plans = BTreeMap::from([(Arc::clone(id), plan)]);
    apply(context, &plans).await
}

/// One finding for the groups that have the same warning. An empty one is none.
pub(crate) fn settings_findings<'a>(
    warnings: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<Finding> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (group, text) in warnings.into_iter().filter(|(_, it)| !it.is_empty()) {
        groups.entry(text).or_default().push(group);
    }
    let finding = |(text, groups)| warning(format!("settings of group {}", some_of(groups)), text);
    groups.into_iter().map(finding).collect()
}
