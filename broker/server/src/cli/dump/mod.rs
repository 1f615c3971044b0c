//! `chronik dump`: prints the contents of segment, index and journal files, up to the first damage.

mod index;
mod journal;
mod segment;
mod transaction_index;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;

use super::Failure;
use super::args::GlobalArgs;

#[derive(Debug, Args)]
pub(super) struct DumpArgs {
    /// Segments (*.log), their indexes (*.index, *.txnindex) or files of the commit journal (in __commit)
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Also print the records in the batches of a segment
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
        if is_in(path, crate::datadir::META) {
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
            _ if is_in(path, crate::node::JOURNAL_DIR) => {
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes).map_err(unreadable)?;
                journal::dump(&bytes, global)?;
            }
            _ => {
                return Err(Failure::Usage(format!(
                    "{} is not a segment, index or journal file",
                    path.display()
                )));
            }
        }
    }
    Ok(())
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
