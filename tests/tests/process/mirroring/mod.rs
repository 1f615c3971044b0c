//! Mirrors between two clusters. `tests/mirror` has the same with Apache Kafka as the source.

mod copy;
mod failover;
mod log_starts;
mod losses;
mod promotion;
mod protection;
pub(crate) mod site;
mod tiered;
mod topic_rules;
