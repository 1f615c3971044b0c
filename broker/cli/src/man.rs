//! `chronik man`: the manual pages, one for each command.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_mangen::Man;

use super::Failure;

#[derive(Debug, Args)]
pub(super) struct ManArgs {
    /// Target directory; it is created if it doesn't exist
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

pub(super) fn run(args: &ManArgs) -> Result<(), Failure> {
    let mut command = super::command().disable_help_subcommand(true);
    command.build();
    fs::create_dir_all(&args.dir)
        .and_then(|()| write_pages(&command, &args.dir))
        .map_err(|why| {
            Failure::Failed(format!(
                "can't write manual pages to {}: {why}",
                args.dir.display()
            ))
        })
}

/// Writes the pages of a command and its subcommands. `clap_mangen::generate_to` does this too,
/// but its footers name the subcommand as the program.
fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands() {
        write_pages(subcommand, dir)?;
    }
    let man = Man::new(command.clone())
        .source(concat!("chronik ", env!("CARGO_PKG_VERSION")))
        .manual("Chronik");
    // Left-aligned, because a synopsis can have a line without a space, which troff cannot justify.
    let mut page = Vec::new();
    man.render(&mut page)?;
    let page =
        String::from_utf8_lossy(&page).replacen(".SH SYNOPSIS\n", ".SH SYNOPSIS\n.ad l\n", 1);
    fs::write(dir.join(man.get_filename()), page)
}
