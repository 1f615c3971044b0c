//! The end-to-end tests, which `tests/k8s/run` starts (`make e2e`).
//!
//! They must run one at a time (`--test-threads=1`), because they share one installation of the
//! operator, which some of them kill, upgrade or uninstall. Each test installs it first, so their order
//! does not matter.

mod access;
mod admission;
mod backups;
mod balancing;
mod console;
mod deletion;
mod install;
mod links;
mod load;
mod lost_voters;
mod mirroring;
mod mistakes;
mod outages;
mod security;
mod suspend;
mod upgrade;
mod volumes;
