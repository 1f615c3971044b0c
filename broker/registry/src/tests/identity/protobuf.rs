//! Protobuf's records name their message by indexes, which clients count in two ways.

use rand::seq::SliceRandom as _;
use serde_json::{Value, json};

use super::protobuf_clients::{Indexes, Node, generate, python_indexes};
use super::{Leader, generators};

const NORMALIZE: &str = "?normalize=true";
const NOT_FOUND: i64 = 40403;

fn body(text: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": text })
}

/// `O` with these declarations.
fn file(declarations: &str) -> Node {
    Node::parse(&format!(
        "syntax = \"proto3\"; package shop; message O {{ {declarations} }}"
    ))
}

const TAGS: &str = "map<string, string> m1 = 1;";
const EVENTS: &str = "message Paid { string id = 1; } message Refunded { string id = 1; }";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sender {
    /// Such as `chronik schema register`.
    File,
    JavaClass,
    Python,
}

impl Sender {
    const ALL: [Self; 3] = [Self::File, Self::JavaClass, Self::Python];

    fn body(self, file: &Node) -> Value {
        body(&match self {
            Self::File => file.text(),
            Self::JavaClass => file.with_entries().reprinted_by_java().text(),
            Self::Python => file.descriptor(),
        })
    }

    fn indexes(self, file: &Node, query: &str) -> Indexes {
        match self {
            Self::File => file.java_indexes(false),
            Self::JavaClass => file.with_entries().java_indexes(query == NORMALIZE),
            Self::Python => python_indexes(&file.descriptor()),
        }
    }
}

impl Leader {
    /// The indexes of the served schema for Java, for Python, and for a client that compiles the text.
    async fn served_indexes(&self, id: i64) -> [Indexes; 3] {
        let text = Node::parse(&self.served(id, "").await);
        [
            text.java_indexes(false),
            python_indexes(&self.served(id, "?format=serialized").await),
            text.with_entries().java_indexes(false),
        ]
    }

    async fn look_up_reprint(&self, subject: &str, id: i64) -> i64 {
        let reprint = Node::parse(&self.served(id, "").await).reprinted_by_java();
        self.post(subject, &body(&reprint.text())).await
    }

    /// Appends the text as the schema 1 of the subject `s`, and returns its GUID.
    async fn store_as_0_3(&mut self, text: &str) -> Value {
        self.append(
            r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#,
            json!({ "id": 1, "schemaType": "PROTOBUF", "schema": text, "deleted": false }),
        );
        // With an id of its own, this log is not that of another registry.
        self.append(
            r#"{"keytype":"NOOP","subject":"chronik.ids","magic":0}"#,
            json!({ "history": "", "highest": 1, "highestImported": 0 }),
        );
        self.accepts_new_fields = true;
        self.ask("GET /schemas/ids/1").await["guid"].take()
    }
}

#[tokio::test]
async fn java_reads_the_message_that_python_has_written() {
    let (leader, file) = (Leader::new(), file(&format!("{TAGS} {EVENTS}")));
    let id = leader.register("s", Sender::Python.body(&file)).await;
    let [java, ..] = leader.served_indexes(id).await;
    assert_eq!(java["O.Paid"], [0, 1]);
    let from_java = Sender::JavaClass.body(&file);
    assert_eq!(leader.post("/subjects/s", &from_java).await, id);
}

#[tokio::test]
async fn connect_finds_a_schema_whose_message_precedes_a_map() {
    let file = file("message Item { string sku = 1; } Item item = 1; map<string, string> m2 = 2;");
    for sender in [Sender::File, Sender::JavaClass] {
        let leader = Leader::new();
        let id = leader.register("s", sender.body(&file)).await;
        assert_eq!(leader.look_up_reprint("/subjects/s", id).await, id);
        // A source registers the reprint, and a sink then reads its records.
        let added = leader.look_up_reprint("/subjects/s/versions", id).await;
        assert_eq!(leader.look_up_reprint("/subjects/s", added).await, added);
        assert_eq!(leader.served_indexes(added).await[0]["O.Item"], [0, 0]);
    }
}

