//! Prints the file `local-start` of a partition whose oldest records are only in the object store.

use std::path::Path;

use chronik_core::log::local_start_file::LocalStartFile;
use serde::Serialize;

use crate::Failure;
use crate::args::GlobalArgs;

#[derive(Serialize)]
struct LocalStartDump {
    log_start_offset: i64,
    local_start_offset: i64,
    leader_epochs: Vec<EpochRow>,
}

#[derive(Serialize)]
struct EpochRow {
    leader_epoch: i32,
    start_offset: i64,
}

impl LocalStartDump {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let file = LocalStartFile::decode(bytes)?;
        let epochs = file.epochs.entries().iter().map(|entry| EpochRow {
            leader_epoch: entry.epoch.get(),
            start_offset: entry.start.get(),
        });
        Some(Self {
            log_start_offset: file.log_start.get(),
            local_start_offset: file.local_start.get(),
            leader_epochs: epochs.collect(),
        })
    }

    fn text(&self) -> String {
        let (log_start, local_start) = (self.log_start_offset, self.local_start_offset);
        let epochs = self.leader_epochs.iter().map(|row| {
            let (epoch, start) = (row.leader_epoch, row.start_offset);
            format!("leader epoch {epoch} from offset {start}\n")
        });
        let starts = format!("log start {log_start}, local start {local_start}\n");
        std::iter::once(starts).chain(epochs).collect()
    }
}

pub(super) fn dump(path: &Path, bytes: &[u8], global: &GlobalArgs) -> Result<(), Failure> {
    let dump = LocalStartDump::decode(bytes)
        .ok_or_else(|| Failure::Failed(format!("{} is damaged", path.display())))?;
    global.stdout().print(&dump, LocalStartDump::text)
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{LeaderEpoch, Offset};
    use chronik_core::log::LeaderEpochCache;

    use super::*;

    #[test]
    fn both_starts_and_the_epochs_are_printed_unless_the_file_is_damaged() {
        let mut epochs = LeaderEpochCache::default();
        epochs.assign(LeaderEpoch::new(2), Offset::new(5));
        let file = LocalStartFile {
            log_start: Offset::new(5),
            local_start: Offset::new(21),
            epochs,
        };
        let bytes = file.encode();
        assert_eq!(
            LocalStartDump::decode(&bytes).expect("it is whole").text(),
            "log start 5, local start 21\nleader epoch 2 from offset 5\n"
        );
        assert!(LocalStartDump::decode(&bytes[..bytes.len() - 1]).is_none());
    }
}
