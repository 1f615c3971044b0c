//! The exposition formats of `/metrics`: OpenMetrics 1.0, and the Prometheus text format 0.0.4 for
//! collectors that prefer it.

use std::fmt::Write;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpositionFormat {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// The Prometheus text format 0.0.4.
    PrometheusText,
}

impl ExpositionFormat {
    /// Chooses the format that an `Accept` header prefers, and OpenMetrics if it has no preference.
    pub fn negotiate(accept: &str) -> Self {
        // The most specific media range applies, as HTTP defines it.
        let quality = |ranges: [&str; 3]| {
            let first = ranges
                .into_iter()
                .find_map(|range| quality_of(accept, range));
            first.unwrap_or(0.0)
        };
        let open_metrics = quality(["application/openmetrics-text", "application/*", "*/*"]);
        if quality(["text/plain", "text/*", "*/*"]) > open_metrics {
            Self::PrometheusText
        } else {
            Self::OpenMetrics
        }
    }

    pub const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::PrometheusText => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// Whether an `Accept-Encoding` header allows gzip, and does not prefer a page without compression.
pub fn accepts_gzip(accept_encoding: &str) -> bool {
    let quality = |coding| quality_of(accept_encoding, coding);
    let gzip = quality("gzip").or_else(|| quality("*")).unwrap_or(0.0);
    gzip > 0.0 && gzip >= quality("identity").unwrap_or(0.0)
}

/// Returns the quality value `q` of a media range in an `Accept` header, or `None` if the header
/// does not contain the range. If it occurs several times, the highest value applies.
fn quality_of(accept: &str, media_range: &str) -> Option<f32> {
    let qualities = accept.split(',').filter_map(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts
            .next()
            .filter(|range| range.eq_ignore_ascii_case(media_range))?;
        let quality = parts.find_map(|parameter| parameter.strip_prefix("q="));
        Some(quality.map_or(1.0, |quality| quality.parse().unwrap_or(0.0)))
    });
    qualities.reduce(f32::max)
}

/// Converts OpenMetrics to the Prometheus text format. In that format the name of a counter
/// includes the suffix `_total`, and there are no lines for units and for the end.
pub(super) fn to_prometheus_text(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = None;
    for line in open_metrics.lines() {
        if let Some(name_and_help) = line.strip_prefix("# HELP ") {
            help = name_and_help.split_once(' ').map(|(_, help)| help);
        } else if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|name_and_kind| name_and_kind.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
            let help = help.take().unwrap_or_default();
            let _ = write!(
                text,
                "# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n"
            );
        } else if !line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_header_determines_the_format() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,application/openmetrics-text;version=0.0.1;q=0.4,\
                          text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        let telegraf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.7,\
                        text/plain;version=0.0.4;q=0.3";
        for (accept, format) in [
            ("", ExpositionFormat::OpenMetrics),
            ("*/*", ExpositionFormat::OpenMetrics),
            (prometheus, ExpositionFormat::OpenMetrics),
            (telegraf, ExpositionFormat::PrometheusText),
            ("text/plain", ExpositionFormat::PrometheusText),
            ("Text/*; q=0.5, */*;q=0.1", ExpositionFormat::PrometheusText),
            (
                "text/plain;q=0.1, application/openmetrics-text",
                ExpositionFormat::OpenMetrics,
            ),
        ] {
            assert_eq!(ExpositionFormat::negotiate(accept), format, "{accept}");
        }
    }

    #[test]
    fn a_page_is_compressed_only_if_the_client_accepts_that() {
        for header in ["gzip", "br, GZIP ;q=0.5", "*", "gzip, identity;q=0.5"] {
            assert!(accepts_gzip(header), "{header}");
        }
        for header in ["", "br", "gzip;q=0, *", "gzip;q=0.5, identity", "gzip;q=x"] {
            assert!(!accepts_gzip(header), "{header}");
        }
    }

    #[test]
    fn the_names_of_counters_end_in_total_in_the_prometheus_text_format() {
        let page = "# HELP a_bytes Bytes.\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\na_bytes_total 1\n\
                    # HELP b Now\n# TYPE b gauge\nb 2.0\n# EOF\n";
        assert_eq!(
            to_prometheus_text(page),
            "# HELP a_bytes_total Bytes.\n# TYPE a_bytes_total counter\na_bytes_total 1\n\
             # HELP b Now\n# TYPE b gauge\nb 2.0\n"
        );
    }
}
