//! A simulated disk that takes time. Tasks in simulated time wait for its [`Speed`] before they use
//! it. Threads are held up within one operation, by a [`BlockedOperation`].

use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use futures::future::BoxFuture;

use super::{Operation, SimDisk};

/// Ends a test that would hang.
const BLOCK_TIMEOUT: Duration = Duration::from_mins(1);

/// How long [`Disk::simulated_delay`](crate::io::disk::Disk::simulated_delay) takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Speed {
    #[default]
    Normal,
    Slow(Duration),
    /// Until the disk gets another speed.
    Hung,
}

/// The disk's side of a [`BlockedOperation`].
pub(super) struct Block {
    operation: Operation,
    path: String,
    reached: Sender<()>,
    released: Receiver<()>,
}

/// Holds up the thread of an operation until it is dropped.
pub struct BlockedOperation {
    reached: Receiver<()>,
    _release: Sender<()>,
}

impl BlockedOperation {
    pub fn wait_until_reached(&self) {
        let reached = self.reached.recv_timeout(BLOCK_TIMEOUT);
        reached.expect("a thread begins the operation");
    }
}

impl SimDisk {
    /// Sets the speed. It outlasts crashes.
    pub fn set_speed(&self, speed: Speed) {
        self.speed.send_replace(speed);
    }

    /// Blocks the next such operation that changes a path that contains `path`.
    pub fn block(&self, operation: Operation, path: &str) -> BlockedOperation {
        let (reached_sender, reached) = mpsc::channel();
        let (release, released) = mpsc::channel();
        self.state.lock().block = Some(Block {
            operation,
            path: path.to_owned(),
            reached: reached_sender,
            released,
        });
        BlockedOperation {
            reached,
            _release: release,
        }
    }

    pub(super) fn wait_if_blocked(&self, operation: Operation, path: &Path) {
        let is_meant = |block: &mut Block| {
            block.operation == operation && path.to_string_lossy().contains(&block.path)
        };
        let block = self.state.lock().block.take_if(is_meant);
        // Sending fails if the operation was released before it began.
        if let Some(block) = block.filter(|block| block.reached.send(()).is_ok()) {
            assert_eq!(
                block.released.recv_timeout(BLOCK_TIMEOUT),
                Err(mpsc::RecvTimeoutError::Disconnected),
                "the test does not wait for the operation that it has blocked"
            );
        }
    }

    pub(super) fn delay(&self) -> Option<BoxFuture<'static, ()>> {
        let speed = *self.speed.borrow();
        match speed {
            Speed::Normal => None,
            Speed::Slow(time) => Some(Box::pin(tokio::time::sleep(time))),
            Speed::Hung => {
                let sender = self.speed.clone();
                Some(Box::pin(async move {
                    let mut speeds = sender.subscribe();
                    let answers = speeds.wait_for(|speed| *speed != Speed::Hung).await;
                    drop(answers.expect("this task has a sender"));
                }))
            }
        }
    }
}
