//! The record that says in which cluster a group is active (mirroring rule 15). Kafka has no such
//! record, and its tools skip it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};

/// Far above the types that Kafka has.
pub(super) const KEY_TYPE: i16 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorRole {
    /// The group's offsets follow the source's.
    Mirrored = 0,
    /// The group is active in this cluster.
    Promoted = 1,
    /// It is mirrored, but the source no longer lists it.
    Missing = 2,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorMark {
    /// By the id of the mirror. Mirrors of several sources can include one group.
    pub roles: BTreeMap<u64, MirrorRole>,
    /// When the roles last changed, in ms since the epoch. No retention time begins earlier.
    pub timestamp_ms: i64,
}

pub(super) fn key(group: &str) -> Bytes {
    let mut out = RecordWriter::new(KEY_TYPE);
    out.string(group);
    out.finish()
}

impl MirrorMark {
    pub(super) fn value(&self) -> Bytes {
        let mut out = RecordWriter::flexible(0);
        out.array(&self.roles, |out, (mirror, role)| {
            out.i64(mirror.cast_signed());
            out.i8(*role as i8);
        });
        out.i64(self.timestamp_ms);
        out.finish()
    }

    pub(super) fn read(value: Bytes) -> ReadResult<Self> {
        let (version, mut reader) = RecordReader::open(value, "mirror mark")?;
        if version != 0 {
            return Err(CoordinatorRecordError::UnknownValue(version));
        }
        reader.flexible = true;
        let mark = Self {
            roles: reader.array(|reader| {
                let mirror = reader.i64()?.cast_unsigned();
                match reader.i8()? {
                    0 => Ok((mirror, MirrorRole::Mirrored)),
                    1 => Ok((mirror, MirrorRole::Promoted)),
                    2 => Ok((mirror, MirrorRole::Missing)),
                    _ => Err(reader.malformed()),
                }
            })?,
            timestamp_ms: reader.i64()?,
        };
        reader.skip_tagged_fields()?;
        Ok(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::records::CoordinatorRecord;
    use crate::runtime::LogRecord;

    #[test]
    fn a_mark_keeps_its_bytes_and_damaged_ones_are_refused() {
        let record = CoordinatorRecord::Mirror {
            group: "g".into(),
            value: Some(MirrorMark {
                roles: BTreeMap::from([(7, MirrorRole::Promoted)]),
                timestamp_ms: 258,
            }),
        };
        let (key, value) = (record.key(), record.value().expect("no tombstone"));
        assert_eq!(&key[..], b"\x27\x10\0\x01g");
        assert_eq!(
            &value[..],
            b"\0\0\x02\0\0\0\0\0\0\0\x07\x01\0\0\0\0\0\0\x01\x02\0"
        );
        for length in 0..value.len() {
            CoordinatorRecord::parse(key.clone(), Some(value.slice(..length))).expect_err("cut");
        }
        assert_eq!(CoordinatorRecord::parse(key, Some(value)), Ok(record));
    }
}
