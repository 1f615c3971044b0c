//! Prints an object from `timelines/` in an object store, which names the cluster that owns a timeline.

use std::path::Path;

use chronik_base::io::printable::escape;
use chronik_remote::ownership::TimelineObject;
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;

#[derive(Serialize)]
struct TimelineDump {
    timeline: u32,
    cluster_id: String,
    restored_from: Option<String>,
}

pub(super) fn dump(path: &Path, bytes: &[u8], global: &GlobalArgs) -> Result<(), Failure> {
    let object = TimelineObject::decode(bytes)
        .map_err(|why| Failure::Failed(format!("{}: {why}", path.display())))?;
    let dump = TimelineDump {
        timeline: object.timeline.get(),
        cluster_id: object.cluster_id,
        restored_from: object.restored_from.map(|id| id.to_string()),
    };
    global.stdout().print(&dump, |dump| {
        let source = dump.restored_from.as_ref();
        let source = source.map(|name| format!(", restored from backup {name}"));
        let (cluster, source) = (escape(&dump.cluster_id), source.unwrap_or_default());
        format!("timeline {} of cluster {cluster}{source}\n", dump.timeline)
    })
}
