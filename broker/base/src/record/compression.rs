//! Compression of record batches. Decompression has a size limit, which also protects against
//! decompression bombs.

use std::io::{self, Read, Write};
use std::ops::RangeInclusive;

/// A record batch's compression codec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Compression {
    None,
    Gzip,
    /// In the framing of Java's snappy library.
    Snappy,
    /// In lz4's frame format.
    Lz4,
    Zstd,
}

/// Compression levels, with Kafka's names and ranges (KIP-390).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompressionLevels {
    /// 1 to 9, or −1 for the library's default.
    pub gzip: i32,
    /// 1 to 17. [`Self::FAST_LZ4`] is faster than all others.
    pub lz4: i32,
    /// −131072 to 22.
    pub zstd: i32,
}

impl Compression {
    /// The codec's id in a batch's attributes.
    pub fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    pub fn from_id(id: i16) -> Option<Self> {
        [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd]
            .into_iter()
            .find(|codec| codec.id() == id)
    }
}

impl CompressionLevels {
    /// The default lz4 level. Kafka uses the fast compressor for it, as it did before it had
    /// levels, and the high compressor (LZ4 HC) for all others.
    pub const FAST_LZ4: i32 = 9;
}

impl Default for CompressionLevels {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            gzip: -1,
            lz4: Self::FAST_LZ4,
            zstd: 3,
        }
    }
}

/// The size limit of the decompressed records of a stored batch. It is above every limit for
/// produced batches, because the settings may have been larger when the batch was appended.
pub const STORED_SIZE_LIMIT: usize = 8 * i32::MAX as usize;
/// An upper bound of snappy's compression ratio. The real maximum is about 21, because a copy of 64
/// bytes takes 3. A block that claims
/// more is invalid, and no memory is allocated for it.
const MAX_SNAPPY_RATIO: usize = 64;
/// Records that are larger are measured before memory is allocated for them.
const LARGE_BYTES: usize = 1 << 20;
/// The largest accepted zstd window, as a power of two. The same as in zstd's command-line tool.
const ZSTD_WINDOW_LOG: u32 = 27;

/// Levels of lz4's high compressor (LZ4 HC).
const LZ4_HC_LEVELS: RangeInclusive<u32> = 3..=12;

/// Java's snappy framing (xerial): magic, version, lowest compatible version.
const XERIAL_HEADER: [u8; 16] = [
    0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1,
];
const XERIAL_MAGIC_BYTES: usize = 8;
/// Decompressed size of a block in Java's framing.
const XERIAL_BLOCK_BYTES: usize = 32 << 10;

/// Why records could not be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    /// The decompressed records are larger than the limit.
    #[error("the decompressed records are larger than the limit of {0} bytes")]
    TooLarge(usize),
    /// The compressed data is invalid.
    #[error("{codec:?}: {source}")]
    Codec {
        codec: Compression,
        source: io::Error,
    },
}

/// Decompresses `payload` into `into`, which is cleared first. Fails if the result is larger than
/// `limit` bytes.
///
/// Large records are decompressed twice, the first time only to measure them. So no memory is
/// allocated for records above the limit, and no more than necessary for others.
pub fn decompress(
    codec: Compression,
    payload: &[u8],
    limit: usize,
    into: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    into.clear();
    let outcome = match codec {
        Compression::None => read_bounded(|| Ok(payload), limit, into),
        Compression::Gzip => read_bounded(
            || Ok(flate2::bufread::MultiGzDecoder::new(payload)),
            limit,
            into,
        ),
        Compression::Lz4 => read_bounded(
            || Ok(lz4_flex::frame::FrameDecoder::new(payload)),
            limit,
            into,
        ),
        Compression::Zstd => {
            let decoder = || {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(payload)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Ok(decoder)
            };
            read_bounded(decoder, limit, into)
        }
        Compression::Snappy => decompress_snappy(payload, limit, into),
    };
    match outcome {
        Ok(true) => Ok(()),
        Ok(false) => Err(DecompressError::TooLarge(limit)),
        Err(source) => Err(DecompressError::Codec { codec, source }),
    }
}

/// Reads everything; false if there is more than `limit`.
fn read_bounded<R: Read>(
    open: impl Fn() -> io::Result<R>,
    limit: usize,
    into: &mut Vec<u8>,
) -> io::Result<bool> {
    let mut reader = open()?;
    let direct = limit.min(LARGE_BYTES);
    (&mut reader).take(direct as u64 + 1).read_to_end(into)?;
    if into.len() <= direct {
        return Ok(true);
    }
    let left = limit - direct;
    let more = io::copy(&mut reader.take(left as u64), &mut io::sink())?;
    if more >= left as u64 {
        return Ok(false);
    }
    let size = into.len() + more as usize;
    into.clear();
    into.reserve_exact(size);
    // Without `take`, `read_to_end` would let the buffer grow to look for the end.
    open()?.take(size as u64).read_to_end(into)?;
    Ok(true)
}

