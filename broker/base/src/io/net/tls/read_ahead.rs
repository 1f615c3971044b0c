//! A read buffer below TLS. `rustls` reads 4 KiB at a time, so without it a large batch would cost
//! a system call for every 4 KiB.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const BUFFER_BYTES: usize = 64 << 10;

/// A stream whose reads are buffered. It holds no memory while it waits for data.
#[derive(Debug)]
pub struct ReadAhead<T> {
    stream: T,
    buffer: BytesMut,
    /// Whether the last read filled the caller's buffer, so that more data is likely waiting.
    has_more: bool,
}

impl<T> ReadAhead<T> {
    pub(super) fn new(stream: T) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            has_more: false,
        }
    }

    pub fn get_ref(&self) -> &T {
        &self.stream
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ReadAhead<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.buffer.is_empty() {
            if !this.has_more {
                ready!(Pin::new(&mut this.stream).poll_read(cx, out))?;
                this.has_more = out.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            this.buffer.reserve(BUFFER_BYTES);
            let stream = Pin::new(&mut this.stream);
            if tokio_util::io::poll_read_buf(stream, cx, &mut this.buffer)?.is_pending() {
                (this.buffer, this.has_more) = (BytesMut::new(), false);
                return Poll::Pending;
            }
        }
        let len = this.buffer.len().min(out.remaining());
        out.put_slice(&this.buffer[..len]);
        this.buffer.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReadAhead<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    proptest! {
        #[test]
        fn every_byte_arrives_once_and_no_memory_is_held_while_waiting(
            writes in prop::collection::vec((0..150_000usize, 1..9000usize), 1..6),
        ) {
            let (mut client, server) = tokio::io::duplex(1 << 20);
            let mut server = ReadAhead::new(server);
            for (len, read_len) in writes {
                let sent: Vec<u8> = (0..len).map(|index| (index % 251) as u8).collect();
                client.write_all(&sent).now_or_never().unwrap().unwrap();
                let (mut received, mut part) = (Vec::new(), vec![0; read_len]);
                while let Some(read) = server.read(&mut part).now_or_never() {
                    received.extend_from_slice(&part[..read.unwrap()]);
                }
                prop_assert!(received == sent);
                prop_assert_eq!(server.buffer.capacity(), 0);
            }
        }
    }
}
