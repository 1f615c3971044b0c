//! Generated pairs of Avro schemas, and their comparison with Apache Avro's Java library.

use std::fs::{self, File};
use std::process::Command;

use serde_json::{Value, json};

use super::dice::{Dice, seeds};
use super::{parse_with, try_parse};
use crate::{Format, Schema};

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];
const DOCS: [&str; 3] = [
    r#","doc":"""#,
    r#","doc":"a\tb \u001f\u00e9\ud83d\ude00 \/ \"""#,
    r#","doc":7"#,
];
const PROPERTIES: [&str; 5] = [
    r#","z":1.50,"a":{"y":[null,true],"x":-0}"#,
    r#","big":12345678.9e0,"small":0.00001,"whole":1e2"#,
    r#","connect.name":"x","connect.name":"y""#,
    r#" /* comment */ ,"order":"Descending""#,
    r#","logicalType":"unknown""#,
];
const DEFAULTS: [&str; 7] = [
    r#","default":null"#,
    r#","default":1"#,
    r#","default":"2.50""#,
    r#","default":"NaN""#,
    r#","default":-1.0E-7"#,
    r#","default":{"b":[],"a":9223372036854775807}"#,
    r#","default":[1e7,0.001,123456789012345678901234567890]"#,
];
/// The logical types of `int`, `long`, `bytes` and `string`.
const LOGICAL: [&[&str]; 4] = [
    &[
        r#"{"logicalType":"date","type":"int"}"#,
        r#"{"type":"int","logicalType":"time-millis"}"#,
        r#"{"type":"int","logicalType":"timestamp-millis"}"#,
    ],
    &[
        r#"{"type":"long","logicalType":"timestamp-millis"}"#,
        r#"{"type":"long","logicalType":"timestamp-micros"}"#,
        r#"{"type":"long","logicalType":"local-timestamp-millis"}"#,
        r#"{"type":"long","logicalType":"time-micros"}"#,
    ],
    &[
        r#"{"type":"bytes","scale":2,"precision":9,"logicalType":"decimal"}"#,
        r#"{"type":"bytes","scale":2,"precision":12,"logicalType":"decimal"}"#,
        r#"{"type":"bytes","precision":9,"logicalType":"decimal"}"#,
        r#"{"type":"bytes","scale":10,"precision":9,"logicalType":"decimal"}"#,
        r#"{"type":"bytes","logicalType":"big-decimal"}"#,
    ],
    &[
        r#"{"type":"string","avro.java.string":"String","name":"ignored"}"#,
        r#"{"type":"string","logicalType":"uuid"}"#,
    ],
];

#[derive(Default)]
struct Generator {
    /// The full names that are defined.
    names: Vec<String>,
}

impl Generator {
    fn any(&mut self, mut dice: Dice, namespace: &str, depth: usize) -> String {
        if !dice.one_in(4) {
            return self.branch(dice, namespace, depth).1;
        }
        let (mut names, mut branches) = (Vec::new(), Vec::new());
        for _ in 0..dice.roll(5) {
            let known = self.names.len();
            let (name, text) = self.branch(dice.fork(), namespace, depth + 1);
            if names.contains(&name) && !dice.fork().one_in(50) {
                self.names.truncate(known);
            } else {
                names.push(name);
                branches.push(text);
            }
        }
        format!("[{}]", branches.join(", "))
    }

