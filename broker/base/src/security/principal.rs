//! The identity of a client.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

const USER_TYPE: &str = "User";

/// An identity as Kafka writes it, `TYPE:NAME`. A client has the type `User`, and its
/// [groups](super::Groups) have the type `Group`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// A text that is not `TYPE:NAME`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a principal: write it as User:NAME or Group:NAME")]
pub struct InvalidPrincipal(String);

impl Principal {
    pub fn user(name: &str) -> Self {
        Self(format!("{USER_TYPE}:{name}").into())
    }

    pub fn group(name: &str) -> Self {
        Self(format!("Group:{name}").into())
    }

    /// A client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// A value that sorts before all principals.
    pub(super) fn lowest() -> Self {
        Self(Arc::default())
    }

    /// Parses a principal that a person has typed. Unlike `parse`, it refuses mistakes that would
    /// match no client: `user:NAME`, and a list with commas.
    pub fn parse_typed(text: &str) -> Result<Self, InvalidPrincipal> {
        let kind = text.split(':').next().unwrap_or_default();
        let is_miscased = kind != USER_TYPE && kind.eq_ignore_ascii_case(USER_TYPE);
        if is_miscased || text.replace(' ', "").contains(",User:") {
            return Err(InvalidPrincipal(text.to_owned()));
        }
        text.parse()
    }

    /// The name without the type.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    /// Whether this is `User:*`, which in an ACL stands for all users.
    pub fn is_wildcard(&self) -> bool {
        &*self.0 == "User:*"
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        if text.contains(':') {
            Ok(Self(text.into()))
        } else {
            Err(InvalidPrincipal(text.to_owned()))
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_everything_after_the_first_colon() {
        let principal: Principal = "User:spiffe://a/b".parse().unwrap();
        assert_eq!(principal, Principal::user("spiffe://a/b"));
        assert_eq!(principal.name(), "spiffe://a/b");
        assert!("alice".parse::<Principal>().is_err());
    }

    #[test]
    fn typing_mistakes_are_refused() {
        for text in ["user:alice", "User:alice, User:bob", "alice"] {
            assert!(Principal::parse_typed(text).is_err(), "{text}");
        }
        assert!(Principal::parse_typed("User:CN=alice,O=Shop").is_ok());
    }
}