#[tokio::test]
async fn connect_finds_a_schema_whose_group_it_has_moved() {
    let (leader, group) = (Leader::new(), "optional group G = 1 {}");
    let [field, message] = ["optional int32 f = 2;", "message N {}"];
    let text = |parts: [&str; 3]| body(&format!("message O {{ {} }}", parts.concat()));
    let id = leader.register("s", text([message, group, field])).await;
    let reprint = text([field, group, message]);
    assert_eq!(leader.post("/subjects/s", &reprint).await, id);
}

#[tokio::test]
async fn each_index_names_the_same_message_in_what_is_sent_and_what_is_served() {
    for mut rng in generators(13, 500) {
        let (leader, file) = (Leader::new(), generate(&mut rng));
        let mut cases = Vec::new();
        for sender in Sender::ALL {
            cases.extend([
                (sender, "", false),
                (sender, NORMALIZE, false),
                (sender, "", true),
            ]);
        }
        cases.shuffle(&mut rng);
        for (number, (sender, query, subject_normalizes)) in cases.into_iter().enumerate() {
            let (sent, meant) = (sender.body(&file), sender.indexes(&file, query));
            let case = format!("{sender:?}{query}, {subject_normalizes}:\n{}", file.text());
            for subject in [&*format!("own{number}"), "shared"] {
                let config = json!({ "normalize": subject_normalizes });
                leader.send(&format!("PUT /config/{subject}"), config).await;
                let target = format!("/subjects/{subject}");
                let id = leader
                    .post(&format!("{target}/versions{query}"), &sent)
                    .await;
                let [java, python, compiled] = leader.served_indexes(id).await;
                assert_eq!(java, meant, "{case}");
                assert_eq!(python, compiled, "{case}");
                if sender != Sender::File {
                    assert_eq!(python, meant, "{case}");
                } else if query.is_empty() && !subject_normalizes {
                    assert_eq!(python, python_indexes(&file.descriptor()), "{case}");
                }
                let found = leader.post(&format!("{target}{query}"), &sent).await;
                assert_eq!(found, id, "{case}");
                // Several versions can have the same reprint.
                let found = leader.look_up_reprint(&target, id).await;
                assert!(
                    found == id || (subject == "shared" && found != NOT_FOUND),
                    "{case}"
                );
                assert_eq!(leader.served_indexes(found).await[0], java, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn every_served_text_is_found_after_java_has_printed_it() {
    for mut rng in generators(13, 500) {
        let file = generate(&mut rng);
        for (sender, query) in Sender::ALL
            .into_iter()
            .flat_map(|it| [(it, ""), (it, NORMALIZE)])
        {
            let (leader, target) = (Leader::new(), format!("/subjects/s/versions{query}"));
            let id = leader.post(&target, &sender.body(&file)).await;
            let found = leader.look_up_reprint("/subjects/s", id).await;
            assert_eq!(found, id, "{sender:?}{query}:\n{}", file.text());
        }
    }
}

#[tokio::test]
async fn a_lookup_finds_a_version_with_other_indexes_only_if_none_has_its_own() {
    for mut rng in generators(13, 500) {
        let (leader, file) = (Leader::new(), generate(&mut rng));
        let id = leader.register("s", Sender::File.body(&file)).await;
        let [java, python, _] = leader.served_indexes(id).await;
        let is_named = leader.served(id, "").await.contains("// A nested message");
        assert_eq!(is_named, java != python, "{}", file.text());
        // A later version in another order doesn't take the place of the registered file.
        let reprint = body(&file.reprinted_by_java().text());
        leader.register("s", reprint).await;
        let normalized = format!("/subjects/s/versions{NORMALIZE}");
        leader.post(&normalized, &Sender::File.body(&file)).await;
        for sender in [Sender::JavaClass, Sender::Python] {
            let (sent, meant) = (sender.body(&file), sender.indexes(&file, ""));
            let case = format!("{sender:?}:\n{}", file.text());
            assert_eq!(python, meant, "{case}");
            assert_eq!(leader.post("/subjects/s", &sent).await, id, "{case}");
        }
        leader.register("s", Sender::Python.body(&file)).await;
        for sender in Sender::ALL {
            let found = leader.post("/subjects/s", &sender.body(&file)).await;
            let [java, ..] = leader.served_indexes(found).await;
            assert_eq!(java, sender.indexes(&file, ""), "{}", file.text());
        }
    }
}

#[tokio::test]
async fn a_registration_gets_no_id_of_a_file_in_another_order() {
    let files = [[EVENTS, TAGS], [TAGS, EVENTS]].map(|it| file(&it.concat()));
    for [first, second] in [[0, 1], [1, 0]] {
        for sender in Sender::ALL {
            let leader = Leader::new();
            leader.register("s", Sender::File.body(&files[first])).await;
            let id = leader.register("s", sender.body(&files[second])).await;
            assert_eq!(id, 2, "{sender:?}, {first}");
        }
    }
}

#[tokio::test]
async fn only_a_generated_class_with_its_messages_first_finds_the_other_order() {
    let (leader, corrected) = (Leader::new(), file(&format!("{EVENTS} {TAGS}")));
    // Java's tools register the file like this.
    let reprint = body(&corrected.reprinted_by_java().text());
    let id = leader.register("s", reprint).await;
    for query in ["", NORMALIZE] {
        let target = format!("/subjects/s{query}");
        for (sender, expected) in Sender::ALL.into_iter().zip([NOT_FOUND, id, id]) {
            let found = leader.post(&target, &sender.body(&corrected)).await;
            assert_eq!(found, expected, "{sender:?}{query}");
        }
    }
}

/// The steps are those of `Schema::warnings`.
#[tokio::test]
async fn the_advice_for_an_ambiguous_version_works() {
    let [old, new] = [[TAGS, EVENTS], [EVENTS, TAGS]].map(|it| file(&it.concat()));
    let meant = [(); 3].map(|()| python_indexes(&new.descriptor()));
    for is_of_0_3 in [false, true] {
        for (query, subject_normalizes) in [("", false), (NORMALIZE, false), ("", true)] {
            let normalizes = subject_normalizes || query == NORMALIZE;
            let mut leader = Leader::new();
            if is_of_0_3 {
                leader.store_as_0_3(&old.stored_by_0_3(normalizes)).await;
            } else {
                leader.register("s", Sender::File.body(&old)).await;
            }
            let config = json!({ "normalize": subject_normalizes });
            leader.send("PUT /config/s", config).await;
            leader.register("s", Sender::File.body(&new)).await;
            let lookup = format!("/subjects/s{query}");
            for sender in Sender::ALL {
                assert_ne!(leader.post(&lookup, &sender.body(&new)).await, NOT_FOUND);
            }
            if normalizes {
                leader.ask("DELETE /subjects/s/versions/1").await;
                leader.register("s", Sender::File.body(&new)).await;
            }
            for target in [lookup, format!("/subjects/s/versions{query}")] {
                for sender in Sender::ALL {
                    let id = leader.post(&target, &sender.body(&new)).await;
                    let case = format!("{sender:?} {target} {is_of_0_3} {subject_normalizes}");
                    assert_eq!(leader.served_indexes(id).await, meant, "{case}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_generated_class_finds_the_registered_file() {
    let file = file(&format!("{TAGS} {EVENTS}"));
    for query in ["", NORMALIZE] {
        let (leader, target) = (Leader::new(), format!("/subjects/s/versions{query}"));
        let id = leader.post(&target, &Sender::File.body(&file)).await;
        for sender in Sender::ALL {
            for target in ["/subjects/s", "/subjects/s?normalize=true"] {
                let found = leader.post(target, &sender.body(&file)).await;
                assert_eq!(found, id, "{sender:?} {target}");
            }
        }
    }
}

#[tokio::test]
async fn normalization_ignores_the_order_of_maps_in_a_descriptor() {
    let (leader, other) = (Leader::new(), "map<string, string> m2 = 2;");
    for maps in [[TAGS, other], [other, TAGS]] {
        let sent = Sender::Python.body(&file(&(maps.concat() + EVENTS)));
        let target = "/subjects/s/versions?normalize=true";
        assert_eq!(leader.post(target, &sent).await, 1);
    }
}

#[tokio::test]
async fn texts_of_another_registry_are_found_by_those_who_registered_them() {
    let (leader, file) = (Leader::new(), file(&format!("{EVENTS} {TAGS}")));
    let before = self::file(&format!("{TAGS} {EVENTS}"));
    let with_entry = before.with_entries().reprinted_by_java().text();
    for (id, text) in [(1, with_entry), (2, file.reprinted_by_java().text())] {
        leader.append(
            &format!(r#"{{"keytype":"SCHEMA","subject":"s","version":{id},"magic":1}}"#),
            json!({ "id": id, "schemaType": "PROTOBUF", "schema": text, "deleted": false }),
        );
    }
    for (sender, file, query, id) in [
        (Sender::Python, &before, "", 1),
        (Sender::JavaClass, &before, "", 1),
        (Sender::JavaClass, &before, NORMALIZE, 2),
        (Sender::File, &before, "", 2),
        (Sender::File, &file, "", 2),
    ] {
        let target = format!("/subjects/s{query}");
        let found = leader.post(&target, &sender.body(file)).await;
        assert_eq!(found, id, "{sender:?}{query}");
    }
}

/// What 0.3 stored for one file, as it is and normalized.
const STORED_BY_0_3: [(&str, &str); 2] = [
    (
        "",
        r#"syntax = "proto3";
package shop;

message O {
  string f3 = 3;

  message Item {
  }
  map<string, string> m1 = 1;

  oneof o {
    string a = 2;
  }

  message Paid {
  }
}
"#,
    ),
    (
        NORMALIZE,
        r#"syntax = "proto3";
package shop;

message O {
  map<string, string> m1 = 1;
  string f3 = 3;

  oneof o {
    string a = 2;
  }

  message Item {
  }

  message Paid {
  }
}
"#,
    ),
];

async fn assert_id_stays(file: &Node, query: &str, stored: &str) {
    let mut leader = Leader::new();
    let guid = leader.store_as_0_3(stored).await;
    for sender in Sender::ALL {
        for target in ["/subjects/s", "/subjects/s/versions"] {
            let line = format!("POST {target}{query}");
            let found = leader.send(&line, sender.body(file)).await;
            let found = json!([found["id"], found["guid"], found["schema"]]);
            assert_eq!(found, json!([1, guid, stored]), "{sender:?} {line}");
        }
    }
}

#[tokio::test]
async fn a_schema_of_0_3_is_found_by_what_has_registered_it() {
    let file = file(&format!(
        "oneof o {{ string a = 2; }} message Item {{}} string f3 = 3; {TAGS} message Paid {{}}"
    ));
    for (query, stored) in STORED_BY_0_3 {
        assert_id_stays(&file, query, stored).await;
    }
    for mut rng in generators(13, 500) {
        let file = generate(&mut rng);
        for query in ["", NORMALIZE] {
            assert_id_stays(&file, query, &file.stored_by_0_3(query == NORMALIZE)).await;
        }
    }
}

#[tokio::test]
async fn java_s_reprint_finds_a_schema_of_0_3() {
    for (_, stored) in STORED_BY_0_3 {
        let mut leader = Leader::new();
        leader.store_as_0_3(stored).await;
        assert_eq!(leader.look_up_reprint("/subjects/s", 1).await, 1);
    }
}

#[tokio::test]
async fn a_file_with_its_messages_first_replaces_an_ambiguous_version() {
    let (old, new) = (
        format!("{TAGS} {EVENTS}"),
        file(&format!("{EVENTS} {TAGS}")),
    );
    let mut leader = Leader::new();
    leader.store_as_0_3(&file(&old).stored_by_0_3(false)).await;
    assert_eq!(leader.register("s", Sender::File.body(&new)).await, 2);
    let meant = python_indexes(&new.descriptor());
    assert_eq!(
        leader.served_indexes(2).await,
        [(); 3].map(|()| meant.clone())
    );
    for sender in Sender::ALL {
        assert_eq!(leader.register("s", sender.body(&new)).await, 2);
    }
    leader.ask("DELETE /subjects/s/versions/1").await;
    for sender in Sender::ALL {
        let target = "/subjects/s/versions?normalize=true";
        assert_eq!(leader.post(target, &sender.body(&new)).await, 2);
    }
}

#[tokio::test]
async fn during_an_upgrade_a_schema_is_stored_as_0_3_would_find_it() {
    for mut rng in generators(10, 400) {
        let file = generate(&mut rng);
        for (sender, query) in Sender::ALL
            .into_iter()
            .flat_map(|it| [(it, ""), (it, NORMALIZE)])
        {
            let mut leader = Leader::new();
            leader.topic.may_have_old_leader = true;
            let target = format!("/subjects/s/versions{query}");
            let id = leader.post(&target, &sender.body(&file)).await;
            let stored = file.stored_by_0_3(query == NORMALIZE);
            assert_eq!(leader.served(id, "").await, stored);
        }
    }
}
