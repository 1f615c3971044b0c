//! `chronik schema`, `produce --value-schema` and `consume --decode` against real nodes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chronik_tests::cluster::free_ports;
use chronik_tests::command::CommandOutput;
use chronik_tests::secured::{SecurityFiles, as_client, as_operator};
use chronik_tests::{Node, NodeBuilder, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

const MONEY: &str = r#"{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}"#;
/// The MD5 of that text.
const GUID_OF_MONEY: u128 = 0x2dea_2123_aaec_9852_bd34_46d9_97ed_baa6;
const ORDER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"total","type":"Money"}]}"#;
const PRICE: &str = r#"{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"},{"name":"unit","type":"string"}]}"#;

/// A node with its registry, and a directory for files.
struct Registry {
    node: Node,
    url: String,
    files: TempDir,
}

fn with_registry(node: NodeBuilder) -> (NodeBuilder, u16) {
    let port = free_ports(1)[0];
    let node = node.set("schema_registry_addr", &format!("127.0.0.1:{port}"));
    (
        node.set_all(&[
            ("chronik.schema.registry.enable", "true"),
            ("group.initial.rebalance.delay.ms", "0"),
        ]),
        port,
    )
}

impl Registry {
    fn start() -> Self {
        let (node, port) = with_registry(NodeBuilder::default());
        let registry = Self {
            node: node.start(),
            url: format!("http://127.0.0.1:{port}"),
            files: TempDir::new().unwrap(),
        };
        wait_until("the registry answers", || {
            registry.run("schema list", "").code == 0
        });
        registry
    }

    fn run(&self, command: &str, input: &str) -> CommandOutput {
        let arguments = command.split(' ').chain(["--schema-registry", &self.url]);
        self.node
            .run_with_input(&arguments.collect::<Vec<_>>(), input)
    }

    #[track_caller]
    fn json(&self, command: &str) -> Value {
        self.run(&format!("{command} --output json"), "").json()
    }

    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.files.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// `arguments` are the subject and any flags. Returns the id.
    #[track_caller]
    fn register(&self, arguments: &str, name: &str, content: impl AsRef<[u8]>) -> Value {
        self.json(&format!(
            "schema register {arguments} {}",
            self.file(name, content)
        ))["id"]
            .take()
    }
}

#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, parts: &[&str]) {
    let has_parts = parts.iter().all(|it| output.stderr.contains(it));
    assert!(output.code == code && has_parts, "{parts:?}: {output:?}");
}

