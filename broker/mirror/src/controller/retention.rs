//! Which records the settings of a topic keep, here or at the source. No I/O.

use chronik_config::TopicConfig;

use crate::source_admin::SourceSettings;

/// `None` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    ms: Option<u64>,
    bytes: Option<u64>,
    pub(crate) is_compacted: bool,
}

impl Retention {
    fn new(policies: &[&str], ms: i64, bytes: i64) -> Self {
        let deletes = policies.contains(&"delete");
        let limit = |value: i64| u64::try_from(value).ok().filter(|_| deletes);
        Self {
            ms: limit(ms),
            bytes: limit(bytes),
            is_compacted: policies.contains(&"compact"),
        }
    }

    pub(crate) fn of(config: &TopicConfig) -> Self {
        let policies: Vec<&str> = config.cleanup_policy.iter().map(String::as_str).collect();
        Self::new(&policies, config.retention_ms, config.retention_bytes)
    }

    /// What the source does not tell counts as no limit.
    pub(crate) fn at_source(settings: &SourceSettings) -> Self {
        let text = |name: &str| settings.get(name).map_or("", |it| it.0.as_str());
        let number = |name: &str| text(name).parse::<i64>().unwrap_or(-1);
        let policies: Vec<&str> = text("cleanup.policy").split(',').map(str::trim).collect();
        Self::new(&policies, number("retention.ms"), number("retention.bytes"))
    }

    pub(crate) fn is_limited(self) -> bool {
        self.ms.is_some() || self.bytes.is_some()
    }

    /// The timestamp below which records have expired.
    pub(crate) fn oldest_ms(self, now_ms: i64) -> Option<i64> {
        Some(now_ms.saturating_sub_unsigned(self.ms?).max(0))
    }

    /// Whether the records before so many bytes have expired.
    pub(crate) fn is_filled_by(self, bytes: u64) -> bool {
        self.bytes.is_some_and(|limit| bytes >= limit)
    }

    /// The first setting by which this would remove records that `other` keeps.
    pub(crate) fn keeps_less_than(self, other: Self) -> Option<&'static str> {
        let is_lower = |own: Option<u64>, other: Option<u64>| {
            own.is_some_and(|own| other.is_none_or(|other| own < other))
        };
        let settings = [
            (is_lower(self.ms, other.ms), "retention.ms"),
            (is_lower(self.bytes, other.bytes), "retention.bytes"),
            (self.is_compacted && !other.is_compacted, "cleanup.policy"),
        ];
        settings
            .into_iter()
            .find_map(|(keeps_less, name)| keeps_less.then_some(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source_admin::Origin;

    fn retention(policy: &str, ms: &str, bytes: &str) -> Retention {
        let settings = [
            ("cleanup.policy", policy),
            ("retention.ms", ms),
            ("retention.bytes", bytes),
        ];
        let settings = settings.map(|(name, it)| (name.to_owned(), (it.to_owned(), Origin::Topic)));
        Retention::at_source(&SourceSettings::from(settings))
    }

    #[test]
    fn mirror_rule_21_records_expire_only_by_a_limit_that_applies() {
        let limited = retention("compact, delete", "30", "500");
        assert_eq!(limited.oldest_ms(100), Some(70));
        assert_eq!(limited.oldest_ms(10), Some(0));
        assert!(limited.is_filled_by(500) && !limited.is_filled_by(499));
        for unlimited in [
            retention("compact", "30", "500"),
            retention("delete", "-1", "-1"),
            retention("delete", "soon", ""),
        ] {
            assert_eq!(unlimited.oldest_ms(100), None);
            assert!(!unlimited.is_filled_by(u64::MAX));
        }
    }

    #[test]
    fn mirror_rule_24_each_setting_that_keeps_less_is_named() {
        let own = retention("delete", "30", "-1");
        for (other, expected) in [
            (own, None),
            (retention("delete", "-1", "-1"), None),
            (retention("delete", "29", "-1"), Some("retention.ms")),
            (retention("delete", "30", "500"), Some("retention.bytes")),
            (retention("compact", "1", "1"), Some("cleanup.policy")),
        ] {
            assert_eq!(other.keeps_less_than(own), expected, "{other:?}");
        }
    }
}
