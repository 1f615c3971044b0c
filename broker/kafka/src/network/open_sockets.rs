//! Second descriptors of the clients' sockets, with which the listener can end connections whose
//! thread is stuck. `sendfile` waits for the disk if the kernel has evicted a page since it was checked.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::net::{Shutdown, shutdown};

#[derive(Default)]
struct Sockets {
    copies: BTreeMap<u64, OwnedFd>,
    open: usize,
    added: u64,
}

pub(crate) struct OpenSockets {
    sockets: Mutex<Sockets>,
    /// The most descriptors that connections and their copies take together. Copies give way.
    max_descriptors: usize,
}

/// Must be dropped with the connection, because the copy keeps the socket open.
pub(crate) struct SocketEntry {
    owner: Arc<OpenSockets>,
    number: u64,
}

impl OpenSockets {
    pub(crate) fn new(max_descriptors: usize) -> Arc<Self> {
        Arc::new(Self {
            sockets: Mutex::default(),
            max_descriptors,
        })
    }

    pub(crate) fn add(self: &Arc<Self>, socket: impl AsFd) -> SocketEntry {
        let mut sockets = self.sockets.lock();
        sockets.open += 1;
        sockets.added += 1;
        let number = sockets.added;
        let used = sockets.open + sockets.copies.len();
        if used > self.max_descriptors {
            sockets.copies.pop_last();
        } else if used < self.max_descriptors {
            match socket.as_fd().try_clone_to_owned() {
                Ok(copy) => drop(sockets.copies.insert(number, copy)),
                Err(error) => tracing::debug!(%error, "cannot duplicate a socket's descriptor"),
            }
        }
        SocketEntry {
            owner: self.clone(),
            number,
        }
    }

    /// Tells the clients that their connections have ended.
    pub(crate) fn shut_down_all(&self) {
        let copies = std::mem::take(&mut self.sockets.lock().copies);
        for copy in copies.into_values() {
            // This fails only if the connection has ended already.
            let _ = shutdown(copy, Shutdown::Both);
        }
    }
}

impl Drop for SocketEntry {
    fn drop(&mut self) {
        let mut sockets = self.owner.sockets.lock();
        sockets.open -= 1;
        sockets.copies.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    fn pair() -> (UnixStream, UnixStream) {
        let (client, server) = UnixStream::pair().expect("there are descriptors");
        client.set_nonblocking(true).expect("it is open");
        (client, server)
    }

    fn has_ended(mut client: &UnixStream) -> bool {
        matches!(client.read(&mut [0]), Ok(0))
    }

    #[test]
    fn a_connection_ends_although_its_owner_does_nothing() {
        let sockets = OpenSockets::new(10);
        let (client, server) = pair();
        let _entry = sockets.add(&server);
        assert!(!has_ended(&client));
        sockets.shut_down_all();
        assert!(has_ended(&client));
    }

    #[test]
    fn copies_give_way_to_connections_and_go_with_them() {
        let sockets = OpenSockets::new(5);
        let copies = || sockets.sockets.lock().copies.len();
        let mut connections = Vec::new();
        for expected in [1, 2, 2, 1, 0, 0] {
            let (client, server) = pair();
            connections.push((sockets.add(&server), client, server));
            assert_eq!(copies(), expected);
        }
        connections.clear();
        let entry = sockets.add(pair().1);
        assert_eq!(copies(), 1);
        drop(entry);
        assert_eq!(copies(), 0);
    }
}
