//! Charts of the history that the nodes keep, as SVG. The script adds the cursor.

use chronik_client::units::binary_unit;
use maud::{Html, html};

use super::table::list_url;
use super::{Level, panel, segments, text};
use crate::facts::{History, Point, Span, Subject};
use crate::failure::Failure;
use crate::format::{self, Unit};
use crate::view::Context;

/// The drawing is a square of this size, which the stylesheet stretches.
const SIZE: f64 = 1000.0;
const COLOURS: usize = 6;
/// The distances between the labels of the time axis, in seconds.
const LABEL_INTERVALS: [i64; 8] = [15, 30, 60, 120, 300, 600, 3600, 14_400];
const MAX_TIME_LABELS: i64 = 6;
/// The fewest points of a chart, which span a minute.
const MIN_POINTS: usize = 7;
const SPANS: [(&str, &str, Span); 4] = [
    ("auto", "Auto", Span::Hour),
    ("5m", "5 min", Span::FiveMinutes),
    ("1h", "1 h", Span::Hour),
    ("24h", "24 h", Span::Day),
];

/// One of the values of a point.
pub(crate) type Measure = fn(&Point) -> Option<f64>;

/// The span that the parameter `span` names.
pub(crate) fn span(cx: &Context<'_>) -> Result<Span, Failure> {
    cx.params()
        .choice("span", &SPANS.map(|(name, _, span)| (name, span)))
}

/// Loads the history of a subject for the parameter `span`. By default that is the last hour, or as
/// much of it as there is.
pub(crate) async fn load(cx: &Context<'_>, subject: Subject) -> Result<History, Failure> {
    let histories = cx.accept(cx.viewer.history(&[subject], span(cx)?).await?);
    let mut history = histories.into_iter().next().unwrap_or_default();
    if cx.params().get("span").is_none_or(|it| it == "auto") {
        trim(&mut history);
    }
    Ok(history)
}

/// Removes the gap at the start, down to a minute.
fn trim(history: &mut History) {
    let gap = history.points.iter().take_while(|it| it.is_none()).count();
    let cut = gap.min(history.points.len().saturating_sub(MIN_POINTS));
    history.start_ms += cut as i64 * history.step_ms;
    for points in history.by_node.values_mut().chain([&mut history.points]) {
        points.drain(..cut.min(points.len()));
    }
}

pub(crate) fn span_switch(cx: &Context<'_>) -> Html {
    let current = cx.params().get("span").unwrap_or("auto");
    let choices = SPANS.map(|(name, label, _)| (name, label));
    html! { nav.segments aria-label="Time span" { (segments(&list_url(cx), "span", current, &choices)) } }
}

pub(crate) fn values(points: &[Option<Point>], measure: Measure) -> Vec<Option<f64>> {
    let value =
        |point: &Option<Point>| point.as_ref().and_then(measure).filter(|it| it.is_finite());
    points.iter().map(value).collect()
}

pub(crate) struct Line {
    pub label: String,
    pub values: Vec<Option<f64>>,
}

impl Line {
    pub(crate) fn new(
        label: impl Into<String>,
        points: &[Option<Point>],
        measure: Measure,
    ) -> Self {
        Self {
            label: label.into(),
            values: values(points, measure),
        }
    }
}

/// An event on the time axis.
pub(crate) struct Mark {
    pub time_ms: i64,
    pub level: Level,
    pub label: String,
}

/// A panel with a chart that starts at zero.
pub(crate) fn chart(
    title: &str,
    unit: Unit,
    history: &History,
    lines: &[Line],
    marks: &[Mark],
) -> Html {
    panel(
        title,
        legend(lines),
        drawing(title, unit, history, lines, marks),
    )
}

/// The same for the only chart of a page, with the choice of its span.
pub(crate) fn chart_with_switch(
    cx: &Context<'_>,
    title: &str,
    unit: Unit,
    history: &History,
    lines: &[Line],
) -> Html {
    let aside = html! { div.actions { (legend(lines)) (span_switch(cx)) } };
    panel(title, aside, drawing(title, unit, history, lines, &[]))
}

fn legend(lines: &[Line]) -> Html {
    html! {
        ul.legend {
            @for (index, line) in lines.iter().enumerate() {
                li { span.swatch.(colour(index)) {} (line.label) }
            }
        }
    }
}

