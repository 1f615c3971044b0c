//! The `chronik` command line.

use std::process::ExitCode;

/// Needs less memory than the allocator of the system, and is faster for small allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    chronik_broker::run(std::env::args_os())
}
