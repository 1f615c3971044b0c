//! The value of `max.connections.per.ip.overrides`.

/// Parses `host:count,host:count`. A host is a name or an address. As in Kafka, the count follows
/// the last colon, so an IPv6 address needs no brackets.
pub fn parse_connection_overrides(text: &str) -> Option<Vec<(String, usize)>> {
    let entries = text.split(',').filter(|entry| !entry.trim().is_empty());
    entries
        .map(|entry| {
            let (host, count) = entry.rsplit_once(':')?;
            let (host, count) = (host.trim(), count.trim().parse().ok()?);
            (!host.is_empty()).then(|| (host.to_owned(), count))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_has_a_host_and_a_count() {
        let parsed = parse_connection_overrides("proxy:100, ::1:0");
        assert_eq!(parsed, Some(vec![("proxy".into(), 100), ("::1".into(), 0)]));
        assert_eq!(parse_connection_overrides(""), Some(Vec::new()));
        for invalid in ["proxy", "proxy:many", ":1", "a:1,b:-1"] {
            assert_eq!(parse_connection_overrides(invalid), None, "{invalid}");
        }
    }
}
