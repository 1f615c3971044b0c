//! The responses that a connection has to send. Responses that are ready at the same time are sent
//! in one write.
//!
//! What a client does not read stays in its socket, and after `sendfile` it keeps its pages in the
//! page cache. So a socket takes only a little ahead, and next to nothing while memory is scarce.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, BytesMut};
use chronik_base::io::disk::FileRegion;
use chronik_base::io::net::unsent;
use chronik_protocol::response_memory::ResponseReservation;
use chronik_protocol::{Chunk, ResponseBody};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::transport::Transport;
use crate::network::limits::UNSENT_SOCKET_BYTES;

/// The most slices in one vectored write.
const MAX_SLICES: usize = 256;
/// The buffer for small responses is kept up to this capacity.
const MAX_KEPT_CAPACITY: usize = 4 << 10;
/// Without `sendfile`, a file is read in pieces of this size. A piece is then still in the CPU's
/// cache when it is encrypted.
const FILE_PIECE_BYTES: usize = 128 << 10;
/// The size of a write while the buffer is sparing, which is that of a TLS record. The socket gets the
/// next one when it has sent this one.
const SPARING_PIECE_BYTES: usize = 16 << 10;
/// After so many bytes, other connections have their turn.
pub(super) const TURN_BYTES: usize = 1 << 20;

/// Encoded responses that have not been sent.
#[derive(Debug, Default)]
pub(super) struct SendBuffer {
    /// Record data, and the encoded fields before it.
    chunks: VecDeque<Chunk>,
    chunk_bytes: usize,
    /// Encoded fields after the last chunk. Small responses are collected here.
    tail: BytesMut,
    /// The memory of the unsent responses. Each reservation is freed once the number of bytes
    /// beside it has been sent, counted from the reservation before it.
    reservations: VecDeque<(usize, ResponseReservation)>,
    /// The number of unsent bytes after the last response with a reservation.
    unreserved_bytes: usize,
    /// Whether the stream still holds bytes that were written to it, as TLS does when the socket is
    /// full.
    unflushed: bool,
    /// Whether to keep the socket nearly empty, at the cost of a copy and of more system calls.
    pub(super) is_sparing: bool,
    /// The limit for unsent bytes that the socket has. 0 before the first write.
    socket_limit: u32,
}

impl SendBuffer {
    /// Appends a response: size, correlation id, an empty list of tagged fields if the header has
    /// version 1, and the body.
    pub(super) fn push_response(
        &mut self,
        correlation_id: i32,
        header_version: i16,
        body: ResponseBody,
    ) {
        let header = if header_version == 0 { 4 } else { 5 };
        let size = header + body.len();
        self.tail.reserve(4 + header);
        self.tail.put_i32(
            i32::try_from(size)
                .expect("the handler rejects responses that are too long for a frame"),
        );
        self.tail.put_i32(correlation_id);
        if header_version > 0 {
            self.tail.put_u8(0);
        }
        self.unreserved_bytes += 4 + size;
        let (chunks, tail, reservation) = body.into_parts();
        for chunk in chunks {
            self.finish_tail();
            self.push_chunk(chunk);
        }
        self.tail.extend_from_slice(&tail);
        if let Some(reservation) = reservation {
            self.reservations
                .push_back((std::mem::take(&mut self.unreserved_bytes), reservation));
        }
    }

    /// Whether other responses wait for the memory of these.
    pub(super) fn is_contended(&self) -> bool {
        self.reservations
            .iter()
            .any(|(_, reservation)| reservation.is_contended())
    }

