//! A part of an object: its kind (4 bytes), version (2), the length of its fields (4), the fields,
//! and a CRC-32C of all that (4). Numbers are little endian.

use chronik_base::ids::{InvalidId, Offset, PartitionIndex, TopicId, TopicPartition};

use super::{Extent, FormatError};

const HEADER_BYTES: usize = 10;
const LENGTH_AT: usize = 6;
const CRC_BYTES: usize = 4;

/// The size of a part without fields.
pub const FRAME_BYTES: usize = HEADER_BYTES + CRC_BYTES;

/// Positions and sizes are below this, so that sums of them cannot overflow.
const MAX_POSITION: u64 = 1 << 40;

/// Encodes a part field by field.
#[derive(Debug)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    pub fn new(kind: [u8; 4], version: u16) -> Self {
        let mut bytes = kind.to_vec();
        bytes.extend(version.to_le_bytes());
        bytes.resize(HEADER_BYTES, 0);
        Self { bytes }
    }

    pub fn raw(&mut self, field: &[u8]) {
        self.bytes.extend_from_slice(field);
    }

    pub fn u8(&mut self, field: u8) {
        self.bytes.push(field);
    }

    pub fn i16(&mut self, field: i16) {
        self.raw(&field.to_le_bytes());
    }

    pub fn u32(&mut self, field: u32) {
        self.raw(&field.to_le_bytes());
    }

    pub fn i32(&mut self, field: i32) {
        self.raw(&field.to_le_bytes());
    }

    pub fn u64(&mut self, field: u64) {
        self.raw(&field.to_le_bytes());
    }

    pub fn i64(&mut self, field: i64) {
        self.raw(&field.to_le_bytes());
    }

    /// Writes the number of items that follow.
    pub fn count(&mut self, count: usize) {
        self.u32(u32::try_from(count).expect("a part has less than 4 GiB"));
    }

    pub(crate) fn offset(&mut self, offset: Offset) {
        self.i64(offset.get());
    }

    pub(crate) fn extent(&mut self, extent: Extent) {
        self.u64(extent.position);
        self.u32(extent.len);
    }

    pub(crate) fn partition(&mut self, partition: TopicPartition) {
        self.raw(&partition.topic.to_bytes());
        self.i32(partition.partition.get());
    }

    /// Returns the whole part.
    pub fn finish(mut self) -> Vec<u8> {
        let len = Extent::of(&self.bytes[HEADER_BYTES..], 0).len;
        self.bytes[LENGTH_AT..HEADER_BYTES].copy_from_slice(&len.to_le_bytes());
        self.u32(crc_fast::crc32_iscsi(&self.bytes));
        self.bytes
    }
}

/// Decodes a part that [`Writer`] has encoded.
#[derive(Debug)]
pub struct Reader<'a> {
    name: &'static str,
    version: u16,
    remaining: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Checks the part at the front of `bytes`, and returns also what follows it. Errors call it
    /// "the `name`".
    pub fn new(
        bytes: &'a [u8],
        kind: [u8; 4],
        name: &'static str,
        newest_version: u16,
    ) -> Result<(Self, &'a [u8]), FormatError> {
        let mut frame = Self {
            name,
            version: 0,
            remaining: bytes,
        };
        if frame.array()? != kind {
            return Err(frame.error("is not where it should be"));
        }
        let version = u16::from_le_bytes(frame.array()?);
        let len = frame.u32()? as usize;
        let remaining = frame.raw(len)?;
        if frame.u32()? != crc_fast::crc32_iscsi(&bytes[..HEADER_BYTES + len]) {
            return Err(frame.error("has a wrong checksum"));
        }
        if !(1..=newest_version).contains(&version) {
            let what = format!("has version {version}, which this release of Chronik cannot read");
            return Err(FormatError {
                is_newer: version > newest_version,
                ..frame.error(&what)
            });
        }
        let reader = Self {
            name,
            version,
            remaining,
        };
        Ok((reader, frame.remaining))
    }

    /// Like `new`, for bytes that are one part and nothing else.
    pub fn whole(
        bytes: &'a [u8],
        kind: [u8; 4],
        name: &'static str,
        newest_version: u16,
    ) -> Result<Self, FormatError> {
        let (reader, rest) = Self::new(bytes, kind, name, newest_version)?;
        reader.check(rest.is_empty(), "is followed by other bytes")?;
        Ok(reader)
    }

    pub(crate) fn version(&self) -> u16 {
        self.version
    }

    /// An error that says "the `name` `what`".
    pub fn error(&self, what: &str) -> FormatError {
        FormatError::new(format!("the {} {what}", self.name))
    }

    /// Fails with [`Self::error`] unless `holds`.
    pub fn check(&self, holds: bool, what: &str) -> Result<(), FormatError> {
        if holds { Ok(()) } else { Err(self.error(what)) }
    }

    pub fn raw(&mut self, len: usize) -> Result<&'a [u8], FormatError> {
        let split = self.remaining.split_at_checked(len);
        let (field, remaining) = split.ok_or_else(|| self.error("is incomplete"))?;
        self.remaining = remaining;
        Ok(field)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        Ok(self.raw(N)?.try_into().expect("N bytes were taken"))
    }

    pub fn u8(&mut self) -> Result<u8, FormatError> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn i16(&mut self) -> Result<i16, FormatError> {
        self.array().map(i16::from_le_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, FormatError> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, FormatError> {
        self.array().map(i32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Result<u64, FormatError> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, FormatError> {
        self.array().map(i64::from_le_bytes)
    }

    /// Reads the number of items that follow, of at least `item_bytes` each. Fails if the part is
    /// too short for so many, so that a wrong count causes no large allocation.
    pub fn count(&mut self, item_bytes: usize) -> Result<usize, FormatError> {
        let count = self.u32()? as usize;
        self.check(count <= self.remaining.len() / item_bytes, "is incomplete")?;
        Ok(count)
    }

    /// Reads a number with `read`, and checks that it is a valid id, epoch or offset.
    pub(crate) fn id<N, T: TryFrom<N, Error = InvalidId>>(
        &mut self,
        read: fn(&mut Self) -> Result<N, FormatError>,
    ) -> Result<T, FormatError> {
        T::try_from(read(self)?).map_err(|error| self.error(&format!("is invalid: {error}")))
    }

    pub(crate) fn offset(&mut self) -> Result<Offset, FormatError> {
        self.id(Self::i64)
    }

    /// Reads the end of a range of offsets that begins at `start` and is not empty.
    pub(crate) fn offset_after(&mut self, start: Offset) -> Result<Offset, FormatError> {
        let end = self.offset()?;
        self.check(end > start, "has offsets that are out of order")?;
        Ok(end)
    }

    pub(crate) fn extent(&mut self) -> Result<Extent, FormatError> {
        let (position, len) = (self.u64()?, self.u32()?);
        self.check(position < MAX_POSITION, "has an impossible position")?;
        Ok(Extent { position, len })
    }

    pub(crate) fn partition(&mut self) -> Result<TopicPartition, FormatError> {
        let topic = TopicId::from_bytes(self.array()?);
        Ok(TopicPartition {
            topic: topic.ok_or_else(|| self.error("names no topic"))?,
            partition: self.id::<_, PartitionIndex>(Self::i32)?,
        })
    }

    /// Fails unless all fields were read.
    pub fn finish(self) -> Result<(), FormatError> {
        self.check(self.remaining.is_empty(), "has unknown fields")
    }
}
