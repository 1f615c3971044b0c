//! Files with an offset for each partition, in the formats of Kafka's tools: the CSV of
//! `kafka-consumer-groups`, and the JSON of `kafka-delete-records`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::marker::PhantomData;

use serde::de::{self, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use super::OffsetReset;
use super::record_deletion::END_OFFSET;
use crate::offsets::TopicPartition;

type Offsets = BTreeMap<TopicPartition, i64>;

/// Spreadsheets separate fields with semicolons in some countries, and with tabs in copied text.
const DELIMITERS: [u8; 4] = *b",;\t|";
const ROW_SYNTAX: &str = "TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET";

/// Why a file can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OffsetFileError {
    #[error("line {line}: {why}")]
    Line { line: u64, why: String },
    #[error("{0}")]
    Content(String),
}

/// The new offsets of a plan as `kafka-consumer-groups --export` prints them. Topic names need no
/// quotes.
pub fn format_offsets_csv(resets: &[OffsetReset]) -> String {
    let mut text = String::new();
    for it in resets {
        // Writing to a string can't fail.
        let _ = writeln!(text, "{},{},{}", it.topic, it.partition, it.to);
    }
    text
}

/// A row that is not empty.
struct Row {
    line: u64,
    /// Without the empty ones at the end.
    fields: Vec<String>,
}

impl Row {
    fn error(&self, why: String) -> OffsetFileError {
        let line = self.line;
        OffsetFileError::Line { line, why }
    }

    fn field(&self, column: usize, name: &str) -> Result<&str, OffsetFileError> {
        let field = self.fields.get(column).filter(|it| !it.is_empty());
        let missing = || self.error(format!("the {name} is missing"));
        field.map(String::as_str).ok_or_else(missing)
    }

    /// Spreadsheets round large numbers and group their digits, so only plain digits are safe.
    fn number<T: std::str::FromStr>(
        &self,
        column: usize,
        name: &str,
    ) -> Result<T, OffsetFileError> {
        let field = self.field(column, name)?;
        let digits = field.strip_suffix(".0").unwrap_or(field);
        let number = digits.parse().ok().filter(|_| !digits.starts_with('-'));
        number.ok_or_else(|| {
            self.error(format!(
                "the {name} must be a whole number of 0 or more, in plain digits, not {field:?}"
            ))
        })
    }
}

/// The positions of the fields in a row.
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
}

impl Columns {
    /// Kafka's files have no header.
    fn of_first_row(row: &Row) -> Result<Self, OffsetFileError> {
        let count = row.fields.len();
        if !(3..=4).contains(&count) {
            return Err(row.error(format!("a row must be {ROW_SYNTAX}")));
        }
        Ok(Self {
            group: (count == 4).then_some(0),
            topic: count - 3,
            partition: count - 2,
            offset: count - 1,
            count,
        })
    }

    /// `None` if the row is not a header. In a row of data, the partition is a number.
    fn of_header(row: &Row) -> Result<Option<Self>, OffsetFileError> {
        let letters = |it: &String| it.to_lowercase().replace([' ', '-', '_'], "");
        let names: Vec<String> = row.fields.iter().map(letters).collect();
        if !names.iter().any(|it| it == "partition")
            || names.iter().any(|it| it.parse::<u64>().is_ok())
        {
            return Ok(None);
        }
        let find = |wanted: &[&str]| {
            let mut found = (0..names.len()).filter(|it| wanted.contains(&names[*it].as_str()));
            match (found.next(), found.next()) {
                (column, None) => Ok(column),
                _ => Err(row.error(format!("the header has two columns for the {}", wanted[0]))),
            }
        };
        let require = |wanted: &[&str]| {
            find(wanted)?
                .ok_or_else(|| row.error(format!("the header has no column {}", wanted[0])))
        };
        Ok(Some(Self {
            group: find(&["group", "groupid", "consumergroup"])?,
            topic: require(&["topic"])?,
            partition: require(&["partition"])?,
            offset: require(&["offset", "newoffset", "currentoffset"])?,
            count: names.len(),
        }))
    }
}

/// Reads the offsets for a group. If the rows name their groups, those of other groups are left out.
/// A header may give the columns another order.
pub fn parse_offsets_csv(text: &str, group: &str) -> Result<Offsets, OffsetFileError> {
    // The reader counts only line feeds as lines.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let rows = read_rows(&text)?;
    let Some(first) = rows.first() else {
        let why = format!("it has no offsets; each row must be {ROW_SYNTAX}");
        return Err(OffsetFileError::Content(why));
    };
    // Lines of a single field above a header are a title.
    let top = rows.iter().position(|it| it.fields.len() > 1).unwrap_or(0);
    let (columns, rows) = match Columns::of_header(&rows[top])? {
        Some(columns) => (columns, &rows[top + 1..]),
        None => (Columns::of_first_row(first)?, &rows[..]),
    };
    let mut offsets = Offsets::new();
    for row in rows {
        let (found, expected) = (row.fields.len(), columns.count);
        if found > expected || found < 3 {
            return Err(row.error(format!(
                "it must have {expected} fields like the first row, not {found}"
            )));
        }
        let topic = row.field(columns.topic, "topic")?;
        let partition: i32 = row.number(columns.partition, "partition")?;
        let offset = row.number(columns.offset, "offset")?;
        let named_group = columns.group.map(|it| row.field(it, "group")).transpose()?;
        if named_group.is_none_or(|it| it == group)
            && offsets
                .insert((topic.to_owned(), partition), offset)
                .is_some()
        {
            return Err(row.error(format!("{topic}-{partition} has an offset already")));
        }
    }
    if offsets.is_empty() {
        let why = format!("it has no offsets for group {group}");
        return Err(OffsetFileError::Content(why));
    }
    Ok(offsets)
}

