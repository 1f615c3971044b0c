//! Java's generated classes send an Avro schema with its references written out.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use serde_json::{Value, json};

use super::{Leader, generators};
use crate::alias_cache::cache_key;

/// A named type. It uses only later ones, and itself.
struct Type {
    name: String,
    /// Each with the type that it uses, and what is around that. Without fields it is no record.
    fields: Vec<(usize, u8)>,
    is_enum: bool,
    /// Whether it has a subject of its own.
    is_referenced: bool,
}

fn generate(rng: &mut SmallRng) -> Vec<Type> {
    let count = rng.random_range(2..=5);
    let types = (0..count).map(|id| {
        let fields = rng.random_range(usize::from(id == 0)..=3);
        let field = |_| (rng.random_range(id..count), rng.random_range(0..4));
        Type {
            fields: (0..fields).map(field).collect(),
            name: format!("{}.T{id}", ["shop", "bank.eu"][rng.random_range(0..2)]),
            is_enum: rng.random(),
            is_referenced: id > 0 && rng.random_bool(0.7),
        }
    });
    types.collect()
}

struct Printer<'a> {
    types: &'a [Type],
    inlines: bool,
    defined: HashSet<usize>,
    references: BTreeSet<usize>,
}

impl Printer<'_> {
    fn print(&mut self, id: usize) -> Value {
        let Type { name, fields, .. } = &self.types[id];
        let is_root = self.defined.is_empty();
        if self.defined.contains(&id) {
            return json!(name);
        }
        if self.types[id].is_referenced && !self.inlines && !is_root {
            self.references.insert(id);
            return json!(name);
        }
        self.defined.insert(id);
        if fields.is_empty() && self.types[id].is_enum {
            return json!({ "type": "enum", "name": name, "symbols": ["A", "B"] });
        } else if fields.is_empty() {
            return json!({ "type": "fixed", "name": name, "size": 4, "unit": "cent" });
        }
        let fields = fields.iter().enumerate().map(|(number, &(used, around))| {
            let used = self.print(used);
            let kind = match around {
                0 => json!(["null", used]),
                1 => json!({ "type": "array", "items": used }),
                2 => json!({ "type": "map", "values": ["string", used] }),
                _ => used,
            };
            json!({ "name": format!("f{number}"), "type": kind })
        });
        json!({ "type": "record", "name": name, "doc": "d", "fields": fields.collect::<Vec<_>>() })
    }
}

fn body(types: &[Type], id: usize, inlines: bool) -> Value {
    let mut printer = Printer {
        types,
        inlines,
        defined: HashSet::new(),
        references: BTreeSet::new(),
    };
    let text = printer.print(id).to_string();
    let names = printer.references.iter().map(|&id| &types[id].name);
    let references = names.map(|name| json!({ "name": name, "subject": name, "version": 1 }));
    json!({ "schema": text, "references": references.collect::<Vec<_>>() })
}

#[tokio::test]
async fn a_schema_is_found_by_its_inlined_and_its_referencing_text() {
    for mut rng in generators(75, 3000) {
        let (leader, mut types) = (Leader::new(), generate(&mut rng));
        for id in (1..types.len()).rev().filter(|&id| types[id].is_referenced) {
            leader
                .register(&types[id].name, body(&types, id, false))
                .await;
        }
        let query = ["", "?normalize=true"][rng.random_range(0..2)];
        let target = format!("/subjects/s/versions{query}");
        let id = leader.post(&target, &body(&types, 0, false)).await;
        assert!(id < 400, "{id}");
        for sent in [body(&types, 0, false), body(&types, 0, true)] {
            for target in [&format!("/subjects/s{query}"), &target] {
                assert_eq!(leader.post(target, &sent).await, id, "{target} {sent}");
            }
        }
        // Only the name of the last type that it uses is another one.
        let last = types[0].fields.iter().map(|it| it.0).max().unwrap();
        types[last].name.push('x');
        let other = body(&types, 0, true);
        assert_eq!(leader.post("/subjects/s", &other).await, 40403, "{other}");
    }
}

fn money(kind: &str) -> Value {
    json!({ "type": "record", "name": "shop.Money", "fields": [{ "name": "cents", "type": kind }] })
}

fn order(total: Value) -> Value {
    let references = (total.is_string())
        .then(|| json!([{ "name": "shop.Money", "subject": "money", "version": 1 }]));
    let fields = json!([{ "name": "id", "type": "long" }, { "name": "total", "type": total }]);
    let schema = json!({ "type": "record", "name": "shop.Order", "fields": fields });
    json!({ "schema": schema.to_string(), "references": references })
}

async fn register_money(leader: &Leader, kind: &str) {
    let body = json!({ "schema": money(kind).to_string() });
    leader.register("money", body).await;
}

#[tokio::test]
async fn a_generated_class_gets_the_id_of_the_schema_with_references() {
    let leader = Leader::new();
    register_money(&leader, "long").await;
    assert_eq!(leader.register("s", order(json!("shop.Money"))).await, 2);
    assert_eq!(leader.post("/subjects/s", &order(money("long"))).await, 2);
    assert_eq!(leader.register("s", order(money("long"))).await, 2);
    assert_eq!(
        leader.post("/subjects/s", &order(money("int"))).await,
        40403
    );
}

#[tokio::test]
async fn a_subject_can_move_to_references_and_keeps_both_ids() {
    let leader = Leader::new();
    register_money(&leader, "long").await;
    for _ in 0..2 {
        assert_eq!(leader.register("s", order(money("long"))).await, 2);
        assert_eq!(leader.register("s", order(json!("shop.Money"))).await, 3);
    }
}

#[tokio::test]
async fn the_inlined_text_follows_a_reference_that_was_replaced() {
    let leader = Leader::new();
    for (kind, other) in [("long", "int"), ("int", "long")] {
        register_money(&leader, kind).await;
        let id = leader.register("s", order(json!("shop.Money"))).await;
        assert_eq!(leader.post("/subjects/s", &order(money(kind))).await, id);
        assert_eq!(
            leader.post("/subjects/s", &order(money(other))).await,
            40403
        );
        for target in ["s", "s?permanent=true", "money", "money?permanent=true"] {
            leader.ask(&format!("DELETE /subjects/{target}")).await;
        }
    }
}

#[tokio::test]
async fn a_search_parses_a_stored_schema_once_and_only_if_it_can_match() {
    let leader = Leader::new();
    register_money(&leader, "long").await;
    leader.register("s", order(json!("shop.Money"))).await;
    let key = |subject| {
        let state = leader.store.state();
        cache_key(&state, &state.get(subject, 1).unwrap().version.schema).unwrap()
    };
    for subject in ["/subjects/money", "/subjects/s"] {
        assert_eq!(leader.post(subject, &order(money("int"))).await, 40403);
    }
    let cache = &leader.store.aliases;
    assert!(cache.get(key("money")).is_none() && cache.get(key("s")).is_some());
    // Only a search that parses it again would still find it.
    cache.insert(key("s"), Arc::default());
    assert_eq!(
        leader.post("/subjects/s", &order(money("long"))).await,
        40403
    );
}
