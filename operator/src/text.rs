//! Words for people.

use std::fmt::Display;

/// A number and a noun, such as `1 node` or `3 nodes`.
pub fn count<N: Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    let plural = if number == N::from(1) { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

/// Nodes by their ids, such as `node 1` or `nodes 1, 2`.
pub fn nodes(ids: &[i32]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("node{plural} {}", ids.join(", "))
}

/// The most names in a message.
const MAX_NAMES: usize = 3;

/// The first of `total` names, such as `a, b, c and 2 more`.
pub fn first_names(names: impl IntoIterator<Item = impl Display>, total: usize) -> String {
    let names = names.into_iter().take(MAX_NAMES);
    let names: Vec<String> = names.map(|it| it.to_string()).collect();
    match total.saturating_sub(names.len()) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_has_no_plural() {
        let counted = [0_u32, 1, 2].map(|number| count(number, "node"));
        assert_eq!(counted, ["0 nodes", "1 node", "2 nodes"]);
    }

    #[test]
    fn a_long_list_is_cut() {
        assert_eq!(first_names(["a", "b"], 2), "a, b");
        assert_eq!(first_names(1..100, 1000), "1, 2, 3 and 997 more");
    }
}
