//! One side of a simulated connection, and the bytes on their way between the sides.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use chronik_base::io::net::{PacketCounter, PacketCounts};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::{CloseKind, SimNetwork, arrival};
use crate::trace::Event;

/// Maximum number of bytes on their way in one direction. Writers wait while there are more.
const MAX_BYTES_IN_FLIGHT: usize = 64 << 10;

/// The bytes on their way in one direction of a connection.
#[derive(Default)]
pub(super) struct ByteQueue {
    /// Chunks of bytes, with the time of their arrival, and how often they are lost before that.
    chunks: VecDeque<(Instant, Bytes, u32)>,
    /// Each chunk is one packet.
    packets: PacketCounts,
    /// The number of bytes in `chunks`.
    len: usize,
    /// When the end of the stream arrives, and whether it is an orderly one.
    end: Option<(Instant, bool)>,
    /// Whether the writer's machine has lost power, so that nothing arrives any more.
    pub(super) is_silent: bool,
    last_arrival: Option<Instant>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl ByteQueue {
    pub(super) fn wake(&mut self) {
        self.reader
            .take()
            .into_iter()
            .chain(self.writer.take())
            .for_each(Waker::wake);
    }

    /// Ends the stream after the bytes that were written, unless it has ended already.
    pub(super) fn end_after(&mut self, delay: Duration, is_orderly: bool) {
        if self.end.is_none() {
            self.end = Some((arrival(delay, self.last_arrival), is_orderly));
        }
    }

    /// Drops the bytes of a machine that has lost power, so that the end of the stream can arrive.
    pub(super) fn discard(&mut self) {
        self.is_silent = false;
        self.chunks.clear();
    }

    /// Moves the bytes that have arrived to `buf`. Returns when the next bytes arrive if there are
    /// none yet, or `None` if no bytes are on their way.
    fn read(&mut self, buf: &mut ReadBuf<'_>) -> Result<(), Option<Instant>> {
        let now = Instant::now();
        let mut is_any_read = false;
        while buf.remaining() > 0
            && let Some((arrival, chunk, losses)) = self.chunks.front_mut()
        {
            if *arrival > now {
                if is_any_read {
                    break;
                }
                return Err(Some(*arrival));
            }
            let count = chunk.len().min(buf.remaining());
            buf.put_slice(&chunk[..count]);
            chunk.advance(count);
            self.len -= count;
            is_any_read = true;
            if chunk.is_empty() {
                self.packets.delivered += 1;
                self.packets.retransmitted += *losses;
                self.chunks.pop_front();
            }
        }
        if is_any_read { Ok(()) } else { Err(None) }
    }
}

/// One side of a connection.
pub(super) struct SimStream {
    net: SimNetwork,
    connection: u64,
    side: usize,
    /// Wakes the reader when the next bytes arrive.
    timer: Option<Pin<Box<Sleep>>>,
}

struct SimPacketCounter {
    net: SimNetwork,
    connection: u64,
    side: usize,
}

impl PacketCounter for SimPacketCounter {
    fn counts(&self) -> Option<PacketCounts> {
        let net = self.net.0.lock();
        let connection = net
            .connections
            .get(&self.connection)
            .filter(|it| !it.closed[self.side])?;
        Some(connection.written[self.side].packets)
    }
}

/// The result of an attempt to read.
enum ReadResult {
    /// Bytes were read, or the stream has ended.
    Ready,
    /// The next bytes, or the end, will arrive at this time.
    ArrivesAt(Instant),
    /// Nothing is on its way. The writer will wake the reader.
    Pending,
}

impl SimStream {
    pub(super) fn new(net: SimNetwork, connection: u64, side: usize) -> Self {
        Self {
            net,
            connection,
            side,
            timer: None,
        }
    }

    pub(super) fn counter(&self) -> Arc<dyn PacketCounter> {
        Arc::new(SimPacketCounter {
            net: self.net.clone(),
            connection: self.connection,
            side: self.side,
        })
    }

    fn try_read(&self, cx: &Context<'_>, buf: &mut ReadBuf<'_>) -> io::Result<ReadResult> {
        let mut net = self.net.0.lock();
        let (id, side) = (self.connection, self.side);
        let connection = net
            .connections
            .get(&id)
            .ok_or(io::ErrorKind::ConnectionReset)?;
        let is_cut = net.is_cut(
            connection.processes[1 - side].machine,
            connection.processes[side].machine,
            connection.port,
        );
        let connection = net
            .connections
            .get_mut(&id)
            .ok_or(io::ErrorKind::ConnectionReset)?;
        if connection.closed[side] {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let queue = &mut connection.written[1 - side];
        if is_cut || queue.is_silent {
            queue.reader = Some(cx.waker().clone());
            return Ok(ReadResult::Pending);
        }
        match queue.read(buf) {
            Ok(()) => {
                queue.writer.take().into_iter().for_each(Waker::wake);
                net.trace.add(Event::Received {
                    connection: id,
                    side,
                });
                return Ok(ReadResult::Ready);
            }
            Err(Some(arrival)) => {
                queue.reader = Some(cx.waker().clone());
                return Ok(ReadResult::ArrivesAt(arrival));
            }
            Err(None) => {}
        }
        match queue.end {
            Some((arrival, _)) if arrival > Instant::now() => {
                queue.reader = Some(cx.waker().clone());
                Ok(ReadResult::ArrivesAt(arrival))
            }
            Some((_, is_orderly)) => {
                net.trace.add(Event::Received {
                    connection: id,
                    side,
                });
                if is_orderly {
                    Ok(ReadResult::Ready)
                } else {
                    Err(io::ErrorKind::ConnectionReset.into())
                }
            }
            None => {
                queue.reader = Some(cx.waker().clone());
                Ok(ReadResult::Pending)
            }
        }
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match self.try_read(cx, buf)? {
                ReadResult::Ready => return Poll::Ready(Ok(())),
                ReadResult::Pending => return Poll::Pending,
                ReadResult::ArrivesAt(arrival) => {
                    let timer = self
                        .timer
                        .get_or_insert_with(|| Box::pin(sleep_until(arrival)));
                    if timer.deadline() != arrival {
                        timer.as_mut().reset(arrival);
                    }
                    if timer.as_mut().poll(cx).is_pending() {
                        return Poll::Pending;
                    }
                    self.timer = None;
                }
            }
        }
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut net = self.net.0.lock();
        let (delay, losses) = net.write_delay(self.connection, self.side);
        let Some(connection) = net.connections.get_mut(&self.connection) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let (side, other) = (self.side, 1 - self.side);
        let has_end_arrived = connection.written[other]
            .end
            .is_some_and(|(arrival, _)| arrival <= Instant::now());
        let is_other_side_closed = connection.closed[other] && has_end_arrived;
        let queue = &mut connection.written[side];
        if connection.closed[side] || is_other_side_closed || queue.end.is_some() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let free = MAX_BYTES_IN_FLIGHT.saturating_sub(queue.len);
        if free == 0 {
            queue.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(free);
        let arrival = arrival(delay, queue.last_arrival);
        queue.last_arrival = Some(arrival);
        queue.len += count;
        queue
            .chunks
            .push_back((arrival, Bytes::copy_from_slice(&bytes[..count]), losses));
        queue.reader.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut net = self.net.0.lock();
        let delay = net.delay();
        if let Some(connection) = net.connections.get_mut(&self.connection) {
            let queue = &mut connection.written[self.side];
            queue.end_after(delay, true);
            queue.wake();
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        let mut net = self.net.0.lock();
        net.close(self.connection, self.side, CloseKind::Orderly);
    }
}
