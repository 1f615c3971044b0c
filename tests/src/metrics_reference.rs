//! Compares the metrics of a node with `docs/reference/metrics.md`.

use std::sync::LazyLock;

static PAGE: LazyLock<String> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
    std::fs::read_to_string(path).expect("the manual is in the repository")
});

/// A row of the page's tables.
#[derive(Debug, Clone, Copy)]
pub struct DocumentedMetric {
    pub name: &'static str,
    pub metric_type: &'static str,
    pub labels: &'static str,
}

fn documented_metrics() -> impl Iterator<Item = DocumentedMetric> {
    PAGE.lines().filter_map(|line| {
        let (name, rest) = line.strip_prefix("| `")?.split_once('`')?;
        let mut cells = rest.split('|').skip(1).map(str::trim);
        Some(DocumentedMetric {
            name,
            metric_type: cells.next()?,
            labels: cells.next().unwrap_or_default(),
        })
    })
}

/// Asserts that, of the metrics with these prefixes, a node shows the documented ones and no others.
#[track_caller]
pub fn assert_documented(metrics: &str, prefixes: &[&str]) {
    assert_shows(metrics, prefixes, |_| true);
}

/// The same for a node that has only the documented metrics for which `is_expected` holds.
#[track_caller]
pub fn assert_shows(metrics: &str, prefixes: &[&str], is_expected: fn(&DocumentedMetric) -> bool) {
    let has_prefix = |(name, _): &(&str, &str)| prefixes.iter().any(|it| name.starts_with(it));
    let mut shown: Vec<_> = (metrics.lines())
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .filter(has_prefix)
        .collect();
    let mut documented: Vec<(&str, &str)> = documented_metrics()
        .filter(is_expected)
        .map(|it| (it.name, it.metric_type))
        .filter(has_prefix)
        .collect();
    shown.sort_unstable();
    documented.sort_unstable();
    assert!(!documented.is_empty(), "none of {prefixes:?} is documented");
    assert_eq!(shown, documented);
}