/// Splits the text at the delimiter with which the most rows have enough fields.
fn read_rows(text: &str) -> Result<Vec<Row>, OffsetFileError> {
    let complete = |rows: &[Row]| rows.iter().filter(|it| it.fields.len() >= 3).count();
    let mut best = split_rows(text, DELIMITERS[0])?;
    for delimiter in &DELIMITERS[1..] {
        let rows = split_rows(text, *delimiter)?;
        if complete(&rows) > complete(&best) {
            best = rows;
        }
    }
    Ok(best)
}

fn split_rows(text: &str, delimiter: u8) -> Result<Vec<Row>, OffsetFileError> {
    let mut builder = csv::ReaderBuilder::new();
    builder
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter);
    let mut rows = Vec::new();
    for record in builder.from_reader(text.as_bytes()).into_records() {
        let record = record.map_err(|why| OffsetFileError::Content(why.to_string()))?;
        let mut fields: Vec<String> = record.iter().map(|it| it.trim().to_owned()).collect();
        while fields.pop_if(|it| it.is_empty()).is_some() {}
        // Excel reads the delimiter from a line `sep=;`. The name of a group may begin with `#`.
        let is_comment = |it: &String| it.starts_with("sep=") || it.starts_with('#');
        let ends_with_number = fields.len() >= 4 && fields[fields.len() - 1].parse::<u64>().is_ok();
        if fields
            .first()
            .is_some_and(|it| !is_comment(it) || ends_with_number)
        {
            // The position of a record is before the empty lines that precede it.
            let (line, byte) = record
                .position()
                .map_or((1, 0), |it| (it.line(), it.byte()));
            let rest = text.bytes().skip(byte as usize);
            let line = line + rest.take_while(|it| *it == b'\n').count() as u64;
            rows.push(Row { line, fields });
        }
    }
    Ok(rows)
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a list \"partitions\"")]
struct DeletionFile {
    version: Option<WholeNumber<i64>>,
    partitions: Vec<DeletionEntry>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with \"topic\", \"partition\" and \"offset\"")]
struct DeletionEntry {
    topic: String,
    partition: WholeNumber<i32>,
    offset: WholeNumber<i64>,
}

/// An integer whose errors do not name a type of Rust.
struct WholeNumber<T>(T);

impl<'de, T: TryFrom<i64>> Deserialize<'de> for WholeNumber<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let visitor = WholeNumberVisitor(PhantomData);
        deserializer.deserialize_i64(visitor).map(Self)
    }
}

struct WholeNumberVisitor<T>(PhantomData<T>);

impl<T: TryFrom<i64>> Visitor<'_> for WholeNumberVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number without quotes or a point")
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<T, E> {
        T::try_from(number)
            .map_err(|_| E::invalid_value(Unexpected::Signed(number), &"a smaller number"))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<T, E> {
        let too_large = |_| E::invalid_value(Unexpected::Unsigned(number), &"a smaller number");
        self.visit_i64(i64::try_from(number).map_err(too_large)?)
    }
}

/// Reads the offsets before which records are to be deleted. −1 stands for the end.
pub fn parse_deletion_json(text: &str) -> Result<Offsets, OffsetFileError> {
    const EXAMPLE: &str = r#"{"partitions":[{"topic":"t","partition":0,"offset":100}]}"#;
    let refuse = |why: String| Err(OffsetFileError::Content(why));
    let file: DeletionFile = match serde_json::from_str(text) {
        Ok(file) => file,
        Err(why) => return refuse(format!("{why}; it must be JSON such as {EXAMPLE}")),
    };
    if let Some(version) = file.version.map(|it| it.0).filter(|it| *it != 1) {
        return refuse(format!("its version is {version}, but only 1 is known"));
    }
    if file.partitions.is_empty() {
        return refuse("its list of partitions is empty".to_owned());
    }
    let mut offsets = Offsets::new();
    for it in file.partitions {
        let (partition, offset) = (it.partition.0, it.offset.0);
        let name = format!("{}-{partition}", it.topic);
        if offset < END_OFFSET {
            return refuse(format!(
                "the offset of {name} must be 0 or more, or -1 for its end"
            ));
        }
        if offsets.insert((it.topic, partition), offset).is_some() {
            return refuse(format!("{name} is named twice"));
        }
    }
    Ok(offsets)
}
