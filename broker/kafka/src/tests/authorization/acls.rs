//! CreateAcls, DescribeAcls and DeleteAcls.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::create_acls_request::AclCreation;
use kafka_wire::delete_acls_request::DeleteAclsFilter;
use kafka_wire::*;

use super::*;
use crate::common::acls::MAX_ALTERED_ACLS;

const INVALID: i16 = ErrorCode::InvalidRequest.code();

/// Allows alice to read a topic.
pub(super) fn creation(topic: &str) -> AclCreation {
    message!(AclCreation {
        resource_type: 2,
        resource_name: topic.into(),
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3
    })
}

pub(super) fn any() -> DeleteAclsFilter {
    message!(DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1
    })
}

pub(super) fn describe_all() -> DescribeAclsRequest {
    message!(DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1
    })
}

fn changed<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut value);
    value
}

async fn create(client: &Client<'_>, creations: Vec<AclCreation>) -> Vec<i16> {
    client
        .errors(3, message!(CreateAclsRequest { creations }))
        .await
}

async fn delete(client: &Client<'_>, filters: Vec<DeleteAclsFilter>) -> DeleteAclsResponse {
    client
        .call(3, message!(DeleteAclsRequest { filters }))
        .await
}

/// The names of the patterns, each with the number of its ACLs.
async fn describe(client: &Client<'_>, request: DescribeAclsRequest) -> Vec<String> {
    let resources = client.call(3, request).await.resources.into_iter();
    resources
        .map(|it| format!("{} {}", it.resource_name, it.acls.len()))
        .collect()
}

#[tokio::test]
async fn acls_are_created_described_and_deleted() {
    let f = Fixture::start().await;
    let (admin, alice) = (f.connect("admin"), f.connect("alice"));
    let creations = vec![
        creation("t"),
        creation("t"),
        changed(creation("t"), |it| it.host = "10.0.0.0/8".into()),
        changed(creation("top"), |it| it.resource_pattern_type = 4),
        creation("u"),
    ];
    assert!(create(&admin, creations).await.is_empty());
    assert!(alice.errors(12, f.requests(12).fetch()).await.is_empty());
    assert_eq!(
        describe(&admin, describe_all()).await,
        ["t 2", "u 1", "top 1"]
    );
    let matching = changed(describe_all(), |it| {
        (it.pattern_type_filter, it.resource_name_filter) = (2, Some("topic".into()));
    });
    assert_eq!(describe(&admin, matching).await, ["top 1"]);

    let filters = vec![
        changed(any(), |it| it.resource_name_filter = Some("t".into())),
        changed(any(), |it| it.operation = 0),
        changed(any(), |it| it.principal_filter = Some("User:bob".into())),
    ];
    let results = delete(&admin, filters).await.filter_results;
    let results = results
        .iter()
        .map(|it| (it.error_code, it.matching_acls.len()));
    assert_eq!(results.collect::<Vec<_>>(), [(0, 2), (INVALID, 0), (0, 0)]);
    assert_eq!(describe(&admin, describe_all()).await, ["u 1", "top 1"]);
    assert_eq!(
        alice.errors(12, f.requests(12).fetch()).await,
        [TOPIC_DENIED]
    );
}

#[tokio::test]
async fn an_invalid_acl_is_refused_with_its_cause_and_the_others_are_created() {
    let f = Fixture::start().await;
    let admin = f.connect("admin");
    for (invalid, cause) in [
        (creation(""), "name is empty"),
        (creation(&"x".repeat(5000)), "longer than"),
        (
            changed(creation("t"), |it| it.resource_type = 4),
            "kafka-cluster",
        ),
        (
            changed(creation("t"), |it| it.resource_type = 1),
            "resource type 1",
        ),
        (
            changed(creation("t"), |it| it.resource_pattern_type = 2),
            "pattern type 2",
        ),
        (changed(creation("t"), |it| it.operation = 1), "operation 1"),
        (
            changed(creation("t"), |it| it.permission_type = 1),
            "permission type 1",
        ),
        (
            changed(creation("t"), |it| it.principal = "alice".into()),
            "User:NAME",
        ),
        (
            changed(creation("t"), |it| it.host = "db.example".into()),
            "IP address",
        ),
    ] {
        let creations = vec![invalid, creation("valid")];
        let response = admin
            .call(3, message!(CreateAclsRequest { creations }))
            .await;
        let message = response.results[0].error_message.as_deref().unwrap();
        assert!(message.contains(cause), "{message}");
        assert_eq!(errors(&response), [INVALID]);
        assert_eq!(describe(&admin, describe_all()).await, ["valid 1"]);
    }
}

#[tokio::test]
async fn the_work_of_a_request_is_bounded() {
    let f = Fixture::start().await;
    let admin = f.connect("admin");
    let count = || f.test.broker.metadata.image().acls().len();
    let mut creations = (0..=MAX_ALTERED_ACLS)
        .map(|it| creation(&it.to_string()))
        .collect::<Vec<_>>();
    let errors_of_all = create(&admin, creations.clone()).await;
    assert_eq!(
        errors_of_all,
        vec![ErrorCode::PolicyViolation.code(); creations.len()]
    );
    assert_eq!(count(), 0);
    for creations in [creations.split_off(1), creations] {
        assert!(create(&admin, creations).await.is_empty());
    }
    assert_eq!(errors(&delete(&admin, vec![any()]).await), [INVALID]);
    let without_match = changed(any(), |it| it.resource_type_filter = 3);
    assert_eq!(
        errors(&delete(&admin, vec![without_match; 501]).await),
        [INVALID; 501]
    );
    assert_eq!(count(), MAX_ALTERED_ACLS + 1);
}

#[tokio::test]
async fn without_an_authorizer_there_are_no_acls() {
    let test = TestBroker::start();
    let client = Client::new(&test, "alice", ListenerId::UNNAMED);
    let disabled = [ErrorCode::SecurityDisabled.code()];
    assert_eq!(create(&client, vec![creation("t")]).await, disabled);
    assert_eq!(errors(&delete(&client, vec![any()]).await), disabled);
    assert_eq!(client.errors(3, describe_all()).await, disabled);
}
