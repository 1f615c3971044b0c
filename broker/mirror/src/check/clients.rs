//! Checks what the source keeps for its clients, besides records.

use std::collections::BTreeSet;

use chronik_client::ClientError;
use chronik_client::admin::{list_transactions, list_users};
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::Image;
use chronik_protocol::{ErrorCode, message};
use futures::future::join_all;
use kafka_wire::{DescribeDelegationTokenRequest, FetchRequest, ListGroupsRequest};

use super::Check;
use crate::findings::{error, explained, line, note, silent_node, some_of, warning};
use crate::groups::{check_settings, list_source_groups};
use crate::proto::{DescribeNodeRequest, Finding};
use crate::source_admin::{SourceAdmin, SourceCluster};

/// The groups that would be copied, and the findings about groups.
pub(super) async fn groups(
    check: &Check<'_>,
    source: &SourceCluster,
) -> (Vec<String>, Vec<Finding>) {
    let (source_admin, spec) = (check.source_admin, check.spec);
    if spec.groups.include.is_empty() {
        let message = "none are included, so consumers would not find their offsets here";
        return (Vec::new(), vec![note("groups", message)]);
    }
    let listed = list_source_groups(source_admin.source())
        .await
        .map_err(line);
    let included = listed.and_then(|mut groups| {
        let matcher = NameMatcher::new(&spec.groups).map_err(line)?;
        groups.retain(|it| matcher.matches(it));
        Ok(groups)
    });
    let groups = match included {
        Ok(groups) => groups,
        Err(why) => {
            return (
                Vec::new(),
                vec![error("groups", format!("they can't be listed: {why}"))],
            );
        }
    };
    let mut findings = Vec::new();
    if groups.is_empty() {
        let message = "none of the source's is included; a pattern must match a whole name, and the mirror's user sees only groups that it may describe";
        findings.push(note("groups", message));
    }
    let share_groups = share_groups(source_admin, source).await;
    if !share_groups.is_disjoint(&groups) {
        let message = format!(
            "only the start offsets of {} are copied, so they may get records again that they have acknowledged",
            some_of(share_groups.intersection(&groups))
        );
        findings.push(warning("share groups", message));
    }
    findings.extend(active_here(check, &groups).await);
    match check_settings(&check.nodes.local.context, source_admin.source(), &groups).await {
        Ok(warnings) => findings.extend(warnings),
        Err(why) => findings.push(warning(
            "groups",
            format!("their settings can't be read: {why}"),
        )),
    }
    (groups.iter().map(line).collect(), findings)
}

/// Says which of the source's groups get no offsets, because they have members here.
async fn active_here(check: &Check<'_>, groups: &BTreeSet<String>) -> Vec<Finding> {
    let request = DescribeNodeRequest {
        mirror: check.name.to_owned(),
        groups: false,
        active_groups: true,
    };
    let (nodes, mut findings, mut active) = (check.nodes, Vec::new(), BTreeSet::new());
    for (node, answer) in nodes
        .reports(check.image, request, nodes.options.peer_timeout)
        .await
    {
        match answer {
            Ok(report) => active.extend(report.active_groups),
            Err(why) => {
                let message = format!("its groups are not checked: {}", why.message());
                findings.push(silent_node(node, message));
            }
        }
    }
    if !active.is_disjoint(groups) {
        let message = format!(
            "the offsets of {} are not copied while they have members here",
            some_of(active.intersection(groups))
        );
        findings.push(warning("groups", message));
    }
    findings
}

/// A broker that does not answer has failed the listing of all groups already.
async fn share_groups(source_admin: &SourceAdmin, source: &SourceCluster) -> BTreeSet<String> {
    let mut requests = Vec::new();
    for &broker in &source.brokers {
        requests.push(source_admin.in_time("ListGroups", async move {
            let connection = source_admin.client().broker(broker).await?;
            connection.send(&ListGroupsRequest::default()).await
        }));
    }
    let responses = join_all(requests).await;
    let groups = responses.into_iter().flatten().flat_map(|it| it.groups);
    let share_groups = groups.filter(|it| it.protocol_type.as_str() == "share");
    share_groups.map(|it| it.group_id.to_string()).collect()
}

pub(super) async fn logins_and_transactions(
    source_admin: &SourceAdmin,
    image: &Image,
) -> Vec<Finding> {
    let (users, tokens, transactions, old_clients) = tokio::join!(
        biased;
        Box::pin(missing_users(source_admin, image)),
        Box::pin(delegation_tokens(source_admin)),
        Box::pin(transactional_ids(source_admin)),
        Box::pin(old_clients(source_admin)),
    );
    users
        .into_iter()
        .chain(tokens)
        .chain(transactions)
        .chain(old_clients)
        .collect()
}

