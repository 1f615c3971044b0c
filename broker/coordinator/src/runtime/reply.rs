//! The channel for the response to a request.

/// Where the response to a request goes. If it is dropped without a response, because the shard is
/// unloaded, the client gets NOT_COORDINATOR.
pub type Reply<T> = tokio::sync::oneshot::Sender<T>;

/// Sends a response. The requester may have stopped waiting, and then needs none.
pub fn respond<T>(reply: Reply<T>, response: T) {
    let _ = reply.send(response);
}