fn drawing(title: &str, unit: Unit, history: &History, lines: &[Line], marks: &[Mark]) -> Html {
    let highest = highest(lines.iter().flat_map(|it| &it.values));
    let top = axis_top(unit, highest.unwrap_or(0.0));
    let last = (history.points.len() as i64 - 1).max(1);
    let length_ms = (last * history.step_ms).max(1);
    let time = |(index, point): (usize, &Option<Point>)| {
        let time = format::time(
            history.start_ms + index as i64 * history.step_ms,
            "%H:%M:%S UTC",
        );
        let is_partial = point.is_some_and(|it| it.partial);
        format!("{time}{}", if is_partial { ", without a node" } else { "" })
    };
    let times: Vec<_> = history.points.iter().enumerate().map(time).collect();
    let marks = marks
        .iter()
        .map(|it| (it.time_ms.saturating_sub(history.start_ms), it));
    let marks = marks
        .filter(|(ms, _)| *ms >= 0)
        .map(|(ms, it)| (ms.min(length_ms) as f64 / length_ms as f64, it));
    html! {
        div.chart {
            div.axis.y aria-hidden="true" {
                @for value in [top, top / 2.0, 0.0] { span { @if highest.is_some() { (axis_label(unit, value)) } } }
            }
            div.plot data-times=[highest.map(|_| times.join("|"))] {
                svg viewBox="0 0 1000 1000" preserveAspectRatio="none" role="img"
                    aria-label={ (title) ", highest value " (unit.show(highest)) } {
                    path.grid d="M0 0H1000M0 500H1000" {}
                    path.grid.zero d="M0 1000H1000" {}
                    @for (share, mark) in marks {
                        path.mark.(mark.level.class()) d=(format!("M{:.0} 0V1000", share * SIZE))
                            data-index=((share * last as f64).round()) data-label=(text::escaped(&mark.label)) {}
                    }
                    @for (index, line) in lines.iter().enumerate() {
                        @let shown: Vec<_> = line.values.iter().map(|it| unit.show(*it)).collect();
                        g.(colour(index)) data-label=(line.label) data-values=(shown.join("|")) {
                            (shape(&line.values, top))
                        }
                    }
                }
                @if highest.is_none() { p { span { "No measurements yet" } } }
            }
            div.axis.zone aria-hidden="true" { "UTC" }
            svg.axis.x aria-hidden="true" {
                @for (share, label) in time_labels(history.start_ms, length_ms) {
                    text x=(format!("{:.1}%", share * 100.0)) y="11" { (label) }
                }
            }
        }
    }
}

/// The round times within a span, each with its position from 0 to 1. None is so close to an end that
/// it would stick out.
fn time_labels(start_ms: i64, length_ms: i64) -> Vec<(f64, String)> {
    let mut intervals = LABEL_INTERVALS.into_iter().map(|seconds| seconds * 1000);
    let interval = intervals
        .find(|it| it * MAX_TIME_LABELS >= length_ms)
        .unwrap_or(length_ms);
    let pattern = if interval < 60_000 {
        "%H:%M:%S"
    } else {
        "%H:%M"
    };
    let times = (1..=MAX_TIME_LABELS).map(|index| (start_ms / interval + index) * interval);
    let labels = times.map(|ms| {
        (
            (ms - start_ms) as f64 / length_ms as f64,
            format::time(ms, pattern),
        )
    });
    labels
        .filter(|(share, _)| (0.04..=0.96).contains(share))
        .collect()
}

/// The course of a value in the last five minutes, without axes.
pub(crate) fn sparkline(history: Option<&History>, measure: Measure) -> Html {
    let points = history.map_or_default(|it| &it.points[..]);
    let recent = points.rchunks(Span::FiveMinutes.steps()).next();
    let mut values = values(recent.unwrap_or_default(), measure);
    values.drain(..values.iter().take_while(|it| it.is_none()).count());
    html! {
        @if let Some(highest) = highest(&values).filter(|it| *it > 0.0 && values.len() > 1) {
            svg.sparkline viewBox="0 0 1000 1000" preserveAspectRatio="none" aria-hidden="true" {
                (shape(&values, highest * 1.1))
            }
        }
    }
}

fn colour(index: usize) -> String {
    format!("series-{}", index % COLOURS)
}

fn highest<'a>(values: impl IntoIterator<Item = &'a Option<f64>>) -> Option<f64> {
    values.into_iter().flatten().copied().reduce(f64::max)
}

