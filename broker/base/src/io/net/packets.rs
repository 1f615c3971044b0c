//! How many packets a connection has lost, as the kernel's TCP counts them.

use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd as _, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Of the packets with data that this end has sent. The counts wrap around.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PacketCounts {
    pub delivered: u32,
    pub retransmitted: u32,
    /// The retransmissions of packets that had arrived after all. A busy receiver causes them.
    pub duplicates: u32,
}

/// Reads the counts of one connection, from any task.
pub trait PacketCounter: Send + Sync + 'static {
    /// `None` once the connection is closed, or if the system does not count.
    fn counts(&self) -> Option<PacketCounts>;
}

/// A TCP stream that lends its socket to a counter, for as long as it is open.
pub(super) struct CountedStream {
    stream: TcpStream,
    socket: Arc<OpenSocket>,
}

struct OpenSocket(Mutex<Option<RawFd>>);

impl CountedStream {
    pub(super) fn new(stream: TcpStream) -> Self {
        let socket = Arc::new(OpenSocket(Mutex::new(Some(stream.as_raw_fd()))));
        Self { stream, socket }
    }

    pub(super) fn counter(&self) -> Arc<dyn PacketCounter> {
        self.socket.clone()
    }
}

impl Drop for CountedStream {
    /// Runs before the socket is closed, after which its number may belong to another file.
    fn drop(&mut self) {
        *self.socket.0.lock() = None;
    }
}

impl PacketCounter for OpenSocket {
    fn counts(&self) -> Option<PacketCounts> {
        self.0.lock().and_then(read_counts)
    }
}

#[cfg(target_os = "linux")]
fn read_counts(socket: RawFd) -> Option<PacketCounts> {
    // Places in `struct tcp_info` of linux/tcp.h, which only ever grows. `libc` lacks the last two with glibc.
    const TOTAL_RETRANS: usize = 25;
    const DELIVERED: usize = 48;
    const DSACK_DUPS: usize = 54;
    let mut info = [0_u32; DSACK_DUPS + 1];
    let mut length = size_of_val(&info) as libc::socklen_t;
    let (level, name) = (libc::IPPROTO_TCP, libc::TCP_INFO);
    #[expect(unsafe_code, reason = "rustix has no `TCP_INFO`")]
    // SAFETY: The kernel writes at most `length` bytes to `info`, and any bytes are valid numbers.
    let result = unsafe {
        libc::getsockopt(
            socket,
            level,
            name,
            info.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    // Linux before 4.19 writes less.
    (result == 0 && length as usize == size_of_val(&info)).then_some(PacketCounts {
        delivered: info[DELIVERED],
        retransmitted: info[TOTAL_RETRANS],
        duplicates: info[DSACK_DUPS],
    })
}

#[cfg(not(target_os = "linux"))]
fn read_counts(_socket: RawFd) -> Option<PacketCounts> {
    None
}

impl AsyncRead for CountedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use crate::io::net::Network;
    use crate::io::net::real::RealNetwork;

    #[tokio::test]
    async fn delivered_packets_are_counted_until_the_stream_is_closed() {
        let mut listener = RealNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().to_string();
        let (near, far) = tokio::join!(RealNetwork.dial(&address), listener.accept());
        let (mut near, mut far) = (near.unwrap(), far.unwrap());
        let counter = near.packets.unwrap();
        let before = counter.counts().unwrap();
        for _ in 0..7 {
            near.stream.write_u8(1).await.unwrap();
            let byte = far.stream.read_u8().await.unwrap();
            far.stream.write_u8(byte).await.unwrap();
            near.stream.read_u8().await.unwrap();
        }
        assert_eq!(counter.counts().unwrap().delivered - before.delivered, 7);
        drop(near.stream);
        assert_eq!(counter.counts(), None);
    }
}
