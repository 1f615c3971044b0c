use proptest::prelude::*;

use super::*;

/// 2026-12-26T06:00:00Z
const NOW: Time = Time(1_798_264_800_000);

fn time(text: &str) -> String {
    Time::parse(text, NOW).map_or_else(|why| why.to_string(), |time| time.to_string())
}

#[test]
fn a_time_is_read_in_each_usual_form() {
    for text in [
        "2026-12-26T05:00:00Z",
        "2026-12-26T06:00:00+01:00",
        "2026-12-26T06:00:00.000+0100",
        "2026-12-26T05:00:00.000",
        "2026-12-26 05:00",
        "1798261200000",
        "@1798261200",
        "1h",
        "-60m",
        "1h ago",
        "PT1H",
    ] {
        assert_eq!(time(text), "2026-12-26T05:00:00Z", "{text}");
    }
    assert_eq!(time("2026-12-26"), "2026-12-26T00:00:00Z");
    assert_eq!(time("now"), "2026-12-26T06:00:00Z");
    assert_eq!(time("0"), "1970-01-01T00:00:00Z");
    assert_eq!(time("9999w"), "1970-01-01T00:00:00Z");
    assert_eq!(Time::parse("9223372036854775807", NOW), Ok(Time(i64::MAX)));
}

#[test]
fn a_number_in_another_unit_is_refused_with_the_time_that_it_means() {
    for (text, unit) in [
        ("1798264800", "seconds"),
        ("1798264800000000", "microseconds"),
        ("1798264800000000000", "nanoseconds"),
    ] {
        let refusal = UnitError::TimeUnit { unit, meant: NOW };
        assert_eq!(Time::parse(text, NOW), Err(refusal));
    }
}

#[test]
fn an_ambiguous_time_is_refused() {
    for (text, why) in [
        ("20261226", UnitError::DateWithoutDashes),
        ("20261226060000", UnitError::DateWithoutDashes),
        ("-1", UnitError::BeforeEpoch),
        ("1969-12-31T23:59:59.999Z", UnitError::BeforeEpoch),
        ("2026-12-26T06:00[Europe/Berlin]", UnitError::Time),
        ("01/02/2026", UnitError::Time),
        ("06:00:00", UnitError::Time),
        ("1798264800.5", UnitError::Time),
        ("+1h", UnitError::Time),
        ("1M", UnitError::Time),
        ("1mo", UnitError::CalendarUnit),
        ("", UnitError::Time),
    ] {
        assert_eq!(Time::parse(text, NOW), Err(why), "{text}");
    }
}

#[test]
fn a_size_has_powers_of_1000_or_of_1024() {
    for (text, size) in [
        ("4096", Ok(4096)),
        ("10GiB", Ok(10 << 30)),
        ("10Gi", Ok(10 << 30)),
        ("1.5 kib", Ok(1536)),
        ("100MB", Ok(100_000_000)),
        ("1G", Err(UnitError::AmbiguousSize("G"))),
        ("1.000MB", Err(UnitError::Size)),
        ("1,5GB", Err(UnitError::Size)),
        ("1.5", Err(UnitError::Size)),
        ("GiB", Err(UnitError::Size)),
        ("99999PiB", Err(UnitError::Size)),
    ] {
        assert_eq!(parse_size(text), size, "{text}");
    }
}

#[test]
fn a_size_has_the_same_figure_in_both_forms() {
    for (bytes, size, compact) in [
        (0, "0 B", "0B"),
        (1000, "1000 B", "1000B"),
        (1024, "1.00 KiB", "1KiB"),
        (3_440_000, "3.28 MiB", "3.28MiB"),
        (10 << 30, "10.00 GiB", "10GiB"),
        (u64::MAX, "16.00 EiB", "16EiB"),
    ] {
        assert_eq!(format_size(bytes), size);
        assert_eq!(compact_size(bytes), compact);
    }
}

#[test]
fn a_setting_takes_the_kind_of_unit_that_its_name_says() {
    for (name, value, sent) in [
        ("retention.ms", "7d", Ok("604800000")),
        ("retention.ms", "-1", Ok("-1")),
        ("log.retention.hours", "2w", Ok("336")),
        ("retention.bytes", "1KiB", Ok("1024")),
        ("producer_byte_rate", "1MB", Ok("1000000")),
        ("leader.replication.throttled.rate", "1kB", Ok("1000")),
        ("compression.type", "lz4", Ok("lz4")),
        ("retention.ms", "1GiB", Err(UnitError::Duration)),
        ("retention.bytes", "7d", Err(UnitError::Size)),
        ("log.roll.hours", "90m", Err(UnitError::Fraction("hours"))),
    ] {
        assert_eq!(setting_value(name, value), sent.map(str::to_owned));
    }
    assert_eq!(readable_setting("retention.ms", "604800000").unwrap(), "7d");
    assert_eq!(readable_setting("retention.ms", "-1"), None);
    assert_eq!(readable_setting("flush.ms", "9223372036854775807"), None);
}

proptest! {
    #[test]
    fn what_is_printed_is_read_again(ms in 0..250_000_000_000_000_i64) {
        prop_assert_eq!(Time::parse(&Time(ms).to_string(), NOW), Ok(Time(ms)));
        let duration = Duration::from_millis(ms as u64);
        prop_assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
    }
}

/// As a retention, 1.44 minutes instead of a day would delete nearly all records.
#[test]
fn a_thousands_separator_is_not_taken_for_a_decimal_point() {
    for text in ["1,440m", "1.440m", "86,400s", "PT3,600S"] {
        assert_eq!(parse_duration(text), Err(UnitError::Separator), "{text}");
    }
    assert_eq!(
        Time::parse("1,000h", Time::now()),
        Err(UnitError::Separator)
    );
    assert_eq!(parse_duration("1.5s"), Ok(Duration::from_millis(1500)));
    assert_eq!(parse_duration("0.250s"), Ok(Duration::from_millis(250)));
}
