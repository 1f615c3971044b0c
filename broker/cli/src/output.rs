//! Command output: aligned tables and text for people, JSON for programs.
//!
//! Names come from clients, so nothing is printed with control characters. Cells and results stay
//! within their line. Other text must `escape` the names in it for that.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};

use chronik_base::io::printable::{EscapingWriter, escape, escape_json, escape_lines};
use chronik_client::units::Time;
use clap::ValueEnum;
use serde::Serialize;

use super::{Failure, exit};

/// The values of `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum OutputFormat {
    /// Text and aligned columns
    Table,
    /// One JSON document
    Json,
}

/// The result of a command that changes something: a line for people, an object for programs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct ActionResult {
    /// `created`, `changed`, `deleted`, `unchanged`, …
    outcome: &'static str,
    /// The kind of the changed object, such as `topic`.
    kind: &'static str,
    /// The name of the changed object.
    name: String,
    /// Details for people.
    #[serde(skip)]
    detail: String,
}

impl ActionResult {
    pub(super) fn new(outcome: &'static str, kind: &'static str, name: impl Into<String>) -> Self {
        Self {
            outcome,
            kind,
            name: name.into(),
            detail: String::new(),
        }
    }

    pub(super) fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = detail.into();
        self
    }

    fn line(&self) -> String {
        let Self {
            outcome,
            kind,
            name,
            detail,
        } = self;
        let colon = if detail.is_empty() { "" } else { ": " };
        let (name, detail) = (escape(name), escape(detail));
        format!("{outcome} {kind} {name}{colon}{detail}\n")
    }
}

/// A number with its noun: `1 record`, `2 records`.
pub(super) fn count_of(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Standard output, buffered, in the format of `--output`.
pub(super) struct Output {
    format: OutputFormat,
    out: BufWriter<Stdout>,
    /// What to say if a table has no rows.
    if_empty: Option<&'static str>,
}

impl Output {
    pub(super) fn stdout(format: OutputFormat) -> Self {
        Self {
            format,
            out: BufWriter::new(io::stdout()),
            if_empty: None,
        }
    }

    /// Whether a person reads the output. Scripts rely on the text of earlier releases, so a table
    /// changes its shape only for a terminal, or with a flag.
    pub(super) fn is_terminal(&self) -> bool {
        self.out.get_ref().is_terminal()
    }

    /// Says this on standard error if a table has no rows. A terminal then gets no headings. A pipe
    /// does, because scripts skip them.
    pub(super) fn if_empty(mut self, note: &'static str) -> Self {
        self.if_empty = Some(note);
        self
    }

    /// Prints rows as a table, or as a JSON array of objects.
    pub(super) fn print_table<T: Serialize>(
        self,
        headings: &[&str],
        rows: &[T],
        cells: impl Fn(&T) -> Vec<String>,
    ) -> Result<(), Failure> {
        if let (Some(note), [], OutputFormat::Table) = (self.if_empty, rows, self.format) {
            exit::note(note);
            if self.is_terminal() {
                return Ok(());
            }
        }
        self.print(&rows, |rows| table(headings, rows.iter().map(cells)))
    }

    /// Prints what a command changed.
    pub(super) fn print_results(self, results: &[ActionResult]) -> Result<(), Failure> {
        self.print(&results, |results| {
            results.iter().map(ActionResult::line).collect::<String>()
        })
    }

    /// Prints a document as JSON, or as the text that `to_text` makes of it.
    pub(super) fn print<T: Serialize, D: Display>(
        mut self,
        document: &T,
        to_text: impl FnOnce(&T) -> D,
    ) -> Result<(), Failure> {
        match self.format {
            OutputFormat::Json => {
                let out = EscapingWriter::new(&mut self.out, escape_json);
                serde_json::to_writer_pretty(out, document)?;
                self.out.write_all(b"\n")?;
            }
            OutputFormat::Table => {
                let mut out = EscapingWriter::new(&mut self.out, escape_lines);
                write!(out, "{}", to_text(document))?;
            }
        }
        Ok(self.out.flush()?)
    }
}

/// Aligns rows in columns that are as wide as their widest cell.
pub(super) fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut lines: Vec<Vec<String>> = vec![headings.iter().map(ToString::to_string).collect()];
    lines.extend(rows.map(|row| row.iter().map(|cell| escape(cell).into_owned()).collect()));
    let widths: Vec<usize> = (0..headings.len())
        .map(|column| {
            lines
                .iter()
                .map(|line| line[column].chars().count())
                .max()
                .unwrap_or(0)
        })
        .collect();
    let mut out = String::new();
    for line in lines {
        let cells = line
            .iter()
            .zip(&widths)
            .map(|(cell, &width)| format!("{cell:width$}"));
        out.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        out.push('\n');
    }
    out
}

/// A table cell for a value that may be missing.
pub(super) fn cell_or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A time in UTC, to the second.
pub(super) fn format_time(ms: i64) -> String {
    Time::from_ms(ms - ms % 1000).map_or_else(|| format!("{ms} ms"), |time| time.to_string())
}

/// Node ids or partition numbers, separated by commas: `0,1,2`.
pub(super) fn join_ids(ids: &[i32]) -> String {
    ids.iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_one_line_or_one_object() {
        let result = ActionResult::new("deleted", "topic", "t");
        assert_eq!(result.line(), "deleted topic t\n");
        assert_eq!(
            ActionResult::new("created", "topic", "t")
                .with_detail(count_of(1, "partition"))
                .line(),
            "created topic t: 1 partition\n"
        );
        assert_eq!(
            serde_json::to_string(&result).unwrap(),
            r#"{"outcome":"deleted","kind":"topic","name":"t"}"#
        );
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_without_trailing_blanks() {
        let rows = vec![
            vec!["a".to_owned(), "1".to_owned()],
            vec!["länger".to_owned(), String::new()],
        ];
        assert_eq!(
            table(&["NAME", "N"], rows.into_iter()),
            "NAME    N\na       1\nlänger\n"
        );
    }

    #[test]
    fn control_characters_are_escaped_and_columns_stay_aligned() {
        let rows = vec![vec!["a\n\u{1b}".to_owned(), "1".to_owned()]];
        assert_eq!(
            table(&["NAME", "N"], rows.into_iter()),
            "NAME       N\na\\n\\u{1b}  1\n"
        );
        let result = ActionResult::new("deleted", "group", "a\nb").with_detail("c\rd");
        assert_eq!(result.line(), "deleted group a\\nb: c\\rd\n");
    }
}
