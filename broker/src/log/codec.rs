//! The encoding of checkpoints and producer snapshots: a version, fields in little endian, and a
//! CRC-32C at the end.

/// Bytes of the version and the CRC.
const VERSION_AND_CRC_BYTES: usize = 8;

/// Encodes a file field by field.
#[derive(Debug)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    pub(crate) fn new(version: u32) -> Self {
        Self {
            bytes: version.to_le_bytes().to_vec(),
        }
    }

    pub(crate) fn raw<const N: usize>(&mut self, field: [u8; N]) {
        self.bytes.extend_from_slice(&field);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn u32(&mut self, field: u32) {
        self.raw(field.to_le_bytes());
    }

    pub(crate) fn i32(&mut self, field: i32) {
        self.raw(field.to_le_bytes());
    }

    pub(crate) fn i64(&mut self, field: i64) {
        self.raw(field.to_le_bytes());
    }

    /// Returns the whole file, with its CRC.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        let crc = crc_fast::crc32_iscsi(&self.bytes);
        self.u32(crc);
        self.bytes
    }
}

/// Decodes a file that `Writer` encoded. Each method returns `None` if the file is too short.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    remaining: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Returns also the file's version. `None` if the CRC is wrong, or the version is not from 1 to
    /// `newest`.
    pub(crate) fn new(file: &'a [u8], newest: u32) -> Option<(Self, u32)> {
        if file.len() < VERSION_AND_CRC_BYTES {
            return None;
        }
        let (body, crc) = file.split_last_chunk()?;
        let mut reader = Self { remaining: body };
        let version = reader.u32()?;
        (crc_fast::crc32_iscsi(body) == u32::from_le_bytes(*crc) && (1..=newest).contains(&version))
            .then_some((reader, version))
    }

    pub(crate) fn raw<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, remaining) = self.remaining.split_first_chunk()?;
        self.remaining = remaining;
        Some(*field)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.raw().map(u32::from_le_bytes)
    }

    pub(crate) fn i32(&mut self) -> Option<i32> {
        self.raw().map(i32::from_le_bytes)
    }

    pub(crate) fn i64(&mut self) -> Option<i64> {
        self.raw().map(i64::from_le_bytes)
    }

    /// Reads the number of items that follow, of at least `item_bytes` each. `None` if the file is
    /// too short for so many, so that a damaged count causes no large allocation.
    pub(crate) fn count(&mut self, item_bytes: usize) -> Option<usize> {
        let count = self.u32()? as usize;
        (count <= self.remaining.len() / item_bytes).then_some(count)
    }

    /// All that was not read yet.
    pub(crate) fn rest(self) -> &'a [u8] {
        self.remaining
    }

    /// Whether the whole file was read.
    pub(crate) fn is_done(&self) -> bool {
        self.remaining.is_empty()
    }
}
