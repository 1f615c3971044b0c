//! A trial is one fault at the start of a run. Nothing else is wrong then, so the reaction of the cluster can be checked.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::stream::Acks;
use futures::future::join_all;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::network::Latency;
use super::producers::Producer;
use super::trace::note;
use super::{CONVERGENCE_TIMEOUT, wait_until_resolved};

/// Long enough for late messages to arrive, and for the controller to act on a fault that has ended.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(3);
const FIRST_PRODUCER_ID: u64 = 3_000;

/// Runs a trial on a healthy cluster, and waits until that has recovered.
pub(super) async fn run(
    cluster: &Cluster,
    name: impl Debug,
    trial: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    let latency = cluster.env.scenario.latency;
    // Late messages can get a node fenced, too.
    cluster.env.net.set_latency(Latency {
        late_one_in: 0,
        ..latency
    });
    sleep(SETTLE_TIME).await;
    wait_until_resolved(CONVERGENCE_TIMEOUT, || cluster.convergence_problem()).await?;
    note!(cluster.env.trace, "trial {name:?} begins");
    (trial.await).map_err(|problem| format!("{name:?}: {problem}"))?;
    wait_until_resolved(CONVERGENCE_TIMEOUT, || cluster.convergence_problem())
        .await
        .map_err(|problem| format!("the cluster does not recover from {name:?}: {problem}"))?;
    cluster.env.net.set_latency(latency);
    Ok(())
}

/// Writes a batch with acks=all to each partition, all at once. Each `round` has new producers.
pub(super) async fn write_to_each(
    cluster: &Arc<Cluster>,
    partitions: &[TopicPartition],
    round: u64,
    timeout: Duration,
) -> Result<(), String> {
    let first_id = FIRST_PRODUCER_ID + round * partitions.len() as u64;
    let writes = (first_id..)
        .zip(partitions)
        .map(|(id, partition)| async move {
            let mut producer = Producer::new(cluster.clone(), id, Acks::All);
            let write = producer.write_within(*partition, timeout);
            match tokio::time::timeout(timeout, write).await {
                Ok(true) => Ok(()),
                _ => Err(format!("{partition:?} accepts no write within {timeout:?}")),
            }
        });
    join_all(writes).await.into_iter().collect()
}
