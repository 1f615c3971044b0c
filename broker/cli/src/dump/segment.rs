//! Prints the record batches of a segment. Each batch is printed before the next is read, because a
//! segment may be larger than the free memory.

use std::cell::RefCell;
use std::fmt::{self, Display};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use chronik_base::record::EndTransactionMarker;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_client::json_record::JsonRecord;
use chronik_client::records::{self, ConsumerRecord};
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::Failure;
use crate::args::GlobalArgs;

/// Reads the batches of a segment, up to the first damage.
struct SegmentReader<R> {
    file: R,
    with_records: bool,
    /// The size of the whole batches so far.
    valid_bytes: usize,
    /// Why the bytes after them can't be read.
    damage: Option<String>,
}

#[derive(Serialize)]
struct JsonBatch {
    position: usize,
    bytes: usize,
    base_offset: i64,
    last_offset: i64,
    leader_epoch: i32,
    records: i32,
    compression: String,
    transactional: bool,
    control: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<JsonMarker>,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    max_timestamp: i64,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "json_records")]
    content: Vec<ConsumerRecord>,
}

fn json_records<S: Serializer>(
    records: &[ConsumerRecord],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(records.iter().map(JsonRecord::from))
}

/// Null, text in quotes, or other bytes as `b"\x80"`.
fn quoted(bytes: Option<&Bytes>) -> String {
    bytes.map_or("null".to_owned(), |bytes| {
        match std::str::from_utf8(bytes) {
            Ok(text) => format!("{text:?}"),
            Err(_) => format!("b\"{}\"", bytes.escape_ascii()),
        }
    })
}

#[derive(Serialize)]
struct JsonMarker {
    /// `commit` or `abort`.
    result: String,
    coordinator_epoch: i32,
}

pub(super) fn dump(
    path: &Path,
    file: File,
    with_records: bool,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let segment = SegmentDump::new(BufReader::new(file), with_records);
    global.stdout().print(&segment, |_| &segment)?;
    match segment.into_damage() {
        None => Ok(()),
        Some(damage) => Err(Failure::Failed(format!("{}: {damage}", path.display()))),
    }
}

impl<R: Read> SegmentReader<R> {
    fn read_batch(&mut self) -> io::Result<Option<JsonBatch>> {
        let mut data = Vec::new();
        self.read_up_to(HEADER_BYTES, &mut data)?;
        // `next_batch` reports an invalid header.
        if let Ok(header) = BatchHeader::read(&data) {
            self.read_up_to(header.size() - HEADER_BYTES, &mut data)?;
        }
        let batch = records::next_batch(&mut Bytes::from(data)).map_err(io::Error::other)?;
        let Some((header, packed)) = batch else {
            return Ok(None);
        };
        let content = if self.with_records {
            records::decode(&header, &packed).map_err(io::Error::other)?
        } else {
            Vec::new()
        };
        Ok(Some(json_batch(
            self.valid_bytes,
            &header,
            &packed,
            content,
        )))
    }

    /// Appends the next bytes of the file to `data`. There are fewer at its end.
    fn read_up_to(&mut self, bytes: usize, data: &mut Vec<u8>) -> io::Result<()> {
        self.file.by_ref().take(bytes as u64).read_to_end(data)?;
        Ok(())
    }
}

impl<R: Read> Iterator for SegmentReader<R> {
    type Item = JsonBatch;

    fn next(&mut self) -> Option<JsonBatch> {
        if self.damage.is_some() {
            return None;
        }
        match self.read_batch() {
            Ok(batch) => {
                self.valid_bytes += batch.as_ref().map_or(0, |batch| batch.bytes);
                batch
            }
            Err(why) => {
                self.damage = Some(why.to_string());
                None
            }
        }
    }
}

/// A segment that is read while it is printed, so it can be printed only once.
pub(super) struct SegmentDump<R> {
    reader: RefCell<SegmentReader<R>>,
}

impl<R: Read> SegmentDump<R> {
    /// Why the printing has stopped early, if it has.
    pub(super) fn into_damage(self) -> Option<String> {
        let segment = self.reader.into_inner();
        let damage = segment.damage?;
        Some(format!("after {} bytes: {damage}", segment.valid_bytes))
    }

    pub(super) fn new(file: R, with_records: bool) -> Self {
        Self {
            reader: RefCell::new(SegmentReader {
                file,
                with_records,
                valid_bytes: 0,
                damage: None,
            }),
        }
    }
}

impl<R: Read> Serialize for SegmentDump<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("SegmentDump", 3)?;
        object.serialize_field("batches", &JsonBatches(&self.reader))?;
        let segment = self.reader.borrow();
        object.serialize_field("valid_bytes", &segment.valid_bytes)?;
        object.serialize_field("damage", &segment.damage)?;
        object.end()
    }
}

