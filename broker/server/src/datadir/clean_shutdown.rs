//! Files with a broker epoch: `clean-shutdown` has that of the run that has stopped cleanly, and
//! `last-run` that of the last run that has used the directory.
//!
//! The second line repeats the epoch in binary, as spaces and tabs, so that damage can't turn it into
//! another epoch. Earlier releases ignore white space, and write only the first line.

use std::path::Path;

use chronik_base::ids::BrokerEpoch;
use chronik_base::io::disk::Disk;

use super::DataDirError;
use super::files::read;

pub(super) const CLEAN_SHUTDOWN_FILE: &str = "clean-shutdown";
pub(super) const LAST_RUN_FILE: &str = "last-run";

pub(super) fn encode(epoch: BrokerEpoch) -> String {
    let binary = format!("{:b}", epoch.get());
    let repeated = binary.replace('0', " ").replace('1', "\t");
    format!("{epoch}\n{repeated}\n")
}

/// `None` if there is no such file.
pub(super) fn read_epoch(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
) -> Result<Option<BrokerEpoch>, DataDirError> {
    let path = dir.join(name);
    let Some(bytes) = read(disk, &path)? else {
        return Ok(None);
    };
    let damaged = || DataDirError::Damaged {
        path,
        what: "it contains no broker epoch".to_owned(),
    };
    decode(&bytes).ok_or_else(damaged).map(Some)
}

/// The epoch of the last shutdown, if that was clean. A mark from before the last run counts as damaged:
/// it is a leftover of a copy, and would hide a crash.
pub(super) fn read_clean_shutdown(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<BrokerEpoch>, DataDirError> {
    let Some(epoch) = read_epoch(disk, dir, CLEAN_SHUTDOWN_FILE)? else {
        return Ok(None);
    };
    match read_epoch(disk, dir, LAST_RUN_FILE) {
        Ok(Some(last_run)) if last_run > epoch => Err(DataDirError::Damaged {
            path: dir.join(CLEAN_SHUTDOWN_FILE),
            what: format!("it is of broker epoch {epoch}, but the last run had {last_run}"),
        }),
        Err(error) if !error.is_damage() => Err(error),
        _ => Ok(Some(epoch)),
    }
}

fn decode(bytes: &[u8]) -> Option<BrokerEpoch> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (number, rest) = text.split_once('\n')?;
    let epoch = BrokerEpoch::try_from(number.parse::<i64>().ok()?).ok()?;
    (rest.is_empty() || text == encode(epoch)).then_some(epoch)
}
