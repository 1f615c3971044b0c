//! What a `ChronikMirror` means for the brokers, without I/O.
//!
//! Reading order: [`source`] (the file with the source's address and credentials), [`record`] (what
//! was carried out, and what is left), [`status`] (the brokers' description as a status).

pub mod record;
pub mod source;
pub mod status;
#[cfg(test)]
mod tests;

use crate::admin::mirror_proto::{MirrorSpec, NameFilter};
use crate::crd::{ChronikMirrorSpec, NamePatterns};

/// The first cluster version with mirrors.
pub const MIRROR_VERSION: i32 = 4;

/// The spec for the brokers. `users` are the names of those that have a `ChronikUser`, whose ACLs and quotas
/// the mirror leaves alone (mirroring rule 17).
pub fn broker_spec<'a>(
    spec: &ChronikMirrorSpec,
    users: impl Iterator<Item = &'a String>,
) -> MirrorSpec {
    let filter = |patterns: &NamePatterns| NameFilter {
        include: patterns.include.clone(),
        exclude: patterns.exclude.clone(),
    };
    let skipped = users.filter(|_| spec.acls || spec.quotas);
    MirrorSpec {
        topics: Some(filter(&spec.topics)),
        groups: Some(spec.groups.as_ref().map_or_default(filter)),
        acls: spec.acls,
        quotas: spec.quotas,
        forward_produce: spec.forward_produce,
        replication_factor: spec.replication_factor.map(i32::unsigned_abs),
        skipped_principals: skipped.map(|name| crate::user::principal(name)).collect(),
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
