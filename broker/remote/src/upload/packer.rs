//! Collects the small uploads of many partitions, and writes them as one object (rule 27).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};

use chronik_core::metadata::{ManifestLocation, PackId, Timeline};
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::error::UploadError;
use super::job::Resources;
use crate::keys;
use crate::manifest::{self, Manifest, Member};
use crate::memory::Reservation;
use crate::store::StoreError;

/// The number of packs that are sent at once.
const PUTS_AT_ONCE: usize = 4;

type Reply = oneshot::Sender<Result<(Manifest, ManifestLocation), StoreError>>;

/// A pack that is not written yet.
struct Draft {
    timeline: Timeline,
    began: Instant,
    bytes: usize,
    members: Vec<Member>,
    replies: Vec<(Reply, Reservation)>,
}

#[derive(Default)]
pub(super) struct Packer {
    /// New members join the last one. All of them hold memory of the uploads.
    drafts: Mutex<VecDeque<Draft>>,
    added: Notify,
    next_number: AtomicU32,
}

impl Packer {
    /// Returns the member's manifest when its pack is written. A pack has at most `max_bytes`, or else
    /// one member.
    pub(super) async fn write(
        &self,
        timeline: Timeline,
        member: Member,
        memory: Reservation,
        max_bytes: usize,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let (reply, outcome) = oneshot::channel();
        {
            let mut drafts = self.drafts.lock();
            let fits =
                |it: &Draft| it.timeline == timeline && it.bytes + member.bytes() <= max_bytes;
            if !drafts.back().is_some_and(fits) {
                drafts.push_back(Draft {
                    timeline,
                    began: Instant::now(),
                    bytes: 0,
                    members: Vec::new(),
                    replies: Vec::new(),
                });
                self.added.notify_one();
            }
            let draft = drafts.back_mut().expect("there is one with room");
            draft.bytes += member.bytes();
            draft.members.push(member);
            draft.replies.push((reply, memory));
        }
        // There is no reply if the node stops, or may no longer write.
        Ok(outcome.await.map_err(|_| UploadError::NotLeader)??)
    }

    /// Writes the packs. Never returns.
    pub(super) async fn run(&self, resources: &Resources) {
        let drafts = stream::unfold((), |()| async { Some((self.next(resources).await, ())) });
        let puts = drafts.for_each_concurrent(PUTS_AT_ONCE, |it| self.put(resources, it));
        puts.await;
    }

    async fn next(&self, resources: &Resources) -> Draft {
        loop {
            let began = self.drafts.lock().front().map(|it| it.began);
            let Some(began) = began else {
                self.added.notified().await;
                continue;
            };
            sleep_until(began + resources.options.pack_linger).await;
            return self.drafts.lock().pop_front().expect("only this takes one");
        }
    }

    async fn put(&self, resources: &Resources, draft: Draft) {
        let context = &resources.context;
        if *context.ownership.borrow() != Ok(draft.timeline) {
            return;
        }
        // A restarted node registers again, so its metadata index is higher by the time it leads.
        let id = PackId {
            index: context.metadata.image().index(),
            node: context.node,
            number: self.next_number.fetch_add(1, Ordering::Relaxed),
        };
        let (chunks, named) = manifest::pack(id, draft.members);
        let result = resources.put(&keys::pack(draft.timeline, id), chunks).await;
        for ((reply, _memory), named) in draft.replies.into_iter().zip(named) {
            // Fails if the leadership has ended meanwhile.
            let _ = reply.send(result.clone().map(|()| named));
        }
    }
}