/// The array of batches in JSON.
struct JsonBatches<'a, R>(&'a RefCell<SegmentReader<R>>);

impl<R: Read> Serialize for JsonBatches<'_, R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&mut *self.0.borrow_mut())
    }
}

impl<R: Read> Display for SegmentDump<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reader.borrow_mut().try_for_each(|batch| batch.fmt(f))
    }
}

fn json_batch(
    position: usize,
    header: &BatchHeader,
    payload: &[u8],
    records: Vec<ConsumerRecord>,
) -> JsonBatch {
    JsonBatch {
        position,
        bytes: header.size(),
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.leader_epoch,
        records: header.count,
        compression: format!("{:?}", header.compression()).to_lowercase(),
        transactional: header.is_transactional(),
        control: header.is_control(),
        marker: EndTransactionMarker::from_batch(header, payload).map(|marker| JsonMarker {
            result: format!("{:?}", marker.result).to_lowercase(),
            coordinator_epoch: marker.coordinator_epoch,
        }),
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        max_timestamp: header.max_timestamp,
        content: records,
    }
}

impl Display for JsonBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:>10}  offsets {}..{}  {} records  {} bytes  epoch {}  {}  producer {}/{}/{}  max time {}{}{}",
            self.position,
            self.base_offset,
            self.last_offset,
            self.records,
            self.bytes,
            self.leader_epoch,
            self.compression,
            self.producer_id,
            self.producer_epoch,
            self.base_sequence,
            self.max_timestamp,
            if self.transactional {
                "  transactional"
            } else {
                ""
            },
            if self.control { "  control" } else { "" },
        )?;
        if let Some(JsonMarker {
            result,
            coordinator_epoch,
        }) = &self.marker
        {
            writeln!(
                f,
                "            {result}, coordinator epoch {coordinator_epoch}"
            )?;
        }
        for record in &self.content {
            write!(
                f,
                "            {} at {}: {} = {}",
                record.offset,
                record.timestamp_ms,
                quoted(record.key.as_ref()),
                quoted(record.value.as_ref())
            )?;
            for (name, value) in &record.headers {
                write!(
                    f,
                    "  header {} = {}",
                    quoted(Some(name)),
                    quoted(value.as_ref())
                )?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::record::Compression;
    use chronik_client::records::ProducerRecord;
    use serde_json::{Value, json};

    use super::*;

    /// A batch of two records.
    fn batch() -> Bytes {
        let record = ProducerRecord {
            value: Some("v".into()),
            ..ProducerRecord::default()
        };
        records::encode(&[record.clone(), record], Compression::Lz4, None)
    }

    fn dump_json(file: impl Read) -> Value {
        serde_json::to_value(SegmentDump::new(file, true)).expect("valid JSON")
    }

    #[test]
    fn whole_batches_are_shown_and_a_torn_tail_is_reported() {
        let batch = batch();
        let torn = [&batch[..], &batch[..batch.len() - 1]].concat();
        let dump = dump_json(&torn[..]);
        assert_eq!(dump["valid_bytes"], batch.len());
        assert_eq!(dump["batches"].as_array().map(Vec::len), Some(1));
        assert_eq!(dump["batches"][0]["content"][1]["value"], "v");
        assert_eq!(dump["batches"][0]["compression"], "lz4");
        let damage = format!(
            "the batch has {} bytes, but only {} are there",
            batch.len(),
            batch.len() - 1
        );
        assert_eq!(dump["damage"], damage);
        assert_eq!(dump_json(&batch[..])["damage"], Value::Null);
        let empty = json!({ "batches": [], "valid_bytes": 0, "damage": null });
        assert_eq!(dump_json(io::empty()), empty);
    }

    #[test]
    fn binary_data_and_headers_are_shown_without_loss() {
        let record = ProducerRecord {
            key: Some("k".into()),
            value: Some(Bytes::from_static(b"\x01\x80")),
            headers: vec![("h".into(), None)],
            timestamp_ms: 5,
        };
        let batch = records::encode(&[record], Compression::None, None);
        let json = &dump_json(&batch[..])["batches"][0]["content"][0];
        assert_eq!(
            [&json["value"], &json["value_encoding"]],
            ["AYA=", "base64"]
        );
        let text = SegmentDump::new(&batch[..], true).to_string();
        let line = r#"0 at 5: "k" = b"\x01\x80"  header "h" = null"#;
        assert!(text.trim_end().ends_with(line), "{text}");
    }

    /// Otherwise a large segment would not fit into memory.
    #[test]
    fn a_batch_is_returned_before_the_next_is_read() {
        struct Unreadable;
        impl Read for Unreadable {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                panic!("the second batch was read");
            }
        }
        let batch = batch();
        let dump = SegmentDump::new(Read::chain(&batch[..], Unreadable), false);
        let first = dump.reader.borrow_mut().next();
        assert_eq!(first.expect("there is a batch").records, 2);
    }
}