    /// Whether the responses have reserved memory.
    pub(super) fn has_reservation(&self) -> bool {
        !self.reservations.is_empty()
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            let fields = self.tail.split().freeze();
            self.push_chunk(Chunk::Memory(fields));
        }
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        self.chunk_bytes += chunk.len();
        self.chunks.push_back(chunk);
    }

    /// The number of unsent bytes.
    pub(super) fn len(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    /// Whether everything has reached the socket.
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0 && !self.unflushed
    }

    /// Writes until everything is sent, the socket accepts no more, or the turn is over. Adds the
    /// number of bytes written to `sent` in all cases.
    pub(super) fn poll_send(
        &mut self,
        stream: &mut impl Transport,
        cx: &mut Context<'_>,
        sent: &mut usize,
    ) -> Poll<io::Result<()>> {
        let turn_end = *sent + TURN_BYTES;
        while self.chunk_bytes > 0 || !self.tail.is_empty() {
            if *sent >= turn_end {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let is_sparing = self.is_sparing && self.len() > SPARING_PIECE_BYTES;
            if let Some(socket) = stream.underlying_socket() {
                self.limit_socket(socket, is_sparing)?;
                if is_sparing {
                    ready!(poll_room(socket, cx))?;
                }
            }
            let (max_bytes, socket) = if is_sparing {
                (SPARING_PIECE_BYTES, None)
            } else {
                (usize::MAX, stream.socket())
            };
            let written = match self.chunks.front_mut() {
                None => {
                    let bytes = &self.tail[..self.tail.len().min(max_bytes)];
                    ready!(Pin::new(&mut *stream).poll_write(cx, bytes))?
                }
                Some(Chunk::Memory(_)) => ready!(self.poll_write_memory(stream, max_bytes, cx))?,
                Some(Chunk::File(region)) => {
                    let Some(written) = ready!(poll_sendfile(socket, region, cx))? else {
                        let piece = region.read(FILE_PIECE_BYTES.min(max_bytes))?;
                        region.advance(piece.len());
                        self.chunks.pop_front_if(|rest| rest.is_empty());
                        self.chunks.push_front(Chunk::Memory(piece));
                        continue;
                    };
                    written
                }
            };
            match written {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                n => {
                    *sent += n;
                    self.advance(n);
                }
            }
        }
        let flushed = Pin::new(stream).poll_flush(cx);
        self.unflushed = flushed.is_pending();
        flushed
    }

    /// Needs a system call only if the limit changes.
    fn limit_socket(&mut self, socket: &TcpStream, is_sparing: bool) -> io::Result<()> {
        let limit = if is_sparing {
            SPARING_PIECE_BYTES / 4
        } else {
            UNSENT_SOCKET_BYTES
        } as u32;
        if limit != self.socket_limit {
            unsent::set_limit(socket, limit)?;
            self.socket_limit = limit;
        }
        Ok(())
    }

    /// Writes what comes before the next file, up to `max_bytes`.
    fn poll_write_memory(
        &self,
        stream: &mut impl Transport,
        mut max_bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let chunks = self.chunks.iter().map(|chunk| match chunk {
            Chunk::Memory(bytes) => Some(&bytes[..]),
            Chunk::File(_) => None,
        });
        let in_memory = chunks
            .chain([Some(&self.tail[..])])
            .map_while(|bytes| bytes);
        let mut slices = [IoSlice::new(&[]); MAX_SLICES];
        let mut count = 0;
        for (slice, bytes) in slices.iter_mut().zip(in_memory) {
            *slice = IoSlice::new(&bytes[..bytes.len().min(max_bytes)]);
            max_bytes -= slice.len();
            count += 1;
        }
        Pin::new(stream).poll_write_vectored(cx, &slices[..count])
    }

    fn advance(&mut self, written: usize) {
        self.free_reservations(written);
        self.drop_sent(written);
    }

    fn free_reservations(&mut self, mut written: usize) {
        while let Some((remaining, _)) = self.reservations.front_mut() {
            if written < *remaining {
                *remaining -= written;
                return;
            }
            written -= *remaining;
            self.reservations.pop_front();
        }
        self.unreserved_bytes -= written;
    }

    fn drop_sent(&mut self, mut written: usize) {
        while let Some(first) = self.chunks.front_mut() {
            if written < first.len() {
                first.advance(written);
                self.chunk_bytes -= written;
                return;
            }
            written -= first.len();
            self.chunk_bytes -= first.len();
            self.chunks.pop_front();
        }
        if written < self.tail.len() {
            self.tail.advance(written);
        } else {
            self.tail.clear();
            if self.tail.capacity() > MAX_KEPT_CAPACITY {
                self.tail = BytesMut::new();
            }
        }
    }

    /// Frees the memory of an empty buffer.
    pub(super) fn release(&mut self) {
        if self.is_empty() {
            *self = Self {
                socket_limit: self.socket_limit,
                ..Self::default()
            };
        }
    }
}

/// Waits until the socket has sent nearly everything. A write alone would not tell, because it may
/// always fill up the last packet.
fn poll_room(socket: &TcpStream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    loop {
        ready!(socket.poll_write_ready(cx))?;
        let room = || {
            unsent::has_room(socket)?
                .then_some(())
                .ok_or(io::ErrorKind::WouldBlock.into())
        };
        match socket.try_io(Interest::WRITABLE, room) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            outcome => return Poll::Ready(outcome),
        }
    }
}

