//! Consumer groups with the protocol of KIP-848, and their migration from and to the classic one.

mod churn;
mod ledger;
mod librdkafka;
mod member;

const GROUP: &str = "g";
const TOPIC: &str = "t";
