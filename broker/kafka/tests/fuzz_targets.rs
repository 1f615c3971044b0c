//! Runs the fuzz targets as ordinary tests, with the seeds, the corpus, and some random mutations
//! of each. `make fuzz` searches longer, and uses code coverage to find new inputs.

use std::path::Path;

use chronik_base::testing::short_or_long;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

#[allow(unreachable_pub, reason = "the file is also a crate of its own")]
#[path = "../../fuzz/src/lib.rs"]
mod targets;

/// Runs a target with its seeds, its corpus, and mutations of both.
fn run_target(target: &str, function: fn(&[u8])) {
    let seeds = targets::seeds::seeds()
        .into_iter()
        .filter(|seed| seed.target == target);
    let mut inputs: Vec<(String, Vec<u8>)> = seeds.map(|seed| (seed.name, seed.bytes)).collect();
    assert!(!inputs.is_empty(), "{target} has seeds");
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../fuzz/corpus")
        .join(target);
    if corpus.exists() {
        for entry in std::fs::read_dir(corpus).unwrap() {
            let path = entry.unwrap().path();
            inputs.push((path.display().to_string(), std::fs::read(path).unwrap()));
        }
    }
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or_else(
        |_| rand::random(),
        |text| text.parse().expect("PROPTEST_RNG_SEED is a number"),
    );
    println!("{target}: seed {seed}");
    let mut random = StdRng::seed_from_u64(seed);
    for (name, input) in inputs {
        // Shown if the test fails: the last name is the input that failed, or was mutated.
        println!("{target}: {name}");
        function(&input);
        for _ in 0..short_or_long(25, 200) {
            function(&mutate(&input, &mut random));
        }
    }
}

/// Changes, removes or inserts a few bytes. New bytes are often 0xff, 0x7f or small, because such
/// values make invalid lengths.
fn mutate(input: &[u8], random: &mut StdRng) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for _ in 0..random.random_range(1..6) {
        let at = random.random_range(0..=bytes.len());
        let value = match random.random_range(0..4) {
            0 => 0xff,
            1 => 0x7f,
            2 => random.random_range(0..4),
            _ => random.random(),
        };
        match random.random_range(0..4) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, value),
            2 if at < bytes.len() => drop(bytes.remove(at)),
            _ if at < bytes.len() => bytes[at] = value,
            _ => bytes.push(value),
        }
    }
    bytes
}

#[test]
fn request() {
    run_target("request", targets::request);
}

#[test]
fn certificate() {
    run_target("certificate", targets::certificate::certificate);
}

#[test]
fn batch() {
    run_target("batch", targets::batch);
}

#[test]
fn mirrored() {
    run_target("mirrored", targets::mirrored);
}

#[test]
fn log_files() {
    run_target("log_files", targets::log_files);
}

#[test]
fn log_object() {
    run_target("log_object", targets::log_object::log_object);
}

#[test]
fn backup() {
    run_target("backup", targets::backup::backup);
}

#[test]
fn journal() {
    run_target("journal", targets::journal);
}

#[test]
fn raft_storage() {
    run_target("raft_storage", targets::raft_storage);
}

#[test]
fn link_frames() {
    run_target("link_frames", targets::link_frames);
}

#[test]
fn sasl() {
    run_target("sasl", targets::sasl::sasl);
}

#[test]
fn jwt() {
    run_target("jwt", targets::sasl::jwt);
}

#[test]
fn jwks() {
    run_target("jwks", targets::sasl::jwks);
}

#[test]
fn schema() {
    run_target("schema", targets::schema::schema);
}

#[test]
fn schema_record() {
    run_target("schema_record", targets::schema::schema_record);
}
