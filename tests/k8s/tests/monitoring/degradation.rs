//! A degraded node raises an alert, unless it is in maintenance.

use chronik_tests::exposition::Sample;

use crate::promql::QueryEngine;
use crate::read_alerts_if;

#[test]
fn only_a_degradation_that_nobody_asked_for_raises_an_alert() {
    let sample = |(pod, cause, value): (&str, &str, f64)| Sample {
        name: "chronik_node_degraded".to_owned(),
        labels: [
            ("namespace", "kafka"),
            ("chronik_cluster", "events"),
            ("pod", pod),
            ("cause", cause),
        ]
        .map(|(label, value)| (label.to_owned(), value.to_owned()))
        .into(),
        value,
    };
    let series = [
        ("healthy", "slow_disk", 0.0),
        ("slow", "slow_disk", 1.0),
        ("serviced", "maintenance", 1.0),
    ];
    let engine = QueryEngine {
        before: Vec::new(),
        now: series.map(sample).into(),
        time: 0.0,
        filters: true,
        allows_absent: false,
    };
    let alerts = read_alerts_if("rules.yaml", |rule| rule["alert"] == "ChronikNodeDegraded");
    let firing = engine.query(&alerts[0].1).expect("the query is valid");
    let pods: Vec<&str> = firing.iter().map(|(it, _)| it["pod"].as_str()).collect();
    assert_eq!(pods, ["slow"]);
}
