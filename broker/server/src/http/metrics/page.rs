//! A page of metrics between its encoding and its client.
//!
//! It is compressed while it is encoded, and decompressed piece by piece for a client that does not accept
//! gzip. So its text is never in memory as a whole. Sending it during the encoding would need even less,
//! but then a slow client would keep the locks of metrics that requests update.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::{Buf as _, Bytes};
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::format::{ExpositionFormat, to_prometheus_text};

/// How much text is compressed or decompressed at a time.
const PIECE_BYTES: usize = 32 << 10;
/// The compressed pages that clients have not read yet may have this size together. A larger page is
/// sent if it is the only one.
pub(super) const MAX_UNREAD_BYTES: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("cannot encode the metrics: {0}")]
    Encoding(#[from] io::Error),
    #[error("other clients have not read their pages of metrics yet, which may have {} MiB together", MAX_UNREAD_BYTES >> 20)]
    TooManyUnread,
}

/// Takes OpenMetrics, converts it to the requested format, and compresses it.
pub(super) struct PageWriter {
    format: ExpositionFormat,
    piece: String,
    gzip: GzEncoder<Vec<u8>>,
    text_bytes: usize,
}

impl PageWriter {
    pub(super) fn new(format: ExpositionFormat) -> Self {
        Self {
            format,
            piece: String::new(),
            gzip: GzEncoder::new(Vec::new(), Compression::fast()),
            text_bytes: 0,
        }
    }

    /// Whether a piece may end here. The comments of a metric are converted together.
    fn ends_with_sample(&self) -> bool {
        let lines = self.piece.strip_suffix('\n');
        lines.is_some_and(|it| !it.rsplit('\n').next().unwrap_or(it).starts_with('#'))
    }

    fn compress_piece(&mut self) -> io::Result<()> {
        if self.format == ExpositionFormat::PrometheusText {
            self.piece = to_prometheus_text(&self.piece);
        }
        self.text_bytes += self.piece.len();
        self.gzip.write_all(self.piece.as_bytes())?;
        self.piece.clear();
        Ok(())
    }

    /// `unread` has a permit for each byte of [`MAX_UNREAD_BYTES`].
    pub(super) fn finish(mut self, unread: &Arc<Semaphore>) -> Result<Page, PageError> {
        self.compress_piece()?;
        let bytes = self.gzip.finish()?.into_boxed_slice();
        let permits = bytes.len().min(MAX_UNREAD_BYTES) as u32;
        let permit = Arc::clone(unread).try_acquire_many_owned(permits);
        let compressed = Compressed {
            bytes,
            _permit: permit.map_err(|_| PageError::TooManyUnread)?,
        };
        Ok(Page {
            format: self.format,
            gzip: Bytes::from_owner(compressed),
            text_bytes: self.text_bytes,
        })
    }
}

impl fmt::Write for PageWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.piece.push_str(text);
        if self.piece.len() >= PIECE_BYTES && self.ends_with_sample() {
            self.compress_piece().map_err(|_| fmt::Error)?;
        }
        Ok(())
    }
}

struct Compressed {
    bytes: Box<[u8]>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Compressed {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub struct Page {
    format: ExpositionFormat,
    gzip: Bytes,
    text_bytes: usize,
}

impl Page {
    pub fn respond(self, accepts_gzip: bool) -> Response {
        let (length, body) = if accepts_gzip {
            (self.gzip.len(), Body::from(self.gzip))
        } else {
            (self.text_bytes, decompressed(self.gzip))
        };
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        let text = HeaderValue::from_static;
        headers.insert(header::CONTENT_TYPE, text(self.format.content_type()));
        headers.insert(header::CONTENT_LENGTH, length.into());
        headers.insert(header::VARY, text("accept, accept-encoding"));
        if accepts_gzip {
            headers.insert(header::CONTENT_ENCODING, text("gzip"));
        }
        response
    }
}

fn decompressed(gzip: Bytes) -> Body {
    let mut text = GzDecoder::new(gzip.reader());
    let pieces = std::iter::from_fn(move || {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        match text
            .by_ref()
            .take(PIECE_BYTES as u64)
            .read_to_end(&mut piece)
        {
            Ok(0) => None,
            read => Some(read.map(|_| piece)),
        }
    });
    Body::from_stream(futures::stream::iter(pieces))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    /// Metrics with few series, so that many a piece is full within their comments.
    fn open_metrics() -> String {
        let mut text = String::new();
        for it in 0..5000 {
            writeln!(
                text,
                "# HELP m{it} Help.\n# TYPE m{it} counter\nm{it}_total {it}"
            )
            .unwrap();
        }
        text + "# EOF\n"
    }

    fn page(format: ExpositionFormat, unread: &Arc<Semaphore>) -> Result<Page, PageError> {
        let mut writer = PageWriter::new(format);
        for word in open_metrics().split_inclusive([' ', '\n']) {
            writer.write_str(word).unwrap();
            assert!(writer.piece.len() < PIECE_BYTES + 100);
        }
        writer.finish(unread)
    }

    async fn body(response: Response) -> Bytes {
        let length = response.headers()[header::CONTENT_LENGTH].clone();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX)
            .await
            .unwrap();
        assert_eq!(length, HeaderValue::from(body.len()));
        body
    }

    #[tokio::test]
    async fn a_page_is_encoded_in_pieces_and_is_the_same_with_and_without_gzip() {
        let unread = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        for (format, expected) in [
            (ExpositionFormat::OpenMetrics, open_metrics()),
            (
                ExpositionFormat::PrometheusText,
                to_prometheus_text(&open_metrics()),
            ),
        ] {
            let plain = body(page(format, &unread).unwrap().respond(false)).await;
            assert!(plain == expected, "{format:?}");
            let gzip = body(page(format, &unread).unwrap().respond(true)).await;
            let text = io::read_to_string(GzDecoder::new(gzip.reader())).unwrap();
            assert!(text == expected, "{format:?}");
        }
        assert_eq!(unread.available_permits(), MAX_UNREAD_BYTES);
    }

    #[test]
    fn pages_that_are_not_read_have_a_limit() {
        let format = ExpositionFormat::OpenMetrics;
        let unlimited = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        let size = page(format, &unlimited).unwrap().gzip.len();
        let unread = Arc::new(Semaphore::new(2 * size));
        let held = [true, false].map(|gzip| page(format, &unread).unwrap().respond(gzip));
        assert!(matches!(
            page(format, &unread),
            Err(PageError::TooManyUnread)
        ));
        drop(held);
        assert!(page(format, &unread).is_ok());
    }
}