/// Sends the beginning of a region. `None` if the stream or the file system needs a copy.
fn poll_sendfile(
    socket: Option<&TcpStream>,
    region: &FileRegion,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Option<usize>>> {
    let Some(socket) = socket else {
        return Poll::Ready(Ok(None));
    };
    loop {
        ready!(socket.poll_write_ready(cx))?;
        match socket.try_io(Interest::WRITABLE, || region.send_to(socket.as_fd())) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                return Poll::Ready(Ok(None));
            }
            sent => return Poll::Ready(sent.map(Some)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use chronik_base::io::disk::real::{PortableDisk, RealDisk};
    use chronik_base::io::disk::sim::SimDisk;
    use chronik_base::io::disk::{Disk, DiskFile, OpenMode};
    use tokio::io::{AsyncRead, AsyncReadExt};
    use tokio::net::TcpListener;

    use super::*;

    /// More than the buffers of a socket take.
    const FILE_BYTES: usize = 6 << 20;

    fn file(disk: &dyn Disk, folder: &Path) -> Arc<dyn DiskFile> {
        disk.create_dir_all(folder).unwrap();
        let file = disk.open(&folder.join("f"), OpenMode::Create).unwrap();
        let bytes: Vec<u8> = (0..FILE_BYTES).map(|at| (at % 251) as u8).collect();
        file.write_all_at(&[IoSlice::new(&bytes)], 0).unwrap();
        file
    }

    /// Two responses with two regions each, and their bytes.
    fn responses(file: &Arc<dyn DiskFile>) -> (SendBuffer, Vec<u8>) {
        let (mut buffer, mut expected) = (SendBuffer::default(), Vec::new());
        for id in 0..2_i32 {
            let mut body = ResponseBody::default();
            body.fields().extend_from_slice(b"before");
            body.push_chunk(Chunk::File(FileRegion::new(
                Arc::new(file.clone()),
                7,
                1000,
            )));
            let large = FileRegion::new(Arc::new(file.clone()), 3, FILE_BYTES - 3);
            body.push_chunk(Chunk::File(large));
            body.fields().extend_from_slice(&b"after"[..id as usize]);
            expected.extend_from_slice(&(4 + body.len() as i32).to_be_bytes());
            expected.extend_from_slice(&id.to_be_bytes());
            expected.extend_from_slice(&body.to_bytes());
            buffer.push_response(id, 0, body);
        }
        (buffer, expected)
    }

    async fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await;
        (near.unwrap(), listener.accept().await.unwrap().0)
    }

    async fn transfer(
        mut buffer: SendBuffer,
        (mut near, mut far): (impl Transport, impl AsyncRead + Unpin),
    ) -> (io::Result<()>, Vec<u8>) {
        let sender = async move { poll_fn(|cx| buffer.poll_send(&mut near, cx, &mut 0)).await };
        let mut received = Vec::new();
        let (sent, read) = tokio::join!(sender, far.read_to_end(&mut received));
        read.unwrap();
        (sent, received)
    }

    #[tokio::test]
    async fn regions_arrive_in_order_with_and_without_sendfile() {
        let folder = tempfile::tempdir().unwrap();
        let simulated = file(&SimDisk::new(), Path::new("/data"));
        let portable = file(&PortableDisk, &folder.path().join("portable"));
        for file in [file(&RealDisk, folder.path()), portable, simulated] {
            let (buffer, expected) = responses(&file);
            let (sent, received) = transfer(buffer, sockets().await).await;
            assert!(sent.is_ok() && received == expected);
            let (sent, received) = transfer(responses(&file).0, tokio::io::duplex(50_000)).await;
            assert!(sent.is_ok() && received == expected);
        }
    }

    #[tokio::test]
    async fn a_sparing_buffer_sends_the_same_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let (mut buffer, mut expected) = responses(&file(&RealDisk, folder.path()));
        buffer.is_sparing = true;
        let mut body = ResponseBody::default();
        body.push_data(vec![1; 100_000].into());
        body.fields().extend_from_slice(&vec![2; 100_000]);
        expected.extend_from_slice(&(4 + body.len() as i32).to_be_bytes());
        expected.extend_from_slice(&2_i32.to_be_bytes());
        expected.extend_from_slice(&body.to_bytes());
        buffer.push_response(2, 0, body);
        let (sent, received) = transfer(buffer, sockets().await).await;
        assert!(sent.is_ok() && received == expected);
    }

    #[tokio::test]
    async fn a_deleted_file_is_sent_and_a_truncated_one_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let file = file(&RealDisk, folder.path());
        let [(deleted, expected), (plain, _), (copied, _)] = [(); 3].map(|()| responses(&file));
        folder.close().unwrap();
        assert!(transfer(deleted, sockets().await).await.1 == expected);

        file.set_len(500_000).unwrap();
        let plain = transfer(plain, sockets().await).await;
        let copied = transfer(copied, tokio::io::duplex(50_000)).await;
        for (sent, received) in [plain, copied] {
            assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            assert!(expected.starts_with(&received));
        }
    }

    #[tokio::test]
    async fn partial_writes_resume_where_they_stopped() {
        let mut buffer = SendBuffer::default();
        let mut expected = Vec::new();
        for id in 0..50_i32 {
            let mut body = ResponseBody::default();
            body.fields().extend_from_slice(&id.to_be_bytes());
            if id % 3 == 0 {
                body.push_data(Bytes::from(vec![id as u8; 600]));
                body.fields().extend_from_slice(b"after");
            }
            let header = i16::from(id % 2 == 0);
            expected.extend_from_slice(&(4 + i32::from(header) + body.len() as i32).to_be_bytes());
            expected.extend_from_slice(&id.to_be_bytes());
            expected.extend(std::iter::repeat_n(0, header as usize));
            expected.extend_from_slice(&body.to_bytes());
            buffer.push_response(id, header, body);
        }
        assert_eq!(buffer.len(), expected.len());

        let (mut near, mut far) = tokio::io::duplex(97);
        let sender = async move {
            let mut sent = 0;
            poll_fn(|cx| buffer.poll_send(&mut near, cx, &mut sent))
                .await
                .unwrap();
            assert!(buffer.is_empty());
            sent
        };
        let mut received = vec![0; expected.len()];
        let (sent, read) = tokio::join!(sender, far.read_exact(&mut received));
        read.unwrap();
        assert_eq!(sent, expected.len());
        assert_eq!(received, expected);
    }
}