/// Kafka's APIs don't tell which versions clients use, only which ones they could.
async fn old_clients(source_admin: &SourceAdmin) -> Option<Finding> {
    const SUBJECT: &str = "old clients";
    /// Kafka 4 has dropped the versions below it, together with the other old ones (KIP-896).
    const OLDEST_FETCH: i16 = 4;
    let connecting = source_admin.client().any_broker();
    let broker = match source_admin.in_time("ApiVersions", connecting).await {
        Ok(broker) => broker,
        Err(why) => return Some(note(SUBJECT, format!("not checked: {}", explained(&why)))),
    };
    let message = "the source accepts clients older than Kafka 2.1, and this cluster, like Kafka 4, may close their connections; Kafka 3.7 to 3.9 count their requests in the metric DeprecatedRequestsPerSec";
    let oldest = broker.oldest_version_of::<FetchRequest>()?;
    (oldest < OLDEST_FETCH).then(|| warning(SUBJECT, message))
}

fn unchecked(subject: &str, why: &ClientError) -> Finding {
    note(
        subject,
        format!(
            "they don't move, and the source does not list them: {}",
            explained(why)
        ),
    )
}

/// Mirroring rule 17.
async fn missing_users(source_admin: &SourceAdmin, image: &Image) -> Vec<Finding> {
    let listing = list_users(source_admin.client());
    let users = match source_admin
        .in_time("DescribeUserScramCredentials", listing)
        .await
    {
        Ok(users) => users,
        Err(why) => return vec![unchecked("SCRAM users", &why)],
    };
    let missing = users.iter().filter_map(|user| {
        let mechanisms = user.credentials.iter().map(|(mechanism, _)| *mechanism);
        let missing: Vec<_> = mechanisms.filter(|it| image.scram_users().credential(&user.name, *it).is_none()).collect();
        (!missing.is_empty()).then(|| {
            let message = format!("it has no password for {} here, and passwords can't be copied; see: chronik user --help", some_of(missing));
            warning(format!("user {}", user.name), message)
        })
    });
    missing.collect()
}

/// The response has the tokens' secrets, so only their owners leave this function.
async fn delegation_tokens(source_admin: &SourceAdmin) -> Option<Finding> {
    const SUBJECT: &str = "delegation tokens";
    let request = message!(DescribeDelegationTokenRequest { owners: None });
    let exchange = async {
        source_admin
            .client()
            .any_broker()
            .await?
            .send(&request)
            .await
    };
    let response = match source_admin
        .in_time("DescribeDelegationToken", exchange)
        .await
    {
        Ok(response) => response,
        Err(ClientError::Unsupported { .. }) => return None,
        Err(why) => return Some(unchecked(SUBJECT, &why)),
    };
    // The source has none, or does not tell over this listener.
    let without_tokens = [
        ErrorCode::DelegationTokenAuthDisabled,
        ErrorCode::DelegationTokenRequestNotAllowed,
    ];
    if response.error_code != 0
        && !without_tokens
            .iter()
            .any(|it| it.code() == response.error_code)
    {
        return Some(unchecked(
            SUBJECT,
            &ClientError::refused("list them", response.error_code, None),
        ));
    }
    let owners: BTreeSet<&str> = response
        .tokens
        .iter()
        .map(|it| it.principal_name.as_str())
        .collect();
    (!owners.is_empty()).then(|| {
        warning(
            SUBJECT,
            format!(
                "those of {} don't move; give their clients passwords or certificates",
                some_of(owners)
            ),
        )
    })
}

async fn transactional_ids(source_admin: &SourceAdmin) -> Option<Finding> {
    const SUBJECT: &str = "transactional ids";
    let listing = list_transactions(source_admin.client(), false);
    match source_admin.in_time("ListTransactions", listing).await {
        Ok(listed) if listed.is_empty() => None,
        Ok(listed) => {
            let ids = some_of(listed.iter().map(|(_, it)| it.transactional_id.as_str()));
            let message = format!(
                "{ids} don't move, and their writes can't be forwarded; stop their producers before the promotion, and start them here after it"
            );
            Some(warning(SUBJECT, message))
        }
        Err(why) => Some(unchecked(SUBJECT, &why)),
    }
}
