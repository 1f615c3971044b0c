//! `chronik dump`: prints the contents of segment, index and journal files, up to the first damage, and
//! of the objects in an object store.

mod backup;
mod index;
mod journal;
mod local_start;
mod object;
mod segment;
mod timeline;
mod transaction_index;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use chronik_core::log::LOCAL_START_FILE;
use chronik_remote::backup::is_backup;
use chronik_remote::format::Footer;
use chronik_remote::manifest::is_pack;
use chronik_remote::ownership::TimelineObject;
use clap::Args;

use super::Failure;
use super::args::GlobalArgs;

#[derive(Debug, Args)]
pub(super) struct DumpArgs {
    /// Segments (*.log), their indexes (*.index, *.txnindex), a partition's local-start, files of the commit
    /// journal (in __commit), or copies of an object store's objects
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Also print the records in the batches of a segment or an object
    #[arg(long)]
    records: bool,
}

pub(super) fn run(args: &DumpArgs, global: &GlobalArgs) -> Result<(), Failure> {
    for path in &args.files {
        if path.is_dir() {
            return Err(Failure::Usage(format!(
                "{} is a directory; specify the files in it",
                path.display()
            )));
        }
        if is_in(path, chronik_server::datadir::META) {
            let reason = "belongs to the metadata's Raft log, not to a topic; use chronik cluster status and chronik topic describe to see the metadata";
            return Err(Failure::Usage(format!("{} {reason}", path.display())));
        }
        let unreadable =
            |why: io::Error| Failure::Failed(format!("can't read {}: {why}", path.display()));
        let mut file = File::open(path).map_err(unreadable)?;
        match path.extension().and_then(OsStr::to_str) {
            Some("log") => segment::dump(path, file, args.records, global)?,
            Some("index") => index::dump(path, global)?,
            Some("txnindex") => {
                let bytes = std::fs::read(path).map_err(unreadable)?;
                transaction_index::dump(path, &bytes, global)?;
            }
            _ if path.ends_with(LOCAL_START_FILE) => {
                let bytes = std::fs::read(path).map_err(unreadable)?;
                local_start::dump(path, &bytes, global)?;
            }
            _ if is_in(path, chronik_server::datadir::JOURNAL_DIR) => {
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes).map_err(unreadable)?;
                journal::dump(&bytes, global)?;
            }
            _ => {
                let Some(kind) = object_kind(&file).map_err(unreadable)? else {
                    return Err(Failure::Usage(format!(
                        "{} is not a segment, index or journal file, nor a whole object of an object store",
                        path.display()
                    )));
                };
                let bytes = std::fs::read(path).map_err(unreadable)?;
                match kind {
                    ObjectKind::Backup => backup::dump(path, &bytes.into(), global)?,
                    ObjectKind::Log(footer) => {
                        object::dump(path, &bytes, footer, args.records, global)?;
                    }
                    ObjectKind::Pack => object::dump_pack(path, &bytes, args.records, global)?,
                    ObjectKind::Timeline => timeline::dump(path, &bytes, global)?,
                }
            }
        }
    }
    Ok(())
}

enum ObjectKind {
    Backup,
    Log(Footer),
    Pack,
    Timeline,
}

/// Objects are recognised by their content, because a download may have any name.
fn object_kind(file: &File) -> io::Result<Option<ObjectKind>> {
    let Some(footer_position) = file.metadata()?.len().checked_sub(Footer::BYTES as u64) else {
        return Ok(None);
    };
    let mut bytes = [0; Footer::BYTES];
    file.read_exact_at(&mut bytes, 0)?;
    if is_backup(&bytes) {
        return Ok(Some(ObjectKind::Backup));
    }
    if TimelineObject::is_one(&bytes) {
        return Ok(Some(ObjectKind::Timeline));
    }
    file.read_exact_at(&mut bytes, footer_position)?;
    if is_pack(&bytes) {
        return Ok(Some(ObjectKind::Pack));
    }
    Ok(Footer::decode(&bytes).ok().map(ObjectKind::Log))
}

/// Whether the file is directly in a directory of that name, which may be the current one.
fn is_in(path: &Path, folder: &str) -> bool {
    std::path::absolute(path)
        .is_ok_and(|path| path.parent().and_then(Path::file_name) == Some(OsStr::new(folder)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_also_found_in_the_current_folder() {
        let current = std::env::current_dir().expect("the current directory exists");
        let name = current.file_name().expect("it is not the root");
        let name = name.to_str().expect("its name is text");
        assert!(is_in(Path::new("file"), name) && is_in(&current.join("file"), name));
        assert!(!is_in(Path::new("other/file"), name));
    }
}