#[test]
fn records_of_all_formats_with_references_are_encoded_and_decoded() {
    let registry = Registry::start();
    registry.register("key", "key.avsc", r#""string""#);
    for (topic, extension, reference, money, order, flags) in [
        ("avro", "avsc", "Money", MONEY, ORDER, ""),
        (
            "protobuf",
            "proto",
            "money.proto",
            r#"syntax = "proto3"; message Money { int32 cents = 1; }"#,
            r#"syntax = "proto3"; import "money.proto"; message First {} message Order { Money total = 1; }"#,
            " --message Order",
        ),
        (
            "json",
            "json",
            "money.json",
            r#"{"type":"object","properties":{"cents":{"type":"integer"}}}"#,
            r#"{"type":"object","properties":{"total":{"$ref":"money.json"}}}"#,
            "",
        ),
    ] {
        let file = format!("schema.{extension}");
        registry.register(&format!("{topic}-money"), &file, money);
        let id = registry.register(
            &format!("{topic}-value --reference {reference}={topic}-money"),
            &file,
            order,
        );
        let produce = format!(
            "produce {topic} -p 0 -K | --key-schema key:1 --value-schema {topic}-value{flags}"
        );
        let lines = "\"a\"|{\"total\":{\"cents\":5}}\n\"b\"|null\n";
        let produced = registry.run(
            &produce,
            &format!("{lines}\"c\"|{{\"total\":{{\"cents\":[]}}}}\n"),
        );
        assert_fails(&produced, 1, &["line 3", "total.cents", "only lines 1-2"]);

        let consume = format!("consume {topic} --from-beginning --exit-at-end");
        let text = registry.run(
            &format!("{consume} --decode both --format %k|%v --null null"),
            "",
        );
        assert_eq!(text.expect_success(), lines);
        let mut record = registry.json(&format!("{consume} --decode value -n 1"));
        record["timestamp"].take();
        let expected = json!({
            "topic": topic, "partition": 0, "offset": 0, "timestamp": null, "key": "\0\0\0\0\u{1}\u{2}a",
            "value": {"total": {"cents": 5}}, "value_schema": id, "headers": []
        });
        assert_eq!(record, expected);
        let imported = registry.run("produce avro --input json", &record.to_string());
        assert_fails(&imported, 1, &["--decode", "nothing was written"]);
    }
}

#[test]
fn a_record_that_is_not_decoded_is_named_and_not_committed() {
    let registry = Registry::start();
    registry.register("money", "money.avsc", MONEY);
    registry.node.create_topic("t", 1, 1);
    let guid = [&[1][..], &GUID_OF_MONEY.to_be_bytes()].concat();
    let records = [
        json!({"value": "\u{2}", "headers": [["__value_schema_id", STANDARD.encode(guid), {"value_encoding": "base64"}]]}),
        json!({"value": "\0\0\0\0\u{63}"}),
        json!({"value": "plain"}),
        json!({"value": "\0\0\0\0\u{1}\u{4}"}),
    ];
    registry
        .run("produce t --input json", &json!(records).to_string())
        .expect_success();

    let consume = "consume t --group g --from-beginning --exit-at-end --decode value";
    for printed in ["{\"cents\":1}\n", ""] {
        let stopped = registry.run(consume, "");
        assert_fails(&stopped, 1, &["partition 0, offset 1", "schema 99"]);
        assert_eq!(stopped.stdout, printed);
    }
    let kept = registry.run(&format!("{consume} --keep-undecodable"), "");
    assert_fails(&kept, 0, &["offset 1", "offset 2"]);
    assert_eq!(kept.stdout, "\0\0\0\0c\nplain\n{\"cents\":2}\n");

    let configure = [
        "group",
        "config",
        "s",
        "--set",
        "share.auto.offset.reset=earliest",
    ];
    registry.node.run(&configure).expect_success();
    let consume = "consume t --share-group s --decode value";
    assert_fails(&registry.run(consume, ""), 1, &["offset 1"]);
    let rest = registry.run(&format!("{consume} --keep-undecodable -n 3"), "");
    assert_eq!(rest.expect_success(), kept.stdout);
}

#[test]
fn schemas_are_checked_configured_and_deleted() {
    let registry = Registry::start();
    let run = |command: &str| registry.run(&format!("schema {command}"), "");
    let (money, price) = (
        registry.file("money.avsc", MONEY),
        registry.file("price.avsc", PRICE),
    );
    assert_fails(&run(&format!("check a/ü {money}")), 0, &["no versions"]);
    assert_eq!(
        run(&format!("register a/ü {money}")).expect_success(),
        "registered schema a/ü:1: id 1\n"
    );
    assert_eq!(run("get a/ü").expect_success(), MONEY);
    run(&format!("check a/ü:1 {money}")).expect_success();
    let refused = run(&format!("check a/ü {price}"));
    assert_fails(&refused, 1, &["is not compatible"]);
    assert!(refused.stdout.contains("unit"), "{refused:?}");
    assert_fails(&run(&format!("register a/ü {price}")), 1, &["unit"]);

    assert_eq!(
        registry.json("schema config a/ü --set forward")["level"],
        "FORWARD"
    );
    run(&format!("register a/ü {price}")).expect_success();
    let default = json!({"subject": "a/ü", "level": "BACKWARD", "source": "default"});
    assert_eq!(registry.json("schema config a/ü --unset"), default);
    run("mode a/ü --set readonly").expect_success();
    assert_fails(&run("delete a/ü"), 1, &["read-only"]);
    assert_eq!(
        registry.json("schema mode a/ü --unset")["mode"],
        "READWRITE"
    );

    run("delete a/ü:latest").expect_success();
    assert_eq!(
        registry.json("schema list a/ü --deleted")[1]["deleted"],
        true
    );
    assert_eq!(run("get --id 2").expect_success(), PRICE);
    assert_fails(&run("delete a/ü --permanent"), 2, &["--yes"]);
    run("get a/ü:1").expect_success();
    run("delete a/ü --permanent --yes").expect_success();
    assert_eq!(registry.json("schema list --deleted"), json!([]));
}

#[test]
fn files_as_people_save_them_have_one_id_and_bad_ones_are_refused() {
    let registry = Registry::start();
    let proto = "syntax = \"proto3\";\nmessage M {\n  string a = 1;\n}\n";
    for (name, clean, comment) in [
        ("s.avsc", MONEY, ""),
        ("s.proto", proto, "// Größe\n"),
        ("s.JSON", "{\n}", ""),
    ] {
        let windows = format!("\u{feff}{comment}{clean}\n").replace('\n', "\r\n");
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let id = registry.register(name, name, clean);
        assert_eq!(registry.register(name, name, windows), id);
        assert_eq!(registry.register(name, name, utf16), id);
    }
    let in_code_page = [b"// Gr\xf6\xdfe\n", proto.as_bytes()].concat();
    assert_eq!(
        registry.register("s.proto", "s.proto", in_code_page),
        registry.register("s.proto", "s.proto", proto)
    );
    let too_large = format!(r#"{{"type":"int","doc":"{}"}}"#, "x".repeat(1 << 20));
    for (name, content, why) in [
        ("a.avsc", &b"{"[..], "Invalid schema"),
        ("a.avsc", b"\n", "it is empty"),
        ("a.avsc", b"\"\xff\"", "UTF-8"),
        ("a.avsc", &vec![b' '; 5 << 20], "more than 4 MiB"),
        ("a.avsc", too_large.as_bytes(), "more than"),
        ("a.txt", MONEY.as_bytes(), "--type"),
        ("a.json", MONEY.as_bytes(), "looks like Avro"),
    ] {
        for command in ["register", "check"] {
            let output = registry.run(
                &format!("schema {command} s {}", registry.file(name, content)),
                "",
            );
            assert_fails(&output, 2, &[name, why]);
        }
    }
    let dangling = registry.run(
        "schema register s - --type avro --reference Money=none",
        ORDER,
    );
    assert_fails(&dangling, 1, &["--reference Money", "not found"]);
    assert_fails(
        &registry.run("produce t --value-schema none", "1"),
        1,
        &["not found"],
    );
    assert_fails(
        &registry.node.run(&["schema", "list"]),
        2,
        &["--schema-registry"],
    );
}

#[test]
fn an_import_keeps_ids_and_versions_and_can_be_repeated() {
    let (source, target) = (Registry::start(), Registry::start());
    source.register("gone", "s.avsc", r#""int""#);
    source.json("schema delete gone --permanent --yes");
    source.json("schema config z --set none");
    source.register("z", "s.avsc", PRICE);
    source.register("z", "s.avsc", MONEY);
    source.register("a --reference Money=z:1", "s.avsc", ORDER);
    source.json("schema delete a");
    source.json("schema delete z:1");
    let import = format!("schema import --from {}", source.url);
    assert_eq!(target.json(&format!("{import} --dry-run"))["versions"], 3);
    assert_eq!(target.json("schema list --deleted"), json!([]));
    assert_eq!(target.json(&import)["versions"], 3);

    // This is what an interrupted import leaves.
    source.register("b --reference Money=z", "s.avsc", ORDER);
    target.json("schema mode --set import --force");
    let rest =
        json!({"outcome": "imported", "versions": 1, "deletions": 0, "levels": 0, "present": 3});
    assert_eq!(target.json(&import), rest);
    for command in [
        "list --deleted",
        "list a --deleted",
        "list z --deleted",
        "get b",
        "config z",
        "mode",
    ] {
        let command = format!("schema {command}");
        assert_eq!(target.json(&command), source.json(&command));
    }

    let id = target.register("own", "s.avsc", r#""long""#);
    assert_eq!(source.register("new", "s.avsc", r#""string""#), id);
    assert_fails(
        &target.run(&import, ""),
        1,
        &["nothing was imported", "new:1", "own:1"],
    );
    assert_eq!(target.json("schema mode")["mode"], "READWRITE");
}

#[test]
fn one_file_has_the_settings_for_kafka_and_for_the_registry() {
    let files = SecurityFiles::new();
    let (node, port) = with_registry(files.secure(NodeBuilder::default()));
    let node = node.start();
    let for_kafka = std::fs::read_to_string(files.create_admin(&node)).unwrap();
    let trust = for_kafka
        .lines()
        .find(|it| it.starts_with("ssl.truststore.location"))
        .unwrap();
    let run = |more: &str, command: &str, input: &str| {
        let text = format!("{for_kafka}\nschema.registry.url=https://127.0.0.1:{port}\n{more}");
        as_client(
            &node,
            &files.write("both.properties", &text),
            command,
            input,
        )
    };
    let trust = format!("schema.registry.{trust}\n");
    let login = format!("{trust}basic.auth.credentials.source=SASL_INHERIT");
    wait_until("the registry answers", || {
        run(&login, "schema list", "").code == 0
    });
    assert_fails(
        &run("", "schema list", ""),
        1,
        &["schema.registry.ssl.truststore.location"],
    );
    assert_fails(&run(&trust, "schema list", ""), 1, &["refuses the login"]);
    run(&login, "schema register t-value - --type avro", MONEY).expect_success();
    run(&login, "produce t --value-schema t-value", r#"{"cents":1}"#).expect_success();
    let consumed = run(&login, "consume t --from-beginning -n 1 --decode value", "");
    assert_eq!(consumed.expect_success(), "{\"cents\":1}\n");

    // A user who may not register is still told that a schema is there.
    for command in [
        "acl add --principal User:ci --operation describe --topic t",
        "user create ci",
    ] {
        as_operator(&node, command, "secret").expect_success();
    }
    let login = format!("{trust}basic.auth.user.info=ci:secret");
    let register = |text| run(&login, "schema register t-value - --type avro", text);
    assert_eq!(
        register(MONEY).expect_success(),
        "unchanged schema t-value:1: id 1\n"
    );
    assert_eq!(register(PRICE).code, 1);
}

const MAP_FIRST: &str = r#"syntax = "proto3"; message O { map<string, string> tags = 1; message Paid { string id = 1; } }"#;
const MAP_LAST: &str = r#"syntax = "proto3"; message O { message Paid { string id = 1; } map<string, string> tags = 1; }"#;

#[test]
fn a_correction_that_only_a_lookup_takes_for_the_old_schema_is_registered() {
    let registry = Registry::start();
    let register = |text| format!("schema register s {}", registry.file("s.proto", text));
    registry.json(&register(MAP_FIRST));
    registry.json("schema mode s --set readonly");
    assert_eq!(registry.json(&register(MAP_FIRST))["outcome"], "unchanged");
    assert_fails(&registry.run(&register(MAP_LAST), ""), 1, &["read-only"]);
    registry.json("schema mode s --unset");
    for outcome in ["registered", "unchanged"] {
        let expected = json!({"outcome": outcome, "subject": "s", "version": 2, "id": 2});
        assert_eq!(registry.json(&register(MAP_LAST)), expected);
    }
}

#[test]
fn a_file_that_may_be_misread_gets_a_warning() {
    let registry = Registry::start();
    for (subject, text, is_risky) in [("a", MAP_FIRST, true), ("b", MAP_LAST, false)] {
        for command in ["check", "register"] {
            let file = registry.file("s.proto", text);
            let output = registry.run(&format!("schema {command} {subject} {file}"), "");
            let has_warning = output.stderr.contains("s.proto may be misread");
            assert_eq!((output.code, has_warning), (0, is_risky), "{output:?}");
        }
    }
}

#[test]
fn another_scale_is_refused_and_the_audit_lists_a_stored_one() {
    let registry = Registry::start();
    let price = |scale: u8| {
        json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale})
            .to_string()
    };
    registry.register("price", "1.avsc", price(2));
    let register = format!(
        "schema register price {}",
        registry.file("2.avsc", price(4))
    );
    let cause = "the reader has a decimal with scale 4, the writer a decimal with scale 2";
    assert_fails(&registry.run(&register, ""), 1, &[cause]);

    registry.json("schema config price --set NONE");
    registry.json(&register);
    let audit = registry.run("schema audit", "");
    assert_fails(&audit, 1, &["1 problem "]);
    let entry = "id 2 in price:2 misreads the records of version 1";
    assert!(
        audit.stdout.starts_with(entry) && audit.stdout.contains(cause),
        "{audit:?}"
    );
    registry.json("schema delete price:1");
    registry.json("schema audit");
}

#[test]
fn the_audit_names_an_id_once_and_passes_after_the_repair() {
    let registry = Registry::start();
    for subject in ["a", "b"] {
        registry.register(subject, "s.proto", MAP_FIRST);
    }
    for (subject, places) in [("a", "a:1, b:1"), ("b", "a:1 (softly deleted), b:1")] {
        let audit = registry.run("schema audit", "");
        assert_fails(&audit, 1, &["1 problem "]);
        let entry = format!("id 1 in {places} may be misread");
        assert!(audit.stdout.starts_with(&entry), "{audit:?}");
        registry.register(subject, "s.proto", MAP_LAST);
        registry.json(&format!("schema delete {subject}:1"));
    }
    let audit = registry.run("schema audit", "");
    assert_fails(&audit, 0, &["b:1 (softly deleted)", "permanently"]);
    assert!(!audit.stderr.contains("properties file"), "{audit:?}");
    assert_eq!(audit.stdout, "no problems in 4 versions\n");
}