/// The end of an axis. That of a size is round in the unit of its label.
fn axis_top(unit: Unit, highest: f64) -> f64 {
    match unit {
        Unit::Bytes | Unit::BytesPerSecond => {
            let scale = binary_unit(highest as u64).0 as f64;
            let top = round_up(highest / scale);
            scale * if top < 1000.0 { top } else { 1024.0 }
        }
        Unit::Count | Unit::PerSecond | Unit::Milliseconds => round_up(highest),
    }
}

/// The next round number whose half is round too.
fn round_up(value: f64) -> f64 {
    let value = value.max(2.0);
    let power = 10_f64.powf(value.log10().floor());
    let mut round = [1.0, 1.2, 1.6, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0]
        .into_iter()
        .map(|it| it * power);
    round.find(|it| *it >= value).unwrap_or(10.0 * power)
}

/// A round number needs no trailing zeros.
fn axis_label(unit: Unit, value: f64) -> String {
    let label = unit.show(value);
    let end = label.find(|it: char| !it.is_ascii_digit() && it != '.');
    match label.split_at_checked(end.unwrap_or(label.len())) {
        Some((number, rest)) if number.contains('.') => {
            format!(
                "{}{rest}",
                number.trim_end_matches('0').trim_end_matches('.')
            )
        }
        _ => label,
    }
}

/// A line over a fill. A missing value is a gap in both.
fn shape(values: &[Option<f64>], top: f64) -> Html {
    let step = SIZE / (values.len().max(2) - 1) as f64;
    let point = |(index, value): (usize, &Option<f64>)| {
        value.map(|it| {
            (
                (index as f64 * step).round(),
                (SIZE - it / top * SIZE).round(),
            )
        })
    };
    let points: Vec<_> = values.iter().enumerate().map(point).collect();
    let (mut strokes, mut areas, mut dots) = (Vec::new(), Vec::new(), Vec::new());
    for run in points.split(Option::is_none) {
        let (Some(Some((left, y))), Some(Some((right, _)))) = (run.first(), run.last()) else {
            continue;
        };
        let line: Vec<_> = run
            .iter()
            .flatten()
            .map(|(x, y)| format!("L{x} {y}"))
            .collect();
        let line = line.concat();
        let paths = if run.len() == 1 {
            &mut dots
        } else {
            &mut strokes
        };
        paths.push(format!("M{left} {y}{line}"));
        areas.push(format!("M{left} {SIZE}{line}L{right} {SIZE}Z"));
    }
    html! {
        path.area d=(areas.concat()) {}
        path.stroke d=(strokes.concat()) {}
        @if !dots.is_empty() { path.stroke.lone d=(dots.concat()) {} }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_gap_interrupts_the_line() {
        let shape = shape(&[Some(0.0), Some(2.0), None, None, Some(1.0)], 2.0).into_string();
        assert!(
            shape.contains(r#"class="stroke" d="M0 1000L0 1000L250 0""#)
                && shape.contains(r#"class="stroke lone" d="M1000 500L1000 500""#),
            "{shape}"
        );
    }

    #[test]
    fn a_young_history_is_shown_from_its_start() {
        let start_after = |gap: usize| {
            let mut points = vec![None; gap];
            points.resize(360, Some(Point::default()));
            let mut history = History {
                step_ms: 1,
                points,
                ..History::default()
            };
            trim(&mut history);
            (history.start_ms, history.points.len())
        };
        assert_eq!(
            [0, 100, 360].map(start_after),
            [(0, 360), (100, 260), (353, 7)]
        );
    }

    #[test]
    fn the_labels_of_an_axis_are_round() {
        let labels = |highest| {
            let top = axis_top(Unit::BytesPerSecond, highest);
            [top, top / 2.0].map(|it| axis_label(Unit::BytesPerSecond, it))
        };
        assert_eq!(labels(0.0), ["2 B/s", "1 B/s"]);
        assert_eq!(labels(264_000.0), ["300 KiB/s", "150 KiB/s"]);
        assert_eq!(labels(1_040_000.0), ["1 MiB/s", "512 KiB/s"]);
        assert_eq!(labels(3_000_000.0), ["3 MiB/s", "1.5 MiB/s"]);
        assert_eq!(axis_label(Unit::Count, 100.0), "100");
        let times = time_labels(70_000, 200_000);
        assert_eq!(
            times,
            [
                (0.25, "00:02".into()),
                (0.55, "00:03".into()),
                (0.85, "00:04".into())
            ]
        );
    }

    proptest! {
        #[test]
        fn the_highest_value_fits_and_fills_the_chart(value in 2.0..1e15) {
            prop_assert!((value..=value * 1.51).contains(&round_up(value)));
        }
    }
}
