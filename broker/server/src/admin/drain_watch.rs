//! The stream of `WatchDrain`: a drain's progress every second.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock as _;
use futures::Stream;
use tonic::Status;

use super::progress::{self, TransferRate};
use super::proto::{self, DrainState};
use super::service::AdminService;

/// How often the progress is reported.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// A client's watch of one drain.
pub(super) struct DrainWatch {
    service: AdminService,
    node: NodeId,
    rate: TransferRate,
    next_report: tokio::time::Instant,
    /// Whether the last report was sent.
    is_finished: bool,
}

impl DrainWatch {
    /// Reports the progress until the drain has ended, or this node stops.
    pub(super) fn stream(
        service: AdminService,
        node: NodeId,
    ) -> impl Stream<Item = Result<proto::Drain, Status>> + Send {
        let (rate, next_report) = (TransferRate::default(), tokio::time::Instant::now());
        futures::stream::unfold(
            Self {
                service,
                node,
                rate,
                next_report,
                is_finished: false,
            },
            Self::next,
        )
    }

    async fn next(mut self) -> Option<(Result<proto::Drain, Status>, Self)> {
        if self.is_finished {
            return None;
        }
        let node = self.node;
        let stop = self.service.options.stop.clone();
        let progress = stop
            .run_until_cancelled(self.progress())
            .await
            .ok_or_else(|| {
                Status::unavailable(format!(
                    "watch the drain of node {node}: the answering node is stopping; the drain continues, so watch it on another node"
                ))
            });
        self.is_finished = !matches!(&progress, Ok(drain) if drain.state() == DrainState::Moving);
        Some((progress, self))
    }

    async fn progress(&mut self) -> proto::Drain {
        tokio::time::sleep_until(self.next_report).await;
        self.next_report = tokio::time::Instant::now() + WATCH_INTERVAL;
        let image = self.service.image();
        let sizes = self.service.replica_sizes(&image).await;
        let now = self.service.options.clock.monotonic();
        let bytes_per_second = self
            .rate
            .sample(now, sizes.replacing_replicas(&image, self.node));
        // Without a drain in the image, it was cancelled or the node was removed.
        let drain = progress::drain(&image, &sizes, self.node)
            .unwrap_or_else(|| progress::ended_drain(self.node));
        proto::Drain {
            bytes_per_second,
            ..drain
        }
    }
}
