//! Listeners: the brokers' settings, the objects for external clients, and changes of a running cluster.

use proptest::prelude::*;

use super::*;
use crate::cases::cases;

fn plain() -> Value {
    json!({ "name": "kafka", "port": 9092 })
}

fn scram() -> Value {
    json!({ "name": "scram", "port": 9093, "tls": true, "authentication": { "type": "ScramSha512" } })
}

fn external(kind: &str, fields: &Value) -> Value {
    let mut listener = json!({ "name": "outside", "port": 9094, "type": kind, "tls": true });
    for (name, value) in fields.as_object().into_iter().flatten() {
        listener[name] = value.clone();
    }
    listener
}

fn with_listeners(listeners: &[Value]) -> DesiredCluster {
    desired(json!({ "pools": [main_pool()], "listeners": listeners }))
}

/// `next` for a cluster with the StatefulSet and the NetworkPolicy of `applied`, and a pod of each of `pods`.
fn running(
    next: DesiredCluster,
    applied: &DesiredCluster,
    pods: &[&DesiredCluster],
) -> DesiredCluster {
    let set = object(applied, Kind::StatefulSet, "events-main");
    let set = decode(&set).expect("a StatefulSet");
    let pod = |it: &&DesiredCluster| Arc::new(decode(&template_of(it)).expect("a pod"));
    let pods: Vec<_> = pods.iter().map(pod).collect();
    let policy = object(applied, Kind::NetworkPolicy, "events-nodes");
    DesiredCluster {
        existing: ExistingObjects::new("events", [].iter(), [set].iter(), &pods)
            .with_network_policy(Some(&policy)),
        cluster_version: Some(SECURITY_VERSION),
        ..next
    }
}

/// The variables for listeners and the authorizer, as `NAME=VALUE`.
fn settings(desired: &DesiredCluster) -> Vec<String> {
    let template = template_of(desired);
    let variables = template["spec"]["containers"][0]["env"].as_array();
    let text = |it: &Value| {
        Some(format!(
            "{}={}",
            it["name"].as_str()?,
            it["value"].as_str()?
        ))
    };
    let all = variables.expect("variables").iter().filter_map(text);
    all.skip_while(|it| !it.starts_with("CHRONIK_SEEDS"))
        .skip(1)
        .take_while(|it| !it.starts_with("CHRONIK_GRPC"))
        .map(|it| it.replacen("CHRONIK_", "", 1))
        .collect()
}

#[test]
fn each_listener_has_its_settings() {
    let mutual =
        json!({ "name": "m-tls", "port": 9095, "tls": true, "authentication": { "type": "Tls" } });
    let oauth = json!({ "tls": false, "authentication": {
        "type": "OAuthBearer", "jwksUrl": "https://id.example/keys", "issuer": "$(id)", "audience": "kafka",
        "jwksCa": { "secretName": "id" }, "userNameClaim": "azp", "maxSessionSeconds": 3600,
        "audienceClaim": "client_id", "groupsClaim": "cognito:groups", "requiredClaims": ["hd=a", "hd=b"],
    } });
    let desired = desired(json!({
        "pools": [main_pool()],
        "listeners": [external("NodePort", &oauth), scram(), mutual],
        "authorization": { "superUsers": ["admin", "User:CN=root", "Group:ops"] },
    }));
    let host = "$(POD_NAME).events-nodes.prod.svc";
    assert_eq!(
        settings(&desired),
        [
            "LISTENERS=SCRAM://[::]:9093,M_TLS://[::]:9095,OUTSIDE://[::]:9094",
            &format!("ADVERTISED_LISTENERS=SCRAM://{host}:9093,M_TLS://{host}:9095"),
            "LISTENER_SECURITY_PROTOCOL_MAP=SCRAM:SASL_SSL,M_TLS:SSL,OUTSIDE:SASL_PLAINTEXT",
            "ADVERTISED_LISTENERS_FILE=/etc/chronik/pod/advertised-listeners",
            "LISTENER_NAME_SCRAM_SSL_CERTIFICATE_LOCATION=/etc/chronik/listeners/scram.crt",
            "LISTENER_NAME_SCRAM_SSL_KEY_LOCATION=/etc/chronik/listeners/scram.key",
            "LISTENER_NAME_SCRAM_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512",
            "LISTENER_NAME_M_TLS_SSL_CERTIFICATE_LOCATION=/etc/chronik/listeners/m-tls.crt",
            "LISTENER_NAME_M_TLS_SSL_KEY_LOCATION=/etc/chronik/listeners/m-tls.key",
            "LISTENER_NAME_M_TLS_SSL_CLIENT_AUTH=required",
            "LISTENER_NAME_M_TLS_SSL_TRUSTSTORE_LOCATION=/etc/chronik/listeners/clients_ca.crt",
            "LISTENER_NAME_OUTSIDE_SASL_ENABLED_MECHANISMS=OAUTHBEARER",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL=https://id.example/keys",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_OAUTHBEARER_EXPECTED_ISSUER=$$(id)",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_OAUTHBEARER_EXPECTED_AUDIENCE=kafka",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_OAUTHBEARER_SUB_CLAIM_NAME=azp",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_AUDIENCE_CLAIM_NAME=client_id",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_GROUPS_CLAIM_NAME=cognito:groups",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_REQUIRED_CLAIMS=hd=a,hd=b",
            "LISTENER_NAME_OUTSIDE_CONNECTIONS_MAX_REAUTH_MS=3600000",
            "LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_JAAS_CONFIG=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
             required ssl.truststore.type=\"PEM\" ssl.truststore.location=\"/etc/chronik/jwks/outside/ca.crt\";",
            "AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "SUPER_USERS=User:admin;User:CN=root;Group:ops",
        ]
    );
    assert_eq!(config::config_file(&desired), config::config_file(&small()));
}

