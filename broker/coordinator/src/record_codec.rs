//! Reads and writes the fields of the records in the coordinators' topics, in Kafka's encoding. Each
//! key and each value begins with its version. *Flexible* versions have compact lengths and tagged
//! fields (KIP-482). Malformed bytes cause an error, never a panic.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use chronik_base::ids::TopicId;
use chronik_protocol::flexible::{put_tagged_fields, put_uvarint, read_tagged_field, read_uvarint};

/// The reason for which a record cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorRecordError {
    /// The record belongs to another version of Kafka.
    #[error("key version {0} is not known")]
    UnknownKey(i16),
    #[error("value version {0} is not known")]
    UnknownValue(i16),
    #[error("the {0} is malformed")]
    Malformed(&'static str),
}

pub(crate) type ReadResult<T> = Result<T, CoordinatorRecordError>;

/// The rest of a key or a value.
pub struct RecordReader {
    bytes: Bytes,
    /// Whether the version is flexible. False until the caller sets it.
    pub flexible: bool,
    /// What is being read, for errors.
    pub what: &'static str,
}

impl RecordReader {
    /// Reads the version at the start.
    pub fn open(bytes: Bytes, what: &'static str) -> ReadResult<(i16, Self)> {
        let mut reader = Self {
            bytes,
            flexible: false,
            what,
        };
        Ok((reader.i16()?, reader))
    }

    pub fn malformed(&self) -> CoordinatorRecordError {
        CoordinatorRecordError::Malformed(self.what)
    }

    pub fn i8(&mut self) -> ReadResult<i8> {
        self.bytes.try_get_i8().map_err(|_| self.malformed())
    }

    pub fn i16(&mut self) -> ReadResult<i16> {
        self.bytes.try_get_i16().map_err(|_| self.malformed())
    }

    pub fn i32(&mut self) -> ReadResult<i32> {
        self.bytes.try_get_i32().map_err(|_| self.malformed())
    }

    pub fn i64(&mut self) -> ReadResult<i64> {
        self.bytes.try_get_i64().map_err(|_| self.malformed())
    }

    /// `None` for the zero id.
    pub fn topic_id(&mut self) -> ReadResult<Option<TopicId>> {
        let id = self.bytes.try_get_u128().map_err(|_| self.malformed())?;
        Ok(TopicId::from_bytes(id.to_be_bytes()))
    }

    pub fn bytes(&mut self) -> ReadResult<Bytes> {
        let length = self.length()?;
        self.take(length)
    }

    pub fn nullable_string(&mut self) -> ReadResult<Option<Arc<str>>> {
        let length = if self.flexible {
            self.length()?
        } else {
            self.i16()?.into()
        };
        if length == -1 {
            return Ok(None);
        }
        let text = self.take(length)?;
        let text = std::str::from_utf8(&text).map_err(|_| self.malformed())?;
        Ok(Some(text.into()))
    }

    pub fn string(&mut self) -> ReadResult<Arc<str>> {
        self.nullable_string()?.ok_or_else(|| self.malformed())
    }

