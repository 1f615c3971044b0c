//! Finds the name that was meant by a mistyped one.

/// The candidate that differs from `name` by the fewest typos, if they are few for its length.
pub fn most_similar<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let comparable = |name: &str| name.to_lowercase().replace(['_', '-'], ".");
    let typed = comparable(name);
    let max_typos = (typed.len() / 3).min(3);
    let distances = candidates
        .into_iter()
        .filter(|it| *it != name && it.len().abs_diff(name.len()) <= max_typos)
        .map(|it| (strsim::osa_distance(&comparable(it), &typed), it));
    let nearest = distances.filter(|(typos, _)| *typos <= max_typos).min();
    nearest.map(|(_, candidate)| candidate)
}

/// The end of an error message: `; did you mean NAME?`, or nothing if no candidate is similar.
pub fn did_you_mean<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    most_similar(name, candidates).map_or_else(String::new, |it| format!("; did you mean {it}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_few_typos_is_suggested() {
        let known = ["orders", "cleanup.policy", "t"];
        for (typed, meant) in [
            ("ordrs", Some("orders")),
            ("odrers", Some("orders")),
            ("CLEANUP_POLICY", Some("cleanup.policy")),
            ("offers2", None),
            ("u", None),
            ("orders", None),
        ] {
            assert_eq!(most_similar(typed, known), meant, "{typed}");
        }
    }
}
