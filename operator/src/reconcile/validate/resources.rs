//! Compute resources with which a container can't be created, or can't start. The schema has no rules for them:
//! before 1.34, Kubernetes takes a quantity for megabytes long, and refuses such a rule for its cost.

use std::cmp::Ordering;

use k8s_openapi::api::core::v1::ResourceRequirements;

use crate::crd::{ChronikClusterSpec, Pool};
use crate::lifecycle::Problem;
use crate::{names, quantity};

/// A broker does not start with less memory.
const MIN_BROKER_MEMORY: &str = "32Mi";
/// No container does, because the runtime's own process counts until the program starts.
const MIN_MEMORY: &str = "4Mi";

pub(super) fn problem(spec: &ChronikClusterSpec) -> Option<Problem> {
    spec.pools.iter().find_map(|pool| {
        let mut containers = containers(pool);
        let (name, why) = containers.find_map(|(name, it)| Some((name, mistake(name, it?)?)))?;
        Some(Problem {
            reason: "InvalidResources",
            message: format!(
                "Container {name} of pool {} {why}. The cluster is left as it is until the spec is corrected.",
                pool.name
            ),
        })
    })
}

/// The names of a pool's containers, each with the resources that the spec gives it.
fn containers(pool: &Pool) -> impl Iterator<Item = (&str, Option<&ResourceRequirements>)> {
    let template = pool.template.as_ref();
    let own = [
        (names::BROKER_CONTAINER, pool.resources.as_ref()),
        (
            names::CERTIFICATE_CONTAINER,
            template.and_then(|it| it.certificate_resources.as_ref()),
        ),
    ];
    let others = template.into_iter().flat_map(|it| &it.containers);
    own.into_iter()
        .chain(others.map(|it| (it.name.as_str(), it.resources.as_ref())))
}

/// What is wrong, as words after the container's name.
fn mistake(container: &str, resources: &ResourceRequirements) -> Option<String> {
    let limits = resources.limits.as_ref()?;
    let is_less = |a: &str, b: &str| quantity::compare(a, b) == Some(Ordering::Less);
    let minimum = if container == names::BROKER_CONTAINER {
        MIN_BROKER_MEMORY
    } else {
        MIN_MEMORY
    };
    // For Kubernetes, a limit of 0 is none.
    if let Some(limit) = limits.get("memory").map(|it| &it.0)
        && is_less("0", limit)
        && is_less(limit, minimum)
    {
        let hint = limit.strip_suffix('m');
        let hint = hint
            .map_or_default(|it| format!(". The unit m means thousandths of a byte: write {it}Mi"));
        return Some(format!(
            "has a memory limit of {limit}, and can't start with less than {minimum}{hint}"
        ));
    }
    let mut requests = resources.requests.iter().flatten();
    requests.find_map(|(name, request)| {
        let (request, limit) = (&request.0, &limits.get(name)?.0);
        is_less(limit, request)
            .then(|| format!("requests {request} of {name}, which is above its limit of {limit}"))
    })
}
