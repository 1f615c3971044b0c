//! Leader election with a Lease. One of several operators is the leader. It exits as soon as it
//! can't be sure that it still holds the Lease.
//!
//! The Lease alone does not fence a paused operator. The brokers do: each write carries an operator
//! epoch, and brokers refuse writes with an epoch that was succeeded by a newer one.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::Client;
use kube::api::{Api, ObjectMeta, PostParams};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// How long the Lease is valid after a renewal.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// How long the leader acts after it has sent a renewal. The rest of the Lease is for its last requests to
/// arrive before another operator begins.
const RENEW_DEADLINE: Duration = Duration::from_secs(12);
/// How often the leader renews the Lease, and the other operators try to acquire it.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long a leader that stops waits for the release of the Lease.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Takes part in the leader election for one process.
pub struct LeaderElector {
    api: Api<Lease>,
    name: String,
    holder: String,
}

/// The last renewal by another holder, and when this process first observed it. Expiry is measured
/// from then with the local clock, because the clocks of other machines may differ.
struct ObservedRenewal {
    renew_time: Option<MicroTime>,
    observed_at: Instant,
}

impl LeaderElector {
    /// `name` is the name of the Lease. `holder` must be unique among all processes.
    pub fn new(client: Client, namespace: &str, name: &str, holder: &str) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            name: name.to_owned(),
            holder: holder.to_owned(),
        }
    }

    /// Waits until this process holds the Lease. Returns when it asked for it: the answer may be much later.
    pub async fn acquire(&self) -> Instant {
        let mut observed: Option<ObservedRenewal> = None;
        loop {
            let requested_at = Instant::now();
            match timeout(RENEW_DEADLINE, self.try_acquire(&mut observed)).await {
                Ok(Ok(true)) => return requested_at,
                Ok(Ok(false)) => {}
                Ok(Err(why)) => {
                    tracing::warn!(lease = self.name, %why, "could not acquire the lease; retrying");
                }
                Err(why) => {
                    tracing::warn!(lease = self.name, %why, "the API server did not answer; retrying");
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the Lease until it is lost, and returns the reason. A notification on `superseded`
    /// triggers a renewal at once.
    pub async fn renew_until_lost(&self, acquired_at: Instant, superseded: Arc<Notify>) -> String {
        let mut last_renewal = acquired_at;
        loop {
            let deadline = last_renewal + RENEW_DEADLINE;
            tokio::select! {
                () = sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)) => {}
                () = superseded.notified() => {
                    tracing::warn!("a broker has a newer operator epoch; checking the lease");
                }
            }
            let requested_at = Instant::now();
            if requested_at >= deadline {
                return format!("could not renew the lease {} before it expired", self.name);
            }
            // Without an answer, a request on a dead connection takes minutes.
            match timeout_at(deadline, self.renew()).await {
                Ok(Ok(true)) => last_renewal = requested_at,
                Ok(Ok(false)) => {
                    return format!("lost the lease {} to another operator", self.name);
                }
                Ok(Err(why)) => {
                    tracing::warn!(lease = self.name, %why, "could not renew the lease");
                }
                Err(why) => {
                    tracing::warn!(lease = self.name, %why, "the API server did not answer");
                }
            }
        }
    }

    /// Releases the Lease, so that another operator can acquire it at once.
    pub async fn release(&self) {
        let released = async {
            let Some(mut lease) = self.api.get_opt(&self.name).await? else {
                return Ok(());
            };
            if self.is_holder(&lease) {
                lease.spec.get_or_insert_default().holder_identity = None;
                self.api
                    .replace(&self.name, &PostParams::default(), &lease)
                    .await?;
            }
            Ok::<_, kube::Error>(())
        };
        match timeout(RELEASE_TIMEOUT, released).await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => tracing::debug!(%why, "could not release the lease; it will expire"),
            Err(_) => tracing::debug!("could not release the lease in time; it will expire"),
        }
    }

    fn is_holder(&self, lease: &Lease) -> bool {
        lease
            .spec
            .as_ref()
            .and_then(|spec| spec.holder_identity.as_ref())
            == Some(&self.holder)
    }

    async fn try_acquire(
        &self,
        observed: &mut Option<ObservedRenewal>,
    ) -> Result<bool, kube::Error> {
        let Some(lease) = self.api.get_opt(&self.name).await? else {
            let fresh = Lease {
                metadata: ObjectMeta {
                    name: Some(self.name.clone()),
                    ..ObjectMeta::default()
                },
                spec: Some(self.lease_spec(None)),
            };
            return succeeded(self.api.create(&PostParams::default(), &fresh).await);
        };
        let spec = lease.spec.clone().unwrap_or_default();
        let held = spec
            .holder_identity
            .as_ref()
            .is_some_and(|holder| !holder.is_empty())
            && !self.is_holder(&lease);
        if held {
            let unchanged = observed
                .as_ref()
                .filter(|observed| observed.renew_time == spec.renew_time);
            match unchanged {
                Some(renewal) if renewal.observed_at.elapsed() > LEASE_DURATION => {}
                Some(_) => return Ok(false),
                None => {
                    *observed = Some(ObservedRenewal {
                        renew_time: spec.renew_time.clone(),
                        observed_at: Instant::now(),
                    });
                    return Ok(false);
                }
            }
        }
        let acquired = Lease {
            spec: Some(self.lease_spec(Some(&spec))),
            ..lease
        };
        succeeded(
            self.api
                .replace(&self.name, &PostParams::default(), &acquired)
                .await,
        )
    }

    async fn renew(&self) -> Result<bool, kube::Error> {
        let Some(mut lease) = self.api.get_opt(&self.name).await? else {
            return self.try_acquire(&mut None).await;
        };
        if !self.is_holder(&lease) {
            return Ok(false);
        }
        lease.spec.get_or_insert_default().renew_time = Some(MicroTime(Timestamp::now()));
        succeeded(
            self.api
                .replace(&self.name, &PostParams::default(), &lease)
                .await,
        )
    }

    fn lease_spec(&self, previous: Option<&LeaseSpec>) -> LeaseSpec {
        let now = MicroTime(Timestamp::now());
        LeaseSpec {
            holder_identity: Some(self.holder.clone()),
            lease_duration_seconds: Some(LEASE_DURATION.as_secs() as i32),
            acquire_time: Some(now.clone()),
            renew_time: Some(now),
            lease_transitions: Some(
                previous
                    .and_then(|spec| spec.lease_transitions)
                    .unwrap_or(0)
                    + 1,
            ),
            ..LeaseSpec::default()
        }
    }
}

/// Whether a write of the Lease succeeded. A conflict with the write of another operator is not an
/// error.
fn succeeded(written: Result<Lease, kube::Error>) -> Result<bool, kube::Error> {
    match written {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(why) => Err(why),
    }
}
