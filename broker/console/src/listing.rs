//! Lists are filtered, sorted and cut on the server, so that a page stays small in any cluster.

use serde::Serialize;

use crate::failure::Failure;
use crate::params::Params;

pub(crate) const PAGE_ROWS: u32 = 50;

/// One page of a list.
#[derive(Debug, Serialize)]
pub(crate) struct Listing<T> {
    pub rows: Vec<T>,
    /// The rows of all pages.
    pub total: u32,
    /// From 1 on.
    pub page: u32,
}

impl<T> Listing<T> {
    /// The rows of the parameter `page`, or of the last page if the list has become shorter.
    pub(crate) fn new(params: &Params, all: Vec<T>) -> Result<Self, Failure> {
        let total = all.len() as u32;
        let page: u32 = params.number("page")?.unwrap_or(1);
        let page = page.min(total.div_ceil(PAGE_ROWS)).max(1);
        let rows = all.into_iter().skip(((page - 1) * PAGE_ROWS) as usize);
        let rows = rows.take(PAGE_ROWS as usize).collect();
        Ok(Self { rows, total, page })
    }

    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Listing<U> {
        Listing {
            rows: self.rows.into_iter().map(convert).collect(),
            total: self.total,
            page: self.page,
        }
    }
}

/// The words of the parameter `q`. A row matches if it has all of them, in any case.
pub(crate) struct Words(Vec<String>);

impl Words {
    const MAX: usize = 8;

    pub(crate) fn new(params: &Params) -> Self {
        let words = params.text("q").split_whitespace().take(Self::MAX);
        Self(words.map(str::to_lowercase).collect())
    }

    pub(crate) fn are_in(&self, fields: &[&str]) -> bool {
        let is_in_any = |word: &String| fields.iter().any(|it| it.to_lowercase().contains(word));
        self.0.iter().all(is_in_any)
    }
}

/// A name for the parameter `sort`, and the figure of a row that it stands for.
pub(crate) type SortKey<T> = (&'static str, fn(&T) -> Option<f64>);

/// Sorts by the figure that `sort` names, the largest first and unknown ones last. Equal rows keep
/// their order. `reverse` turns the list around.
pub(crate) fn sort<T>(params: &Params, rows: &mut [T], keys: &[SortKey<T>]) -> Result<(), Failure> {
    let key = params.choice("sort", keys)?;
    let figure = |row: &T| key(row).unwrap_or(f64::NEG_INFINITY);
    rows.sort_by(|a, b| figure(b).total_cmp(&figure(a)));
    if params.flag("reverse") {
        rows.reverse();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::Url;

    #[test]
    fn a_page_beyond_the_end_is_the_last_one() {
        let page = |number: u32, length: u32| {
            let url = Url::new("/").with("page", number);
            let listing = Listing::new(url.params(), (0..length).collect()).unwrap();
            (
                listing.page,
                listing.rows.first().copied(),
                listing.rows.len(),
            )
        };
        assert_eq!(page(0, 120), (1, Some(0), 50));
        assert_eq!(page(u32::MAX, 120), (3, Some(100), 20));
        assert_eq!(page(2, 0), (1, None, 0));
    }

    #[test]
    fn unknown_figures_come_last() {
        let mut rows = [None, Some(0.0), Some(7.0)];
        sort(&Params::default(), &mut rows, &[("size", |row| *row)]).unwrap();
        assert_eq!(rows, [Some(7.0), Some(0.0), None]);
    }

    #[test]
    fn a_row_must_have_every_word() {
        let words = Words::new(Url::new("/").with("q", "EU  order").params());
        assert!(words.are_in(&["Orders", "eu-west"]) && !words.are_in(&["orders"]));
    }
}
