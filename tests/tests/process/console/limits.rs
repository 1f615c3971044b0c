//! What the console costs a node, and what it does with bad requests.

use std::io::Write as _;
use std::net::Shutdown;
use std::time::Instant;

use chronik_console::site::ROUTES;
use chronik_tests::console::{CONSOLE, ConsoleClient, HttpResponse};
use chronik_tests::{Node, SeededRng, env_number, wait_until};

use super::kafka_port::KafkaPort;

const SETTINGS: [(&str, &str); 3] = [
    CONSOLE,
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];
const LISTS: [&str; 7] = [
    "/",
    "/topics",
    "/groups",
    "/replication",
    "/clients",
    "/transactions",
    "/jump?q=1",
];

fn kafka_requests(node: &Node) -> u64 {
    let metrics = node.metrics();
    let lines = metrics
        .lines()
        .filter(|it| it.starts_with("kafka_network_requestmetrics_requests_total"));
    lines
        .map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
        .sum()
}

/// `CHRONIK_CONSOLE_TOPICS=10000` is the size that the console is made for. The times are printed.
#[test]
fn lists_need_no_more_requests_for_more_topics_and_groups() {
    let node = Node::start_with(&SETTINGS);
    let (port, console) = (KafkaPort::open(&node, None), ConsoleClient::new(&node));
    let grow = |topics: std::ops::Range<u64>| {
        let names: Vec<_> = topics.map(|it| format!("topic-{it}")).collect();
        port.create_topics(&names);
        for name in names.iter().step_by(10) {
            port.commit(name, name, 0);
        }
        LISTS.map(|path| {
            let (before, start) = (kafka_requests(&node), Instant::now());
            assert_eq!(console.get(path).status, 200);
            println!("{path}: {:?}", start.elapsed());
            (path, kafka_requests(&node) - before)
        })
    };
    let few = grow(0..1);
    assert!(few.iter().any(|(_, requests)| *requests > 0));
    assert_eq!(grow(1..env_number("CHRONIK_CONSOLE_TOPICS", 120)), few);
}

#[test]
fn a_misspelt_parameter_or_value_is_refused() {
    let node = Node::start_with(&SETTINGS);
    node.produce("t", "a\n");
    let console = ConsoleClient::new(&node);
    for (response, field) in [
        (
            console.post("/api/v1/topic/create", "topic=u&partition=6"),
            "partition",
        ),
        (
            console.post("/api/v1/record/produce", "topic=t&vaule=b"),
            "vaule",
        ),
        (console.get("/api/v1/?span=2h"), "span"),
        (console.get("/api/v1/groups?type=shared"), "type"),
    ] {
        assert_eq!(response.status, 400, "{response:?}");
        let named = format!(r#""field":"{field}""#);
        assert!(response.body.contains(&named), "{response:?}");
    }
    assert_eq!(node.consume_all("t"), "a\n");
}

const NAMES: &str = "topic group id user name value key headers partition partitions replication_factor offset offsets \
    at from to before q page sort span cursor confirm settings principal resource_type operation host pattern node \
    password producer_byte_rate client-id ip start_offset part match field existing encoding done";
const VALUES: &str = "t t t 0 0 1 -1 2147483647 9223372036854775807 -9223372036854775808 18446744073709551616 1e999 NaN \
    %00 %FF %E2%80%AE%C3%A4 .. ( %5B%5E %3Cscript%3E t:0:9223372036854775807 0:1-0 a%3Db%0A%3D offset time shift live \
    oldest regex json hex base64 topic read true 9999-12-31T23:59:59Z 99999999999d";

/// `CHRONIK_CONSOLE_REQUESTS` makes it longer, and `CHRONIK_SEED` tries other requests.
#[test]
fn random_requests_never_end_the_node() {
    let node = Node::start_with(&SETTINGS);
    node.produce("t", "{\"a\": 1}\n\u{202e}<b>\n");
    KafkaPort::open(&node, None).commit("t", "t", 1);
    let console = ConsoleClient::new(&node);
    let mut rng = SeededRng::new(env_number("CHRONIK_SEED", 1));
    let mut below = |count| rng.below(count);
    let [names, values] = [NAMES, VALUES].map(|it| it.split_whitespace().collect::<Vec<_>>());
    for _ in 0..env_number("CHRONIK_CONSOLE_REQUESTS", 400) {
        let route = &ROUTES[below(ROUTES.len())];
        let mut parameters = vec!["topic=t&group=t&partition=0&offset=0".to_owned()];
        for _ in 0..below(12) {
            parameters.push(format!(
                "{}={}",
                names[below(names.len())],
                values[below(values.len())]
            ));
        }
        let (method, prefix) = (&route.method, ["", "/api/v1"][below(2)]);
        let line = format!(
            "{method} {prefix}{}?{} HTTP/1.1",
            route.path,
            parameters.join("&")
        );
        let rest =
            "\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\r\n";
        let mut request = (line.clone() + rest).into_bytes();
        let is_damaged = below(8) == 0;
        if is_damaged {
            let at = below(request.len());
            request[at] = below(256) as u8;
        }
        let mut stream = console.connect();
        stream.write_all(&request).unwrap();
        if is_damaged {
            stream.shutdown(Shutdown::Write).unwrap();
        }
        let response = HttpResponse::read(&mut stream);
        if !is_damaged {
            let response = response.unwrap_or_else(|| panic!("no answer to {line}"));
            assert_ne!(response.status, 500, "{line}");
            let is_page = response
                .header("content-type")
                .is_some_and(|it| it.contains("html"));
            assert!(!(is_page && response.body.contains("<script>")), "{line}");
        }
    }
    wait_until("the overview", || console.get("/").status == 200);
    assert_eq!(
        node.log_lines_containing("panic"),
        [] as [serde_json::Value; 0]
    );
}
