//! Checks the size field with which every frame of a client begins.

/// The size of a frame is negative or above the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid request size {size} (the limit is {max} bytes){}", other_protocol(.size.to_be_bytes()))]
pub(crate) struct InvalidFrameSize {
    pub(crate) size: i32,
    pub(crate) max: usize,
}

/// The length of a frame with this size field.
pub(crate) fn frame_len(size: i32, max: usize) -> Result<usize, InvalidFrameSize> {
    match usize::try_from(size) {
        Ok(len) if len <= max => Ok(len),
        _ => Err(InvalidFrameSize { size, max }),
    }
}

/// A hint for the protocols that clients most often use by mistake. `start` has the first bytes that
/// arrived.
fn other_protocol(start: [u8; 4]) -> &'static str {
    match start {
        [0x16, 3, _, _] => ": the client seems to use TLS, and this listener does not",
        [b'G', b'E', b'T', b' '] => ": the client seems to use HTTP",
        _ => "",
    }
}
