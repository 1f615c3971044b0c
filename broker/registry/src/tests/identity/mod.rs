//! A schema is found in each form in which a client prints it, and is served with its sender's meaning.

mod avro;
mod protobuf;
mod protobuf_clients;

use chronik_base::testing::short_or_long;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde_json::Value;

use super::Leader;

/// One for each case of a property, which has `long` cases in the long tests.
fn generators(short: u64, long: u64) -> impl Iterator<Item = SmallRng> {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(0, |text| text.parse::<u64>().unwrap());
    let first = seed << 32;
    (first..first + short_or_long(short, long)).map(SmallRng::seed_from_u64)
}

impl Leader {
    /// Returns the id, or the error's code.
    async fn post(&self, target: &str, body: &Value) -> i64 {
        let answer = self.send(&format!("POST {target}"), body.clone()).await;
        let number = answer.get("id").unwrap_or(&answer["error_code"]);
        number.as_i64().unwrap()
    }

    async fn served(&self, id: i64, query: &str) -> String {
        let answer = self.ask(&format!("GET /schemas/ids/{id}{query}")).await;
        let text = answer["schema"].as_str();
        text.unwrap_or_else(|| panic!("{answer}")).to_owned()
    }
}
