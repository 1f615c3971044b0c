//! What a `ChronikMirror` means for the brokers, without I/O.
//!
//! Reading order: [`source`] (the file with the source's address and credentials), [`record`] (what
//! was carried out, and what is left), [`status`] (the brokers' description as a status).

pub mod record;
pub mod source;
pub mod status;
#[cfg(test)]
mod tests;

use crate::admin::mirror_proto::{ImpliedSpec, MirrorSpec, NameFilter};
use crate::crd::ChronikMirrorSpec;
use record::MirrorRecord;

/// The first cluster version with mirrors.
pub const MIRROR_VERSION: i32 = 4;
/// The first one in which mirrors copy `min.insync.replicas`. Earlier ones drop that from a spec.
const MINIMUM_ISR_VERSION: i32 = 7;

/// The spec for the brokers. `users` are the names of those that have a `ChronikUser`, whose ACLs and quotas
/// the mirror leaves alone (mirroring rule 17).
pub fn broker_spec<'a>(
    spec: &ChronikMirrorSpec,
    record: &MirrorRecord,
    cluster_version: i32,
    users: impl Iterator<Item = &'a String>,
) -> MirrorSpec {
    let filter = |include: &[String], exclude: &[String]| NameFilter {
        include: include.to_vec(),
        exclude: exclude.to_vec(),
    };
    let by_default = record.has_safe_defaults();
    let groups = match &spec.groups {
        Some(groups) => filter(&groups.include, &groups.exclude),
        None if by_default => filter(&[".*".to_owned()], &[]),
        None => NameFilter::default(),
    };
    let acls = spec.acls.unwrap_or(by_default);
    let skipped = users.filter(|_| acls || spec.quotas);
    MirrorSpec {
        topics: Some(filter(&spec.topics.include, &spec.topics.exclude)),
        groups: Some(groups),
        acls,
        min_insync_replicas: spec.min_insync_replicas.unwrap_or(by_default)
            && cluster_version >= MINIMUM_ISR_VERSION,
        quotas: spec.quotas,
        forward_produce: spec.forward_produce,
        replication_factor: spec.replication_factor.map(i32::unsigned_abs),
        skipped_principals: skipped.map(|name| crate::user::principal(name)).collect(),
    }
}

/// The parts of [`broker_spec`] that are defaults.
pub fn implied_spec(spec: &ChronikMirrorSpec) -> ImpliedSpec {
    ImpliedSpec {
        groups: spec.groups.is_none(),
        acls: spec.acls.is_none(),
    }
}

/// Whether two specs say the same, however the brokers have ordered or left out their parts.
pub fn is_same_spec(a: &MirrorSpec, b: &MirrorSpec) -> bool {
    let normal = |spec: &MirrorSpec| {
        let mut spec = spec.clone();
        spec.topics.get_or_insert_default();
        spec.groups.get_or_insert_default();
        spec.skipped_principals.sort();
        spec
    };
    normal(a) == normal(b)
}