    /// Any type but a union, with its name.
    fn branch(&mut self, mut dice: Dice, namespace: &str, depth: usize) -> (String, String) {
        let primitive = dice.pick(&PRIMITIVES);
        let properties = dice.sometimes(5, &PROPERTIES);
        let kind = dice.roll(if depth > 3 { 7 } else { 12 });
        let (name, text) = match kind {
            0..3 => (primitive, format!("\"{primitive}\"")),
            3 => (
                primitive,
                format!(r#"{{"type":"{primitive}"{properties}}}"#),
            ),
            4 => {
                let index = dice.roll(4);
                (
                    ["int", "long", "bytes", "string"][index],
                    dice.pick(LOGICAL[index]).to_owned(),
                )
            }
            7 | 8 => {
                let (name, key) = [("array", "items"), ("map", "values")][kind - 7];
                let inner = self.any(dice.fork(), namespace, depth + 1);
                (
                    name,
                    format!(r#"{{"{key}":{inner},"type":"{name}"{properties}}}"#),
                )
            }
            5 => return self.named("enum", dice, namespace, depth),
            6 => return self.named("fixed", dice, namespace, depth),
            _ => return self.named("record", dice, namespace, depth),
        };
        (name.to_owned(), text)
    }

    /// A definition, or a reference if the name has one.
    fn named(&mut self, kind: &str, mut dice: Dice, outer: &str, depth: usize) -> (String, String) {
        let namespace = dice.pick(&[outer, outer, outer, "a", "a.b", ""]);
        let simple = dice.pick(&["A", "B", "C", "Ä_1", "map"]);
        // In a namespace, Java can't name every type that has none.
        let simple = if namespace.is_empty() {
            format!("{simple}0")
        } else {
            simple.to_owned()
        };
        let full = format!("{namespace}.{simple}")
            .trim_start_matches('.')
            .to_owned();
        let is_short = dice.one_in(2);
        let is_nameable = !namespace.is_empty() || outer.is_empty();
        if self.names.contains(&full) || dice.fork().one_in(200) {
            let name = if is_short && namespace == outer && simple != "map" {
                &simple
            } else {
                &full
            };
            return match dice.roll(4) {
                _ if !is_nameable => ("int".to_owned(), "\"int\"".to_owned()),
                0 => (full.clone(), format!(r#"{{"type":"{name}"}}"#)),
                _ => (full.clone(), format!("\"{name}\"")),
            };
        }
        self.names.push(full.clone());
        let name = match dice.roll(3) {
            0 if namespace == outer => format!(r#""name":"{simple}""#),
            1 if !namespace.is_empty() => format!(r#""name":"{full}","namespace":"ignored""#),
            _ => format!(r#""namespace":"{namespace}","name":"{simple}""#),
        };
        let aliases = [
            r#","aliases":["B","A","B"]"#,
            r#","aliases":["a.C","a.b.A",".A0","B0"]"#,
        ];
        let extra = [
            dice.sometimes(2, &aliases),
            dice.sometimes(5, &PROPERTIES),
            dice.sometimes(4, &DOCS),
        ];
        let content = match kind {
            "fixed" => format!(r#""size":{}"#, dice.pick(&[0, 4, 16])),
            "enum" => {
                let symbols = [r#""X""#, r#""X","Y""#, r#""Y","X","Z""#];
                let default = dice.sometimes(3, &[r#","default":"X""#]);
                format!(r#""symbols":[{}]{default}"#, dice.pick(&symbols))
            }
            _ => format!(
                r#""fields":[{}]"#,
                self.fields(dice.fork(), namespace, depth)
            ),
        };
        let kind = if kind == "record" && dice.one_in(20) {
            "error"
        } else {
            kind
        };
        (
            full,
            format!(r#"{{{name}{},{content},"type":"{kind}"}}"#, extra.concat()),
        )
    }

    fn fields(&mut self, mut dice: Dice, namespace: &str, depth: usize) -> String {
        let mut fields = Vec::new();
        for name in ["f", "g", "h", "i"] {
            let mut dice = dice.fork();
            if dice.one_in(3) {
                continue;
            }
            let renamed = dice.sometimes(4, &["2"]);
            let other = if renamed.is_empty() { "2" } else { "" };
            let aliases = match dice.roll(3) {
                0 => String::new(),
                _ => format!(r#","aliases":["{name}{other}","old"]"#),
            };
            let extra = [
                dice.sometimes(5, &PROPERTIES),
                dice.sometimes(2, &DEFAULTS),
                dice.sometimes(4, &DOCS),
            ];
            let kind = self.any(dice.fork(), namespace, depth + 1);
            fields.push(format!(
                r#"{{"type":{kind}{}{aliases},"name":"{name}{renamed}"}}"#,
                extra.concat()
            ));
        }
        fields.join(",\r\n")
    }
}

/// A schema, after its reference if it has one.
fn generate(mut dice: Dice) -> Vec<String> {
    let mut generator = Generator::default();
    let (has_reference, is_record) = (dice.one_in(4), !dice.one_in(4));
    let (first, second) = (dice.fork(), dice.fork());
    let mut texts = Vec::new();
    texts.extend(has_reference.then(|| generator.named("record", first, "", 2).1));
    texts.push(if is_record {
        generator.named("record", second, "", 0).1
    } else {
        generator.any(second, "", 0)
    });
    texts
}

fn references(texts: &[String]) -> Vec<(&str, &str)> {
    let references = texts[..texts.len() - 1].iter();
    references
        .map(|text| ("reference", text.as_str()))
        .collect()
}

fn parse(texts: &[String]) -> Option<Schema> {
    try_parse(Format::Avro, texts.last()?, &references(texts)).ok()
}

#[test]
fn canonical_and_normalized_texts_are_stable_and_mean_the_same() {
    for texts in seeds(500).map(|seed| generate(Dice::new(seed))) {
        let Some(schema) = parse(&texts) else {
            continue;
        };
        let again = |text: &str| parse_with(Format::Avro, text, &references(&texts));
        let stored = again(schema.canonical());
        assert_eq!(stored.canonical(), schema.canonical());
        let normalized = again(&stored.normalized().unwrap());
        assert_eq!(normalized.normalized(), stored.normalized());
        assert_eq!(normalized.incompatibilities(&schema), [], "{texts:?}");
    }
}

#[test]
#[ignore = "needs Java: tests/schema/run starts it"]
fn verdicts_and_canonical_texts_equal_those_of_java() {
    let variable = |name| std::env::var(name).expect("tests/schema/run sets it");
    let (mut cases, mut compatible, mut incompatible) = (Vec::new(), 0, 0);
    let mut with_other_meaning = 0;
    for seed in seeds(0).start.. {
        let pair = Dice::pair(seed, [0.01, 0.03, 0.1][seed as usize % 3]).map(generate);
        let [writer, reader] = [parse(&pair[0]), parse(&pair[1])];
        let verdict = reader.as_ref().zip(writer.as_ref());
        let changes = verdict.map(|(reader, writer)| reader.changes_of_meaning(writer).unwrap());
        let keeps_meanings = changes.map(|it| it.is_empty());
        let verdict = verdict.map(|(reader, writer)| reader.incompatibilities(writer).is_empty());
        let texts = [&writer, &reader].map(|schema| schema.as_ref().map(Schema::canonical));
        if pair[0] != pair[1] {
            compatible += usize::from(verdict == Some(true));
            incompatible += usize::from(verdict == Some(false));
            with_other_meaning += usize::from(keeps_meanings == Some(false));
            cases.push((json!(pair), json!([texts[0], texts[1], verdict])));
        }
        if compatible + incompatible == 10_000 {
            break;
        }
    }
    let file = variable("AVRO_PAIRS_FILE");
    let lines: Vec<String> = cases.iter().map(|case| case.0.to_string()).collect();
    fs::write(&file, lines.join("\n")).unwrap();
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
    java.args([&variable("AVRO_CLASS_PATH"), "AvroOracle"]);
    let output = java.stdin(File::open(&file).unwrap()).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let answers = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let answers: Vec<Value> = answers.map(Result::unwrap).collect();
    assert_eq!(answers.len(), cases.len());

    let mut differences: Vec<String> = (cases.iter().zip(&answers))
        .filter(|((_, ours), theirs)| ours != *theirs)
        .map(|((pair, ours), theirs)| format!("pair {pair}\nours {ours}\nJava {theirs}"))
        .collect();
    differences.sort_by_key(String::len);
    let invalid = cases.len() - compatible - incompatible;
    println!(
        "{compatible} compatible pairs, {incompatible} incompatible ({with_other_meaning} with another meaning), {invalid} with an invalid schema"
    );
    assert!(with_other_meaning > 0);
    let shortest = differences[..differences.len().min(5)].join("\n\n");
    assert!(
        differences.is_empty(),
        "{} differ:\n{shortest}",
        differences.len()
    );
}
