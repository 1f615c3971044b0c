//! What a mirror copies, and the names that it may have.

/// A name is part of a file name, and of a key in a Kubernetes Secret.
const MAX_NAME_LENGTH: usize = 200;
/// The most that the patterns and principals of one mirror take in the metadata.
const MAX_SPEC_BYTES: usize = 512 << 10;

/// The reason for which a mirror can't have a name or a spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMirror {
    #[error(
        "a mirror's name has 1 to {MAX_NAME_LENGTH} ASCII letters, digits, '.', '_' and '-', and begins with a letter or a digit"
    )]
    Name,
    #[error("a mirror's patterns and principals can have at most {MAX_SPEC_BYTES} bytes in all")]
    TooLarge,
    #[error("a partition needs at least 1 replica")]
    NoReplicas,
    #[error("the source's cluster id is empty or too long")]
    SourceClusterId,
}

/// Regular expressions that select names. The proposer has checked them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameFilter {
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

/// What a mirror copies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are switches")]
pub struct MirrorSpec {
    pub topics: NameFilter,
    pub groups: NameFilter,
    pub copies_acls: bool,
    /// Whether a topic is neither created nor promoted while its ACLs would not apply here (rule 17).
    pub requires_acls: bool,
    pub copies_quotas: bool,
    /// Rule 13.
    pub copies_min_insync_replicas: bool,
    /// Rule 23.
    pub forwards_produce: bool,
    /// Of new mirror topics. `None` follows the source's topic (rule 13).
    pub replication_factor: Option<u16>,
    /// Such as `User:alice`. Something else manages their ACLs and quotas.
    pub skipped_principals: Vec<String>,
}

impl MirrorSpec {
    /// Checks all but the syntax of the patterns.
    pub fn check(&self) -> Result<(), InvalidMirror> {
        let lists = [
            &self.topics.include,
            &self.topics.exclude,
            &self.groups.include,
            &self.groups.exclude,
            &self.skipped_principals,
        ];
        // An empty text takes room too.
        let bytes: usize = lists.into_iter().flatten().map(|it| it.len() + 2).sum();
        if bytes > MAX_SPEC_BYTES {
            Err(InvalidMirror::TooLarge)
        } else if self.replication_factor == Some(0) {
            Err(InvalidMirror::NoReplicas)
        } else {
            Ok(())
        }
    }
}

/// Accepts only names for which `NAME.properties` is a visible file in its directory (rule 18).
pub fn check_mirror_name(name: &str) -> Result<(), InvalidMirror> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= MAX_NAME_LENGTH
        && name.bytes().all(is_allowed);
    is_valid.then_some(()).ok_or(InvalidMirror::Name)
}

/// Whether a topic setting does not simply follow the source, and so can be changed here (rule 13).
pub fn is_local_setting(name: &str) -> bool {
    matches!(
        name,
        "min.insync.replicas"
            | "unclean.leader.election.enable"
            | "leader.replication.throttled.replicas"
            | "follower.replication.throttled.replicas"
            | "local.retention.bytes"
            | "local.retention.ms"
    ) || name.starts_with("remote.")
}