/// Decompresses blocks in Java's framing, or a single raw block, which other clients send.
fn decompress_snappy(payload: &[u8], limit: usize, into: &mut Vec<u8>) -> io::Result<bool> {
    if !payload.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
        return decompress_snappy_block(payload, limit, into);
    }
    let mut left = payload
        .get(XERIAL_HEADER.len()..)
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    let size = xerial_size(left)?;
    if size > limit {
        return Ok(false);
    }
    // If the claimed size is impossible, the loop below finds it out.
    into.reserve_exact(size.min(left.len().saturating_mul(MAX_SNAPPY_RATIO)));
    while let Some((length, rest)) = left.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        let (block, rest) = rest
            .split_at_checked(length)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        if !decompress_snappy_block(block, limit, into)? {
            return Ok(false);
        }
        left = rest;
    }
    if left.is_empty() {
        Ok(true)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// The sum of the decompressed sizes that the blocks claim.
fn xerial_size(mut left: &[u8]) -> io::Result<usize> {
    let mut size = 0_usize;
    while let Some((length, rest)) = left.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        let (block, rest) = rest
            .split_at_checked(length)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        size = size.saturating_add(snap::raw::decompress_len(block).map_err(io::Error::other)?);
        left = rest;
    }
    Ok(size)
}

fn decompress_snappy_block(block: &[u8], limit: usize, into: &mut Vec<u8>) -> io::Result<bool> {
    let length = snap::raw::decompress_len(block).map_err(io::Error::other)?;
    if length > limit.saturating_sub(into.len()) {
        return Ok(false);
    }
    if length > block.len().saturating_mul(MAX_SNAPPY_RATIO) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the snappy block claims an impossible size",
        ));
    }
    let start = into.len();
    into.resize(start + length, 0);
    snap::raw::Decoder::new()
        .decompress(block, &mut into[start..])
        .map_err(io::Error::other)?;
    Ok(true)
}

/// lz4's high compressor (LZ4 HC), with frames that Java's clients can read: their blocks must be
/// independent.
fn lz4_hc(level: i32) -> lz4::EncoderBuilder {
    let level = u32::try_from(level)
        .unwrap_or(0)
        .clamp(*LZ4_HC_LEVELS.start(), *LZ4_HC_LEVELS.end());
    let mut builder = lz4::EncoderBuilder::new();
    builder
        .level(level)
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
        .checksum(lz4::ContentChecksum::NoChecksum);
    builder
}

