//! Metrics of each data directory.

use std::fmt;
use std::sync::Arc;

use chronik_core::log::{LogDir, LogDirs};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{NameAndHelp, encode_gauge, encode_gauge_family};

pub(super) struct DataDirsCollector(pub(super) Arc<LogDirs>);

impl fmt::Debug for DataDirsCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataDirsCollector")
    }
}

/// A metric, and its value for a directory if that is known.
type DirGauge = (NameAndHelp<'static>, fn(&LogDir) -> Option<u64>);

const GAUGES: [DirGauge; 4] = [
    (
        (
            "chronik_log_dir_offline",
            "1 while the data directory has failed or stalled, otherwise 0",
        ),
        |dir| Some(dir.status().is_offline().into()),
    ),
    (
        (
            "chronik_log_dir_full",
            "1 while the data directory refuses appends for lack of space, otherwise 0",
        ),
        |dir| Some(dir.is_full().into()),
    ),
    (
        (
            "chronik_log_dir_size_bytes",
            "Size of the file system of the data directory",
        ),
        |dir| Some(dir.space()?.total_bytes),
    ),
    (
        (
            "chronik_log_dir_free_bytes",
            "Free space in the file system of the data directory",
        ),
        |dir| Some(dir.space()?.free_bytes),
    ),
];

impl Collector for DataDirsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let dirs = self.0.dirs();
        let count = (
            "kafka_log_logmanager_offlinelogdirectorycount",
            "Data directories that have failed or stalled",
        );
        let offline = dirs.iter().filter(|dir| dir.status().is_offline());
        encode_gauge(&mut encoder, count, offline.count() as f64)?;
        for (metric, value) in GAUGES {
            let values = dirs.iter().filter_map(|dir| {
                let path = dir.path().display().to_string();
                Some(([("path", path)], value(dir)? as f64))
            });
            encode_gauge_family(&mut encoder, metric, values)?;
        }
        Ok(())
    }
}
