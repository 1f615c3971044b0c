//! Counts the connections whose clients don't take their responses. The kernel keeps memory for each
//! of them that no pool counts, so only a limited number get a well-filled socket.

use std::io;

use chronik_base::io::net::unsent;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use prometheus_client::metrics::gauge::Gauge;

use super::Connection;
use super::transport::Transport;
use crate::request_handler::ApiRequestHandler;

static TOO_MANY: RateLimitedLog = RateLimitedLog::new("clients that don't read their responses");

/// A socket may keep so many unsent bytes without being counted. Shorter responses need no check.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// Counts a connection until it is dropped.
pub(super) struct BlockedSocket(Gauge);

impl Drop for BlockedSocket {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl<H: ApiRequestHandler, T: Transport> Connection<H, T> {
    pub(super) fn has_too_many_blocked_sockets(&self) -> bool {
        let blocked = self.listener.metrics.blocked_connections.get();
        blocked as usize >= self.listener.limits.max_filled_sockets
    }

    /// Counts a connection whose socket has taken its responses whole, while much of them is still there.
    /// `sent` is the number of bytes that it has just taken.
    pub(super) fn count_if_unsent(&mut self, sent: usize) -> io::Result<()> {
        if sent <= UNCOUNTED_BYTES && self.blocked.is_none() {
            return Ok(());
        }
        let socket = self.stream.underlying_socket();
        if socket.map_or(Ok(0), unsent::count)? > UNCOUNTED_BYTES {
            self.count_as_blocked();
        } else {
            self.blocked = None;
        }
        Ok(())
    }

    pub(super) fn count_as_blocked(&mut self) {
        if self.blocked.is_some() {
            return;
        }
        let gauge = self.listener.metrics.blocked_connections.clone();
        let limit = self.listener.limits.max_filled_sockets;
        let is_last = gauge.inc() as usize + 1 == limit;
        self.blocked = Some(BlockedSocket(gauge));
        if is_last && let Some(line) = TOO_MANY.line() {
            tracing::warn!(
                peer = %self.session.peer,
                principal = %self.session.principal,
                client_id = self.client_id.as_str(),
                left_out = line.left_out(),
                "this is one of {limit} clients that have not read their responses; to save memory, responses are now sent in small pieces, which takes more CPU time"
            );
        }
    }
}