/// Compresses `payload`, appending to `into`.
pub fn compress(
    codec: Compression,
    levels: CompressionLevels,
    payload: &[u8],
    into: &mut Vec<u8>,
) -> io::Result<()> {
    match codec {
        Compression::None => into.extend_from_slice(payload),
        Compression::Gzip => {
            let level = u32::try_from(levels.gzip)
                .map_or(flate2::Compression::default(), flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(into, level);
            encoder.write_all(payload)?;
            encoder.finish()?;
        }
        Compression::Lz4 => {
            if levels.lz4 == CompressionLevels::FAST_LZ4 {
                let mut encoder = lz4_flex::frame::FrameEncoder::new(into);
                encoder.write_all(payload)?;
                encoder.finish().map_err(io::Error::other)?;
            } else {
                let mut encoder = lz4_hc(levels.lz4).build(into)?;
                encoder.write_all(payload)?;
                encoder.finish().1?;
            }
        }
        Compression::Zstd => {
            let mut encoder = zstd::stream::write::Encoder::new(into, levels.zstd)?;
            encoder.write_all(payload)?;
            encoder.finish()?;
        }
        Compression::Snappy => {
            into.extend_from_slice(&XERIAL_HEADER);
            let mut encoder = snap::raw::Encoder::new();
            for block in payload.chunks(XERIAL_BLOCK_BYTES) {
                let packed = encoder.compress_vec(block).map_err(io::Error::other)?;
                into.extend_from_slice(&(packed.len() as u32).to_be_bytes());
                into.extend_from_slice(&packed);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CODECS: [Compression; 5] = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    fn compressed(codec: Compression, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        compress(codec, CompressionLevels::default(), payload, &mut bytes).expect("compresses");
        bytes
    }

    proptest! {
        #[test]
        fn every_codec_gives_back_what_it_got(payload in prop::collection::vec(any::<u8>(), 0..70_000)) {
            for codec in CODECS {
                let mut decompressed = Vec::new();
                decompress(codec, &compressed(codec, &payload), 1 << 20, &mut decompressed).expect("decompresses");
                prop_assert_eq!(&decompressed, &payload);
            }
        }

        #[test]
        fn any_bytes_are_refused_or_decompressed_within_the_limit(payload in prop::collection::vec(any::<u8>(), 0..400)) {
            for codec in CODECS {
                let mut decompressed = Vec::new();
                if decompress(codec, &payload, 1000, &mut decompressed).is_ok() {
                    prop_assert!(decompressed.len() <= 1000);
                }
            }
        }
    }

    #[test]
    fn a_level_has_its_effect_where_the_codec_has_levels() {
        // Words in a random order, so that the effort to find repetitions makes a difference.
        let words = [
            "log", "segment", "offset", "leader", "epoch", "batch", "record", "flush",
        ];
        let text: String = (0..20_000_u64)
            .map(|i| words[(i.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 61) as usize])
            .collect();
        let size = |codec, gzip, lz4, zstd| {
            let (mut bytes, mut decompressed) = (Vec::new(), Vec::new());
            compress(
                codec,
                CompressionLevels { gzip, lz4, zstd },
                text.as_bytes(),
                &mut bytes,
            )
            .expect("compresses");
            decompress(codec, &bytes, text.len(), &mut decompressed).expect("decompresses");
            assert_eq!(decompressed, text.as_bytes());
            bytes.len()
        };
        let default = CompressionLevels::default();
        let gzip = |level| size(Compression::Gzip, level, default.lz4, default.zstd);
        let lz4 = |level| size(Compression::Lz4, default.gzip, level, default.zstd);
        let zstd = |level| size(Compression::Zstd, default.gzip, default.lz4, level);
        assert!(gzip(9) < gzip(1));
        assert_eq!(gzip(-1), gzip(6));
        let (fast, least, most) = (lz4(CompressionLevels::FAST_LZ4), lz4(1), lz4(17));
        assert!(most < least && least < fast, "{most} < {least} < {fast}");
        assert!(zstd(19) < zstd(-50));
    }

    /// Java refuses frames whose blocks depend on each other, and other versions
    /// (`Lz4BlockInputStream`).
    #[test]
    fn lz4_frames_of_every_level_can_be_read_by_java() {
        for lz4 in 1..=17 {
            let (mut bytes, mut decompressed) = (Vec::new(), Vec::new());
            let payload = b"leader epoch, ".repeat(20_000);
            let levels = CompressionLevels {
                lz4,
                ..CompressionLevels::default()
            };
            compress(Compression::Lz4, levels, &payload, &mut bytes).expect("compresses");
            assert_eq!(bytes[..4], 0x184D_2204_u32.to_le_bytes());
            let (flags, sizes) = (bytes[4], bytes[5]);
            assert_eq!(
                (flags >> 6, flags >> 5 & 1, flags & 3),
                (1, 1, 0),
                "level {lz4}: version, independence, reserved"
            );
            assert!(
                (4..=7).contains(&(sizes >> 4)) && sizes & 0x8f == 0,
                "level {lz4}: block size"
            );
            decompress(Compression::Lz4, &bytes, payload.len(), &mut decompressed)
                .expect("decompresses");
            assert_eq!(decompressed, payload);
        }
    }

    #[test]
    fn a_decompression_bomb_is_refused_without_allocating_memory_for_it() {
        let zeros = vec![0; 8 << 20];
        for codec in &CODECS[1..] {
            let mut decompressed = Vec::new();
            let outcome = decompress(
                *codec,
                &compressed(*codec, &zeros),
                100_000,
                &mut decompressed,
            );
            assert!(
                matches!(outcome, Err(DecompressError::TooLarge(100_000))),
                "{codec:?}: {outcome:?}"
            );
            assert!(
                decompressed.capacity() < 1 << 20,
                "{codec:?} took {} bytes",
                decompressed.capacity()
            );
        }
    }

    #[test]
    fn large_records_allocate_only_what_they_need() {
        let bytes = vec![7; LARGE_BYTES + 100_000];
        for codec in &CODECS[1..] {
            let packed = compressed(*codec, &bytes);
            let mut decompressed = Vec::new();
            decompress(*codec, &packed, bytes.len(), &mut decompressed).expect("decompresses");
            assert_eq!(decompressed, bytes);
            assert!(
                decompressed.capacity() <= 2 * LARGE_BYTES,
                "{codec:?} took {} bytes",
                decompressed.capacity()
            );
            for limit in [bytes.len() - 1, LARGE_BYTES, LARGE_BYTES + 1] {
                let mut decompressed = Vec::new();
                let outcome = decompress(*codec, &packed, limit, &mut decompressed);
                assert!(
                    matches!(outcome, Err(DecompressError::TooLarge(_))),
                    "{codec:?}: {outcome:?}"
                );
                assert!(
                    decompressed.capacity() <= 2 * LARGE_BYTES,
                    "{codec:?} took {} bytes",
                    decompressed.capacity()
                );
            }
        }
    }

    #[test]
    fn raw_snappy_of_other_clients_is_read() {
        let raw = snap::raw::Encoder::new()
            .compress_vec(b"hello hello hello")
            .expect("compresses");
        let mut decompressed = Vec::new();
        decompress(Compression::Snappy, &raw, 100, &mut decompressed).expect("decompresses");
        assert_eq!(decompressed, b"hello hello hello");
    }

    #[test]
    fn an_impossible_snappy_size_allocates_nothing() {
        let lie = [0xff, 0xff, 0xff, 0x0f, 0, 0];
        let mut decompressed = Vec::new();
        assert!(decompress(Compression::Snappy, &lie, usize::MAX, &mut decompressed).is_err());
        assert_eq!(decompressed.capacity(), 0);
    }
}
