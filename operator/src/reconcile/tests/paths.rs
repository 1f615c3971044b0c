//! Paths of objects on the API server.

/// The path of an object, or of all objects of a kind.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Path {
    pub(super) plural: String,
    pub(super) namespace: String,
    /// Empty for all objects.
    pub(super) name: String,
}

impl Path {
    /// The path of an object in the namespace `default`. Kubernetes nodes and persistent volumes have none.
    pub(super) fn of(plural: &str, name: &str) -> Self {
        let is_global = matches!(plural, "nodes" | "persistentvolumes");
        let namespace = if is_global { "" } else { "default" };
        Self::within(namespace, plural, name)
    }

    pub(super) fn within(namespace: &str, plural: &str, name: &str) -> Self {
        Self {
            plural: plural.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Parses the path of a URL: `/api/v1/…` or `/apis/GROUP/VERSION/…`. A subresource has the path
    /// of its object.
    pub(super) fn parse(url: &str) -> Option<Self> {
        let mut parts = url.trim_matches('/').split('/');
        let versions = if parts.next()? == "api" { 1 } else { 2 };
        let mut parts = parts.skip(versions).peekable();
        let namespace = parts.next_if_eq(&"namespaces").and_then(|_| parts.next());
        Some(Self {
            plural: parts.next()?.to_owned(),
            namespace: namespace.unwrap_or_default().to_owned(),
            name: parts.next().unwrap_or_default().to_owned(),
        })
    }
}
