//! Tests of the checks before a reversal.

use super::is_promoting_others;
use crate::proto::{Mirror, MirrorTopic, Promotion, PromotionState, TopicSelection, TopicState};

#[test]
fn mirror_rule_24_a_reversal_continues_only_its_own_promotion() {
    let topic = |name: &str, state: TopicState| MirrorTopic {
        name: name.to_owned(),
        state: state.into(),
        ..Default::default()
    };
    let mirror = Mirror {
        topics: vec![
            topic("a", TopicState::Stopping),
            topic("b", TopicState::Mirroring),
        ],
        promotion: Some(Promotion {
            state: PromotionState::Verifying.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let is_refused = |names: &[&str]| {
        let selection = TopicSelection {
            all: names.is_empty(),
            names: names.iter().map(|it| (*it).to_owned()).collect(),
        };
        is_promoting_others(&mirror, &selection)
    };
    assert!(!is_refused(&["a"]));
    assert!(is_refused(&["b"]));
    assert!(is_refused(&["a", "b"]));
    assert!(is_refused(&[]));
}
