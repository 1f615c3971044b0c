//! The stylesheet, the script and the icon, which are part of the binary.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

pub(crate) struct Asset {
    pub path: &'static str,
    pub content_type: &'static str,
    pub content: &'static str,
}

pub(crate) const STYLESHEET: Asset = Asset {
    path: "/assets/console.css",
    content_type: "text/css; charset=utf-8",
    content: include_str!("../assets/console.css"),
};
pub(crate) const SCRIPT: Asset = Asset {
    path: "/assets/console.js",
    content_type: "text/javascript; charset=utf-8",
    content: include_str!("../assets/console.js"),
};
pub(crate) const ICON: Asset = Asset {
    path: "/favicon.svg",
    content_type: "image/svg+xml",
    content: include_str!("../assets/favicon.svg"),
};
pub(crate) static ASSETS: [Asset; 3] = [STYLESHEET, SCRIPT, ICON];

impl Asset {
    /// The URL changes with the content, so that a browser uses no stale copy after an upgrade.
    pub(crate) fn url(&self) -> String {
        static VERSION: LazyLock<u64> = LazyLock::new(|| {
            let mut hasher = DefaultHasher::new();
            for asset in &ASSETS {
                asset.content.hash(&mut hasher);
            }
            hasher.finish()
        });
        format!("{}?v={:x}", self.path, *VERSION)
    }
}
