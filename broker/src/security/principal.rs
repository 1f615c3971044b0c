//! The identity of a client.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

const USER_TYPE: &str = "User";

/// An identity as Kafka writes it, `TYPE:NAME`. Clients always have the type `User`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// A text that is not `TYPE:NAME`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a principal: write it as User:NAME")]
pub struct InvalidPrincipal(String);

impl Principal {
    pub fn user(name: &str) -> Self {
        Self(format!("{USER_TYPE}:{name}").into())
    }

    /// A client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// A value that sorts before all principals.
    pub(super) fn lowest() -> Self {
        Self(Arc::default())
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
}