#[test]
fn addresses_peers_and_the_source_of_certificates_restart_nothing() {
    let hash = |listener| hash_of(&with_listeners(&[scram(), listener]));
    let other = json!({
        "hostTemplate": "k{nodeId}.example.com", "class": "other", "annotations": { "a": "b" },
        "certificate": { "secretName": "own" }, "allowedPeers": [{ "podSelector": {} }],
    });
    assert_eq!(
        hash(external("NodePort", &json!({}))),
        hash(external("LoadBalancer", &other))
    );
}

#[test]
fn a_node_has_a_service_that_reaches_its_pod_only_with_the_protection_of_the_spec() {
    let fields = json!({
        "class": "nlb", "annotations": { "dns": "k-{nodeId}.example.com" },
        "allowedPeers": [{ "ipBlock": { "cidr": "192.0.2.0/24" } }],
    });
    let desired = with_listeners(&[plain(), external("LoadBalancer", &fields)]);
    let service = object(&desired, Kind::Service, "events-outside-2");
    assert_eq!(service["metadata"]["annotations"]["dns"], "k-2.example.com");
    assert_eq!(service["spec"]["loadBalancerClass"], "nlb");
    assert_eq!(service["spec"]["externalTrafficPolicy"], "Local");
    let selector = &service["spec"]["selector"];
    assert_eq!(
        selector["statefulset.kubernetes.io/pod-name"],
        "events-main-2"
    );
    let label = names::listener_label("outside");
    assert_eq!(selector[&label], "external.tls.anonymous");
    assert_eq!(
        template_of(&desired)["metadata"]["labels"][&label],
        selector[&label]
    );
    let bootstrap = object(&desired, Kind::Service, "events-outside-bootstrap");
    assert_eq!(
        bootstrap["metadata"]["annotations"]["dns"],
        "k-bootstrap.example.com"
    );
    let internal = object(&desired, Kind::Service, "events-bootstrap");
    assert_eq!(internal["spec"]["ports"].as_array().map(Vec::len), Some(1));
}

#[test]
fn node_ports_can_be_chosen() {
    let fields = json!({ "bootstrapNodePort": 30999, "nodePortBase": 31000 });
    let desired = with_listeners(&[plain(), external("NodePort", &fields)]);
    let port = |name| object(&desired, Kind::Service, name)["spec"]["ports"][0]["nodePort"].clone();
    assert_eq!(
        ["events-outside-bootstrap", "events-outside-2"].map(port),
        [30999, 31002]
    );
}

#[test]
fn an_ingress_leads_each_host_to_its_service() {
    let fields = json!({ "hostTemplate": "k-{nodeId}.example.com", "bootstrapHost": "k.example.com", "class": "nginx" });
    let desired = with_listeners(&[plain(), external("Ingress", &fields)]);
    let ingress = object(&desired, Kind::Ingress, "events-outside");
    assert_eq!(ingress["spec"]["ingressClassName"], "nginx");
    let route = |rule: &Value| {
        let service = rule["http"]["paths"][0]["backend"]["service"]["name"].as_str()?;
        assert_eq!(
            object(&desired, Kind::Service, service)["spec"]["type"],
            "ClusterIP"
        );
        Some(format!("{} {service}", rule["host"].as_str()?))
    };
    let rules = ingress["spec"]["rules"].as_array().expect("rules");
    assert_eq!(
        rules.iter().filter_map(route).collect::<Vec<_>>(),
        [
            "k.example.com events-outside-bootstrap",
            "k-0.example.com events-outside-0",
            "k-1.example.com events-outside-1",
            "k-2.example.com events-outside-2",
        ]
    );
}

