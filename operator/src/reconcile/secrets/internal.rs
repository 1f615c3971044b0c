//! The Secrets for the connections inside a cluster: its CA, the operator's certificate, and the
//! certificates of each pool's pods.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::ca::authority;
use super::stored::{data, read};
use crate::admin::Credentials;
use crate::build::{self, DesiredCluster, DesiredPool, Object};
use crate::certificates::{self, CaPurpose, ClusterCa};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::observe::dereference::ObservedObjects;

/// The certificates that belong to the whole cluster.
pub(crate) struct ClusterCertificates {
    pub(crate) authorities: ClusterCa,
    pub(crate) credentials: Credentials,
    /// The Secret of the CA, then that of the operator's certificate.
    pub(crate) secrets: Vec<Object>,
}

/// Creates or renews the CA and the operator's certificate where needed.
pub(crate) async fn cluster_certificates(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    now: Timestamp,
) -> Result<ClusterCertificates, ReconcileError> {
    let authority_name = names::authority_secret(&observed.name);
    let (purpose, id) = (CaPurpose::Nodes, &desired.cluster_id);
    let authorities = authority(context, observed, purpose, &authority_name, id, now).await?;
    let operator_name = names::operator_secret(&observed.name);
    let current = data(read(context, observed, &operator_name).await?.as_ref());
    let operator = certificates::operator_certificate(
        &authorities,
        &desired.cluster_id,
        current.as_ref(),
        now,
    )?;
    let credentials = Credentials {
        cluster_id: desired.cluster_id.clone(),
        authorities: operator[certificates::CA].clone(),
        certificate: operator[certificates::CERTIFICATE].clone(),
        key: operator[certificates::KEY].clone(),
    };
    let secrets = vec![
        build::secret(
            desired,
            &authority_name,
            BTreeMap::new(),
            authorities.data(),
        ),
        build::secret(desired, &operator_name, BTreeMap::new(), &operator),
    ];
    Ok(ClusterCertificates {
        authorities,
        credentials,
        secrets,
    })
}

/// The pods of a pool.
pub(crate) struct PoolPods {
    pool: String,
    first_node_id: i32,
    replicas: i32,
    /// The value of the annotation [`names::POOL_SPEC`].
    spec: String,
}

/// The pods that should exist.
pub(crate) fn desired_pods(desired: &DesiredCluster) -> Vec<PoolPods> {
    let pods = |pool: &DesiredPool| PoolPods {
        pool: pool.pool.name.clone(),
        first_node_id: pool.pool.first_node_id,
        // Pods of a suspended cluster keep their certificates.
        replicas: pool.former_size.unwrap_or(pool.replicas),
        spec: build::pool_spec(&pool.pool),
    };
    desired.pools.iter().map(pods).collect()
}

/// The pods of the existing StatefulSets, whatever the spec says. Only the node ids are read from a
/// pool's former spec, because the rest may be unreadable.
pub(crate) fn present_pods(observed: &ObservedObjects) -> Vec<PoolPods> {
    let pods = |pool: &String| {
        let recorded = observed.recorded_spec(pool)?;
        let spec: serde_json::Value = serde_json::from_str(recorded).ok()?;
        Some(PoolPods {
            pool: pool.clone(),
            first_node_id: i32::try_from(spec["firstNodeId"].as_i64()?).ok()?,
            replicas: observed.replicas(pool)?,
            spec: recorded.clone(),
        })
    };
    observed.stateful_sets.keys().filter_map(pods).collect()
}

/// The Secrets of the pools, each with a certificate for every pod of the pool.
pub(crate) async fn pool_secrets(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    pools: &[PoolPods],
    authorities: &ClusterCa,
    now: Timestamp,
) -> Result<Vec<Object>, ReconcileError> {
    let mut secrets = Vec::new();
    for pool in pools {
        let name = names::pool_secret(&observed.name, &pool.pool);
        let current = data(read(context, observed, &name).await?.as_ref());
        let pods: Vec<(String, i32)> = (0..pool.replicas)
            .map(|ordinal| {
                (
                    names::pod(&observed.name, &pool.pool, ordinal),
                    pool.first_node_id + ordinal,
                )
            })
            .collect();
        let certificates = certificates::node_certificates(
            authorities,
            &desired.cluster_id,
            &pods,
            current.as_ref(),
            now,
        )?;
        let annotations = BTreeMap::from([(names::POOL_SPEC.to_owned(), pool.spec.clone())]);
        secrets.push(build::secret(desired, &name, annotations, &certificates));
    }
    Ok(secrets)
}
