//! Tables with sortable columns, their filter and their pages.

use maud::{Html, html};

use super::{Icon, empty, form};
use crate::format::{self, UNKNOWN, Unit};
use crate::listing::{Listing, PAGE_ROWS};
use crate::params::Url;
use crate::view::Context;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Column<'a> {
    label: &'a str,
    class: &'static str,
    is_optional: bool,
    sort: Option<&'static str>,
}

impl<'a> Column<'a> {
    pub(crate) const fn text(label: &'a str) -> Self {
        Self {
            label,
            class: "",
            is_optional: false,
            sort: None,
        }
    }

    pub(crate) const fn number(label: &'a str) -> Self {
        Self {
            class: "number",
            ..Self::text(label)
        }
    }

    pub(crate) const fn centred(label: &'a str) -> Self {
        Self {
            class: "centre",
            ..Self::text(label)
        }
    }

    /// Its label is only for screen readers.
    pub(crate) const fn actions() -> Self {
        Self::text("")
    }

    /// Narrow windows leave it out. Its cells have the class `optional` too.
    pub(crate) const fn optional(mut self) -> Self {
        self.is_optional = true;
        self
    }

    pub(crate) const fn sorted_by(mut self, key: &'static str) -> Self {
        self.sort = Some(key);
        self
    }

    fn render(self, cx: &Context<'_>) -> Html {
        let is_sorted = self.sort.is_some() && self.sort == cx.params().get("sort");
        let is_reversed = cx.params().flag("reverse");
        let is_descending = (self.sort == Some("name")) == is_reversed;
        let order = is_sorted.then_some(if is_descending {
            "descending"
        } else {
            "ascending"
        });
        html! {
            th.(self.class).optional[self.is_optional] scope="col" aria-sort=[order] {
                @if let Some(key) = self.sort {
                    @let url = list_url(cx).without("page").without("reverse").with("sort", key);
                    a href=(if is_sorted && !is_reversed { url.with("reverse", true) } else { url }) { (self.label) }
                } @else if self.label.is_empty() {
                    span.unseen { "Actions" }
                } @else {
                    (self.label)
                }
            }
        }
    }
}

/// The URL of the page, for links that change one of its parameters.
pub(crate) fn list_url(cx: &Context<'_>) -> Url {
    cx.url.clone().without("done")
}

/// A table that scrolls sideways in a narrow window. A row's `data-key` identifies it in a refresh.
pub(crate) fn table(cx: &Context<'_>, label: &str, columns: &[Column<'_>], rows: Html) -> Html {
    html! {
        div.scroll role="group" aria-label=(label) tabindex="0" {
            table {
                thead { tr { @for column in columns { (column.render(cx)) } } }
                tbody { (rows) }
            }
        }
    }
}

/// The content of a cell with a rate. Zero is muted, so that traffic stands out.
pub(crate) fn rate(unit: Unit, value: impl Into<Option<f64>>) -> Html {
    let value = value.into();
    html! { span.muted[value.is_none_or(|it| it == 0.0)] { (unit.show(value)) } }
}

/// The content of a cell with a count.
pub(crate) fn amount(value: Option<u64>) -> Html {
    let exact = format::exact(value.map(|it| i64::try_from(it).unwrap_or(i64::MAX)));
    html! { span.muted[value.is_none_or(|it| it == 0)] { (exact) } }
}

pub(crate) fn unknown() -> Html {
    html! { span.muted { (UNKNOWN) } }
}

pub(crate) fn search_field(cx: &Context<'_>, label: &str, is_wide: bool) -> Html {
    html! {
        div.filter.wide[is_wide] {
            (Icon::Search)
            input type="search" name="q" value=(cx.params().text("q")) placeholder=(label) aria-label=(label)
                autocomplete="off" spellcheck="false";
            kbd.needs-script aria-hidden="true" { "/" }
        }
    }
}

/// Filters a list while one types. `controls` are further fields of the form.
pub(crate) fn filter(cx: &Context<'_>, label: &str, controls: Html) -> Html {
    html! {
        form.toolbar action=(cx.url.path()) data-filter role="search" {
            (form::hidden(cx, &["topic", "sort", "reverse"]))
            (search_field(cx, label, false))
            (controls)
            button.button.without-script { "Filter" }
        }
    }
}

/// The table of a list with the links to its other pages, or why it is empty.
pub(crate) fn list<T>(
    cx: &Context<'_>,
    noun: &str,
    listing: &Listing<T>,
    columns: &[Column<'_>],
    row: impl Fn(&T) -> Html,
    if_empty: Html,
) -> Html {
    match cx.params().get("q") {
        _ if listing.total > 0 => html! {
            (table(cx, &format!("{noun}s"), columns, html! { @for it in &listing.rows { (row(it)) } }))
            (pages(cx, noun, listing.page, listing.total))
        },
        Some(words) => empty(
            Icon::Search,
            "Nothing matches",
            &format!("No {noun} has “{words}”."),
            html! {},
        ),
        None => if_empty,
    }
}

pub(crate) fn pages(cx: &Context<'_>, noun: &str, page: u32, total: u32) -> Html {
    let (first, last) = ((page - 1) * PAGE_ROWS + 1, total.min(page * PAGE_ROWS));
    html! {
        @if total > PAGE_ROWS {
            footer {
                span { (first) "–" (last) " of " (format::count(total, noun)) }
                div.actions {
                    @if page > 1 { a.button href=(list_url(cx).with("page", page - 1)) rel="prev" { "Previous" } }
                    @if last < total { a.button href=(list_url(cx).with("page", page + 1)) rel="next" { "Next" } }
                }
            }
        }
    }
}