#[test]
fn a_running_cluster_keeps_its_listener_until_it_has_the_version() {
    let old = small();
    for version in [None, Some(1), Some(2)] {
        let mut next = running(
            with_listeners(&[scram(), external("NodePort", &json!({}))]),
            &old,
            &[&old],
        );
        next.spec.authorization = Some(crate::crd::Authorization::default());
        next.cluster_version = version;
        assert!(next.listeners().awaits_version);
        assert_eq!(build(&next), build(&running(small(), &old, &[&old])));
        next.image = "chronik:2".to_owned();
        assert_ne!(
            hash_of(&next),
            hash_of(&old),
            "the upgrade that it waits for"
        );
    }
}

#[test]
fn a_new_cluster_is_closed_from_its_first_start() {
    let first = with_listeners(&[scram()]);
    assert_eq!(variable(&first, "CHRONIK_LISTENERS"), "SCRAM://[::]:9093");
    let mut forming = running(first.clone(), &first, &[&first]);
    for version in [None, Some(2), Some(3)] {
        forming.cluster_version = version;
        assert_eq!(hash_of(&forming), hash_of(&first));
    }
}

#[test]
fn the_listener_that_clients_use_stays_the_first_and_a_change_can_be_taken_back() {
    let old = small();
    let both = running(with_listeners(&[scram(), plain()]), &old, &[&old]);
    assert_eq!(
        variable(&both, "CHRONIK_LISTENERS"),
        "KAFKA://[::]:9092,SCRAM://[::]:9093"
    );
    assert_eq!(
        hash_of(&running(small(), &both, &[&both, &old])),
        hash_of(&old)
    );
    let later = running(small(), &both, &[&both]);
    assert_eq!(variable(&later, "CHRONIK_LISTENERS"), "KAFKA://[::]:9092");
}

#[test]
fn a_port_is_opened_to_more_peers_only_when_all_pods_protect_it() {
    let peers = |desired: &DesiredCluster| {
        object(desired, Kind::NetworkPolicy, "events-nodes")["spec"]["ingress"][0]["from"].clone()
    };
    let narrow = json!({ "name": "scram", "port": 9093, "allowedPeers": [{ "podSelector": {} }] });
    let old = with_listeners(&[narrow]);
    let new = running(with_listeners(&[scram()]), &old, &[&old]);
    assert!(peers(&old).is_array());
    assert_eq!(
        peers(&running(with_listeners(&[scram()]), &new, &[&new, &old])),
        peers(&old)
    );
    assert!(peers(&running(with_listeners(&[scram()]), &new, &[&new])).is_null());
}

fn any_listeners() -> impl Strategy<Value = Vec<Value>> {
    let other = json!({ "name": "other", "port": 9095 });
    let all = vec![plain(), scram(), other, external("NodePort", &json!({}))];
    let has_internal = |it: &Vec<Value>| it.iter().any(|it| it["type"].is_null());
    let some = proptest::sample::subsequence(all, 1..=3).prop_shuffle();
    some.prop_filter("one is internal", has_internal)
}

proptest! {
    #![proptest_config(cases(6, 48))]

    /// The template depends on the pods. That must not make a roll endless.
    #[test]
    fn a_roll_ends_whichever_changes_were_interrupted(
        first in any_listeners(),
        changes in proptest::collection::vec((any_listeners(), 0..3_usize), 1..4),
    ) {
        let mut applied = with_listeners(&first);
        let mut pods = vec![applied.clone(); 3];
        let mut replace_one = |listeners: &[Value]| {
            applied = running(with_listeners(listeners), &applied, &pods.iter().collect::<Vec<_>>());
            let outdated = pods.iter_mut().find(|it| hash_of(it) != hash_of(&applied));
            outdated.map(|pod| *pod = applied.clone()).is_some()
        };
        for (listeners, replaced) in &changes {
            for _ in 0..*replaced {
                replace_one(listeners);
            }
        }
        let (last, _) = &changes[changes.len() - 1];
        let restarts = (0..10).take_while(|_| replace_one(last)).count();
        prop_assert!(restarts <= 6, "{restarts} restarts");
        let settled = running(with_listeners(last), &applied, &pods.iter().collect::<Vec<_>>());
        prop_assert!(settled.has_listeners_in_all_pods());
    }
}

