//! The `chronik` command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    chronik_broker::run(std::env::args_os())
}
