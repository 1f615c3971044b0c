//! Chooses the data directory if no setting names one. A Compose file then has its volume where
//! Kafka's image keeps its data, and anything outside of it is lost with the container.

use std::path::{Path, PathBuf};

use super::{Variables, variable_name};
use crate::load::{default_value, parse};
use crate::{ConfigError, DirContent, Machine};

/// The data directories of Kafka's images, each with the most levels that it is below the volume in
/// Compose files.
const CONFLUENT: (&str, usize) = ("/var/lib/kafka/data", 1);
const BITNAMI: (&str, usize) = ("/bitnami/kafka/data", 2);

struct Candidate {
    dir: PathBuf,
    content: DirContent,
    /// Whether a volume was mounted for it. `/var` or `/home` on a disk of its own is no such sign.
    has_volume: bool,
}

/// Returns the directory that holds the node's data. For a new node, the one that is on a volume.
pub(super) fn choose(
    variables: &mut Variables<'_>,
    machine: &dyn Machine,
    warnings: &mut Vec<String>,
) -> Result<PathBuf, ConfigError> {
    let default = default_value("data_dir", parse::folder);
    if !variables.has_listeners() && !machine.works_in_root() {
        return Ok(default);
    }
    // The node may have run while this variable was still read.
    let named = parse::folder(variables.value("data_dir")).ok();
    let named = named.filter(|_| !variables.value("data_dir").contains(','));
    let is_bitnami = |raw| variable_name(raw).starts_with("KAFKA_CFG_");
    let [image, other_image] = if variables.given.iter().any(is_bitnami) {
        [BITNAMI, CONFLUENT]
    } else {
        [CONFLUENT, BITNAMI]
    };
    let candidate = |dir: &Path, max_depth: usize| Candidate {
        dir: dir.to_owned(),
        content: machine.content(dir),
        has_volume: machine
            .depth_in_volume(dir)
            .is_some_and(|it| it <= max_depth),
    };
    let mut candidates = vec![candidate(&default, 0)];
    candidates.extend(named.iter().map(|dir| candidate(dir, 1)));
    candidates.extend([image, other_image].map(|(dir, depth)| candidate(Path::new(dir), depth)));

    let dir = if let Some(dir) = with_data(&candidates, machine)? {
        dir
    } else if let Some(dir) = with_volume(&candidates, machine)? {
        dir
    } else if variables.is_read()
        && machine.depth_in_volume(&default).is_none()
        && machine.content(Path::new(image.0)) == (DirContent::Unused { is_writable: true })
    {
        image.0.into()
    } else {
        default
    };
    if named.as_ref() == Some(&dir) {
        variables.interpreted.push("data_dir");
    }
    if variables.has_listeners() && machine.depth_in_volume(&dir).is_none() {
        warnings.push(format!(
            "the data directory {} is not on a volume, so in a container the data is lost when the container is \
             replaced; mount a volume there, or move the data to one",
            dir.display()
        ));
    }
    Ok(dir)
}

fn with_data(
    candidates: &[Candidate],
    machine: &dyn Machine,
) -> Result<Option<PathBuf>, ConfigError> {
    // The default comes first. If it can't be read, it may hold the data.
    if candidates[0].content == DirContent::Unreadable {
        return Ok(Some(candidates[0].dir.clone()));
    }
    let holders = candidates
        .iter()
        .filter(|it| matches!(it.content, DirContent::Node { .. }));
    let mut holders = holders.map(|it| &it.dir);
    let Some(first) = holders.next() else {
        return Ok(None);
    };
    match holders.find(|other| !machine.is_same_dir(first, other)) {
        None => Ok(Some(first.clone())),
        Some(other) => Err(ConfigError::Variables(format!(
            "both {} and {} hold the data of a node: set CHRONIK_DATA_DIR to the one to use",
            first.display(),
            other.display()
        ))),
    }
}

fn with_volume(
    candidates: &[Candidate],
    machine: &dyn Machine,
) -> Result<Option<PathBuf>, ConfigError> {
    // The image declares a volume for the default, so any other one is the user's choice.
    let (last, first) = candidates.split_at(usize::from(machine.works_in_root()));
    let volumes = || first.iter().chain(last).filter(|it| it.has_volume);
    // A volume that can't be read may hold the data. The node fails with the cause when it opens it.
    let unreadable = volumes().find(|it| it.content == DirContent::Unreadable);
    match unreadable.or_else(|| volumes().next()) {
        Some(volume) if volume.content == DirContent::Kafka => {
            Err(ConfigError::Variables(format!(
                "the volume at {} holds data of Apache Kafka, which Chronik cannot read: mount an empty volume, or set \
             CHRONIK_DATA_DIR to start without that data",
                volume.dir.display()
            )))
        }
        volume => Ok(volume.map(|it| it.dir.clone())),
    }
}