#[test]
fn the_ip_blocks_of_allowed_peers_close_load_balancers() {
    let ranges = |kind: &str, fields: Value| {
        let desired = with_listeners(&[plain(), external(kind, &fields)]);
        let [bootstrap, node] = ["events-outside-bootstrap", "events-outside-1"].map(|name| {
            object(&desired, Kind::Service, name)["spec"]["loadBalancerSourceRanges"].clone()
        });
        assert_eq!(bootstrap, node);
        node
    };
    let block =
        |cidr: &str, except: &[&str]| json!({ "ipBlock": { "cidr": cidr, "except": except } });
    let (office, pods) = (block("192.0.2.0/24", &[]), json!({ "podSelector": {} }));
    for (peers, expected) in [
        (json!([office, pods]), json!(["192.0.2.0/24"])),
        (
            json!([
                block("2001:db8::/32", &["2001:db8::/34"]),
                block("0.0.0.0/0", &["128.0.0.0/1"])
            ]),
            json!(["0.0.0.0/1", "2001:db8:4000::/34", "2001:db8:8000::/33"]),
        ),
        (
            json!([block("192.0.2.0/24", &["192.0.2.0/25", "192.0.2.128/25"])]),
            json!(["0.0.0.0/32"]),
        ),
        (json!([block("192.0.2.0/33", &[])]), json!(["192.0.2.0/33"])),
        (json!([pods]), Value::Null),
    ] {
        assert_eq!(
            ranges("LoadBalancer", json!({ "allowedPeers": peers })),
            expected
        );
    }
    assert!(ranges("NodePort", json!({ "allowedPeers": [office] })).is_null());
    let annotations =
        json!({ "service.beta.kubernetes.io/load-balancer-source-ranges": "192.0.2.0/28" });
    let annotated = json!({ "allowedPeers": [office], "annotations": annotations });
    assert!(ranges("LoadBalancer", annotated).is_null());
}

#[test]
fn services_have_the_options_of_their_listener_and_of_their_node() {
    let fields = json!({
        "allowedPeers": [{ "ipBlock": { "cidr": "10.0.0.0/8" } }], "sourceRanges": ["192.0.2.0/24"],
        "externalTrafficPolicy": "Cluster", "class": "example.com/balancer",
        "ipFamilyPolicy": "PreferDualStack", "ipFamilies": ["IPv6", "IPv4"],
        "labels": { "endpoint": "{nodeId}", "tier": "all" }, "annotations": { "pool": "all" },
        "bootstrap": { "loadBalancerIP": "192.0.2.9", "annotations": { "pool": "first" } },
        "nodes": [{ "id": 1, "loadBalancerIP": "192.0.2.1", "labels": { "tier": "one" }, "annotations": { "pool": "one" } }],
    });
    let desired = with_listeners(&[plain(), external("LoadBalancer", &fields)]);
    for (id, ip, tier, pool) in [
        ("bootstrap", Some("192.0.2.9"), "all", "first"),
        ("0", None, "all", "all"),
        ("1", Some("192.0.2.1"), "one", "one"),
    ] {
        let service = object(&desired, Kind::Service, &format!("events-outside-{id}"));
        let (spec, metadata) = (&service["spec"], &service["metadata"]);
        for same in ["externalTrafficPolicy", "ipFamilyPolicy", "ipFamilies"] {
            assert_eq!(spec[same], fields[same]);
        }
        assert_eq!(spec["loadBalancerSourceRanges"], fields["sourceRanges"]);
        assert_eq!(spec["loadBalancerClass"], fields["class"]);
        assert_eq!(spec["loadBalancerIP"].as_str(), ip);
        let labels = &metadata["labels"];
        assert_eq!(
            [
                &labels["endpoint"],
                &labels["tier"],
                &metadata["annotations"]["pool"]
            ],
            [id, tier, pool]
        );
    }
    let fields = json!({ "nodePortBase": 31000, "nodes": [{ "id": 1, "nodePort": 32000 }] });
    let desired = with_listeners(&[plain(), external("NodePort", &fields)]);
    let port = |name| object(&desired, Kind::Service, name)["spec"]["ports"][0]["nodePort"].clone();
    assert_eq!(
        ["events-outside-0", "events-outside-1"].map(port),
        [31000, 32000]
    );
}

#[test]
fn routes_get_the_annotations_and_share_the_labels_with_their_services() {
    let fields = json!({
        "hostTemplate": "k-{nodeId}.example.com", "labels": { "shard": "a" }, "annotations": { "node": "{nodeId}" },
        "allowedPeers": [{ "podSelector": {} }],
    });
    let desired = with_listeners(&[plain(), external("Route", &fields)]);
    let [route, service] =
        [Kind::Route, Kind::Service].map(|kind| object(&desired, kind, "events-outside-2"));
    assert_eq!(route["metadata"]["annotations"]["node"], "2");
    assert_eq!(service["metadata"]["annotations"].get("node"), None);
    assert_eq!(route["metadata"]["labels"], service["metadata"]["labels"]);
    assert_eq!(service["metadata"]["labels"]["shard"], "a");
    assert_eq!(service["spec"].get("externalTrafficPolicy"), None);
}