    /// Reads an array into any collection.
    pub fn nullable_array<T, C: FromIterator<T>>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> ReadResult<T>,
    ) -> ReadResult<Option<C>> {
        match self.length()? {
            -1 => Ok(None),
            ..-1 => Err(self.malformed()),
            count => (0..count)
                .map(|_| item(self))
                .collect::<Result<_, _>>()
                .map(Some),
        }
    }

    pub fn array<T, C: FromIterator<T>>(
        &mut self,
        item: impl FnMut(&mut Self) -> ReadResult<T>,
    ) -> ReadResult<C> {
        self.nullable_array(item)?.ok_or_else(|| self.malformed())
    }

    /// Reads the tagged fields at the end of a structure, if the version has them. `field` gets the
    /// tag and the value of each. It may ignore them.
    pub fn tagged_fields(
        &mut self,
        mut field: impl FnMut(u32, &mut Self) -> ReadResult<()>,
    ) -> ReadResult<()> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let (tag, bytes) =
                read_tagged_field(&mut self.bytes).ok_or_else(|| self.malformed())?;
            field(tag, &mut Self { bytes, ..*self })?;
        }
        Ok(())
    }

    pub fn skip_tagged_fields(&mut self) -> ReadResult<()> {
        self.tagged_fields(|_, _| Ok(()))
    }

    fn varint(&mut self) -> ReadResult<u32> {
        read_uvarint(&mut self.bytes).ok_or_else(|| self.malformed())
    }

    /// Reads the length of an array or of bytes. −1 stands for null.
    fn length(&mut self) -> ReadResult<i64> {
        if self.flexible {
            Ok(i64::from(self.varint()?) - 1)
        } else {
            self.i32().map(i64::from)
        }
    }

    fn take(&mut self, length: i64) -> ReadResult<Bytes> {
        match usize::try_from(length) {
            Ok(length) if length <= self.bytes.len() => Ok(self.bytes.split_to(length)),
            _ => Err(self.malformed()),
        }
    }
}

/// A key or a value that is being written.
pub(crate) struct RecordWriter {
    out: bytes::BytesMut,
    flexible: bool,
    /// The tags and values for the next [`Self::end_struct`].
    tagged_fields: Vec<(u32, Bytes)>,
}

impl RecordWriter {
    /// Begins a key or a value whose version is not flexible.
    pub(crate) fn new(version: i16) -> Self {
        let mut writer = Self::empty(false);
        writer.i16(version);
        writer
    }

    /// Begins a value whose version is flexible.
    pub(crate) fn flexible(version: i16) -> Self {
        Self {
            flexible: true,
            ..Self::new(version)
        }
    }

    fn empty(flexible: bool) -> Self {
        Self {
            out: bytes::BytesMut::with_capacity(64),
            flexible,
            tagged_fields: Vec::new(),
        }
    }

    pub(crate) fn i8(&mut self, value: i8) {
        self.out.put_i8(value);
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.out.put_i16(value);
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.out.put_i32(value);
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.out.put_i64(value);
    }

    pub(crate) fn topic_id(&mut self, id: TopicId) {
        self.out.put_slice(&id.to_bytes());
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.length(bytes.len() as i32);
        self.out.put_slice(bytes);
    }

    pub(crate) fn string(&mut self, text: &str) {
        self.nullable_string(Some(text));
    }

    pub(crate) fn nullable_string(&mut self, text: Option<&str>) {
        let length = text.map_or(-1, |text| text.len() as i32);
        if self.flexible {
            self.length(length);
        } else {
            let length = i16::try_from(length);
            self.i16(length.expect("the Kafka layer rejects strings of more than 32767 bytes"));
        }
        self.out.put_slice(text.unwrap_or_default().as_bytes());
    }

    pub(crate) fn array<I: IntoIterator<IntoIter: ExactSizeIterator>>(
        &mut self,
        items: I,
        mut write: impl FnMut(&mut Self, I::Item),
    ) {
        let items = items.into_iter();
        self.length(items.len() as i32);
        for item in items {
            write(self, item);
        }
    }

    pub(crate) fn null_array(&mut self) {
        self.length(-1);
    }

    /// Adds a tagged field. They follow the other fields of a structure, in the order of their tags.
    pub(crate) fn tagged_field(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        let mut field = Self::empty(true);
        write(&mut field);
        self.tagged_fields.push((tag, field.out.freeze()));
    }

    /// Ends a nested structure with its tagged fields, if the version has them.
    pub(crate) fn end_struct(&mut self) {
        if !self.flexible {
            return;
        }
        put_tagged_fields(&mut self.out, &self.tagged_fields);
        self.tagged_fields.clear();
    }

    /// Ends the outermost structure.
    pub(crate) fn finish(mut self) -> Bytes {
        self.end_struct();
        self.out.freeze()
    }

    fn length(&mut self, length: i32) {
        if self.flexible {
            put_uvarint(&mut self.out, (length + 1) as u32);
        } else {
            self.i32(length);
        }
    }
}
