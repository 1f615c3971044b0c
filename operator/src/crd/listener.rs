//! The listeners of a cluster, and what protects them.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::external::{
    AddressType, BootstrapOverride, IpFamily, IpFamilyPolicy, NodeOverride, ParentRef,
    TrafficPolicy,
};
use super::metadata::{reserved_annotations, reserved_labels, valid_keys};

/// Listener for Kafka clients.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!(self.type in ['Ingress', 'TLSRoute', 'Route']) || (self.?tls.orValue(false) && has(self.hostTemplate))")
        .message("A listener of type Ingress, TLSRoute or Route needs tls: true and a hostTemplate, because the proxy finds the node by the host name in the TLS handshake."),
    validation = Rule::new("(self.type == 'TLSRoute') == has(self.parentRefs)")
        .message("A listener of type TLSRoute needs parentRefs, which name its Gateway. Other types have none."),
    validation = Rule::new("self.?tls.orValue(false) || !has(self.authentication) || self.authentication.type != 'Tls'")
        .message("Authentication of type Tls needs tls: true."),
    validation = Rule::new("self.?tls.orValue(false) || !has(self.certificate)")
        .message("A certificate is only used with tls: true."),
    validation = Rule::new(
        "self.type != 'Internal' || !(has(self.hostTemplate) || has(self.bootstrapHost) || has(self.annotations) || has(self.labels) \
         || has(self.advertisedPort) || has(self.ipFamilyPolicy) || has(self.ipFamilies) || has(self.bootstrap) || has(self.nodes))"
    ).message("hostTemplate, bootstrapHost, advertisedPort, annotations, labels, ipFamilyPolicy, ipFamilies, bootstrap and nodes are for listeners of other types than Internal."),
    validation = Rule::new("self.type in ['ClusterIP', 'LoadBalancer', 'NodePort'] || !(has(self.advertisedHost) || has(self.advertisedPortBase))")
        .message("advertisedHost and advertisedPortBase are for listeners of type ClusterIP, LoadBalancer or NodePort."),
    validation = Rule::new("!has(self.advertisedHost) || !has(self.hostTemplate)")
        .message("Set either advertisedHost, which is one host for all nodes, or hostTemplate, which gives each node its own."),
    validation = Rule::new("self.type in ['LoadBalancer', 'NodePort'] || !has(self.externalTrafficPolicy)")
        .message("externalTrafficPolicy is for listeners of type LoadBalancer or NodePort."),
    validation = Rule::new("self.type == 'LoadBalancer' || !(has(self.sourceRanges) || self.?bootstrap.?loadBalancerIP.hasValue() || (has(self.nodes) && self.nodes.exists(n, has(n.loadBalancerIP))))")
        .message("sourceRanges and loadBalancerIP are for listeners of type LoadBalancer."),
    validation = Rule::new("self.type == 'NodePort' || !(has(self.preferredAddressType) || (has(self.nodes) && self.nodes.exists(n, has(n.nodePort))))")
        .message("preferredAddressType and nodePort are for listeners of type NodePort."),
    validation = Rule::new("self.type != 'Ingress' || !(has(self.nodes) && self.nodes.exists(n, has(n.annotations)))")
        .message("The nodes of a listener of type Ingress have no annotations of their own, because they share one Ingress."),
    validation = Rule::new("!has(self.ipFamilies) || size(self.ipFamilies) < 2 || self.?ipFamilyPolicy.orValue('SingleStack') != 'SingleStack'")
        .message("Two ipFamilies need the ipFamilyPolicy PreferDualStack or RequireDualStack."),
    validation = Rule::new("self.type in ['LoadBalancer', 'Ingress'] || !has(self.class)")
        .message("class is for listeners of type LoadBalancer or Ingress."),
    validation = Rule::new("self.type == 'NodePort' || !(has(self.bootstrapNodePort) || has(self.nodePortBase))")
        .message("bootstrapNodePort and nodePortBase are for listeners of type NodePort."),
)]
pub struct Listener {
    /// Name of the listener, and of its port in the pods and Services.
    #[schemars(
        length(min = 1, max = 15),
        regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$")
    )]
    #[x_kube(validation = Rule::new("!(self in ['wal', 'grpc', 'http'])").message("A listener can't be called wal, grpc or http, because the nodes have other ports of these names."))]
    pub name: String,
    /// From where the listener can be reached. `Internal`, the default, is reachable from inside
    /// the Kubernetes cluster. `LoadBalancer`, `NodePort` and `ClusterIP` create a Service of that type
    /// for each node, and one for the bootstrap address. `Ingress`, `TLSRoute` (Gateway API) and
    /// `Route` (OpenShift) also create objects of that kind, which pass TLS through to the nodes.
    #[serde(rename = "type", default)]
    pub kind: ListenerType,
    /// Port of the listener in the pods and Services. Defaults to 9092. Clients of a `NodePort`
    /// listener connect to node ports instead, and those of an Ingress or a route to port 443.
    #[serde(default = "default_kafka_port")]
    #[schemars(range(min = 1024, max = 65535))]
    #[x_kube(validation = Rule::new("!(self in [9291, 9391, 9491])").message("The ports 9291, 9391 and 9491 are taken: nodes use them for replication, metadata and health checks."))]
    pub port: i32,
    /// Whether connections are encrypted with TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// How clients prove who they are. Without it, all clients are the user `ANONYMOUS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<Authentication>,
    /// Secret with the listener's certificate in `tls.crt` and its key in `tls.key`, as cert-manager
    /// writes them. The nodes get it only if its key, its dates and its names are right. Defaults to a certificate that the operator issues and renews.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<SecretRef>,
    /// Host name of each node, such as `kafka-{nodeId}.example.com`. Defaults to the address of the
    /// node's load balancer, Kubernetes node or Service. Required for `Ingress`, `TLSRoute` and `Route`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 240),
        regex(pattern = r"^([a-z0-9][-a-z0-9.]*)?\{nodeId\}([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub host_template: Option<String>,
    /// Host name that clients connect to first. Defaults to `hostTemplate` with `bootstrap` for
    /// `{nodeId}`, or else to the address of the load balancer, or those of the Kubernetes nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub bootstrap_host: Option<String>,
    /// One host name or IP address for all nodes, such as that of a TCP proxy. Each node then needs its
    /// own port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = "^[a-z0-9:]([-a-z0-9.:]*[a-z0-9:])?$")
    )]
    pub advertised_host: Option<String>,
    /// Port that clients connect to, if a proxy or a Gateway has another one than the type's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub advertised_port: Option<i32>,
    /// Clients connect to each node at this port plus the node's id. `advertisedPort` is then only that
    /// of the bootstrap address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub advertised_port_base: Option<i32>,
    /// The Gateways that the routes of a `TLSRoute` listener attach to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 8))]
    pub parent_refs: Vec<ParentRef>,
    /// Node port of the bootstrap Service. By default Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub bootstrap_node_port: Option<i32>,
    /// The node port of each node is this number plus its id. By default Kubernetes chooses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port_base: Option<i32>,
    /// Annotations of the listener's Services, or instead of its Ingress or routes. In the values for
    /// Services and routes, `{nodeId}` stands for the node's id, or for `bootstrap`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(validation = reserved_annotations(), validation = valid_keys())]
    pub annotations: BTreeMap<String, String>,
    /// Labels of the listener's Services, and of its Ingress or routes. In the values, `{nodeId}` stands
    /// for the node's id, or for `bootstrap`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(validation = reserved_labels(), validation = valid_keys())]
    pub labels: BTreeMap<String, String>,
    /// The `loadBalancerSourceRanges` of the Services, such as `192.0.2.0/24`. Defaults to the `ipBlock`s
    /// in `allowedPeers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 200),
        inner(length(max = 49), regex(pattern = "^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub source_ranges: Vec<String>,
    /// The `externalTrafficPolicy` of the Services. `Local` keeps the clients' addresses, and saves a hop.
    /// Defaults to `Local` with `allowedPeers`, and otherwise to `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// The `ipFamilyPolicy` of the Services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// The `ipFamilies` of the Services. Kubernetes can't change the first one of a Service that exists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub ip_families: Vec<IpFamily>,
    /// Which address of its Kubernetes node a node of a `NodePort` listener advertises, if there is one
    /// of this type. Defaults to `ExternalDNS`, else `ExternalIP`, else `InternalIP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_address_type: Option<AddressType>,
    /// Values for the bootstrap Service or route alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapOverride>,
    /// Values for single nodes, which replace those of the listener.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 200))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["id".to_owned()]))]
    pub nodes: Vec<NodeOverride>,
    /// The `loadBalancerClass` of the Services, or the `ingressClassName` of the Ingress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class: Option<String>,
    /// Peers that may connect to the listener, as in a NetworkPolicy. Defaults to all. Nodes of the
    /// cluster may always connect. The `ipBlock`s are also the `loadBalancerSourceRanges` of a
    /// `LoadBalancer` listener. All else has no effect on a network that ignores NetworkPolicies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub allowed_peers: Vec<NetworkPolicyPeer>,
}

/// From where a listener can be reached.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListenerType {
    /// From inside the Kubernetes cluster.
    #[default]
    Internal,
    /// Through a load balancer for each node.
    LoadBalancer,
    /// Through a port of the Kubernetes nodes for each node.
    NodePort,
    /// Through an Ingress controller that passes TLS through.
    Ingress,
    /// Through a proxy of one's own in front of a Service for each node.
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    /// Through a Gateway that passes TLS through.
    #[serde(rename = "TLSRoute")]
    TlsRoute,
    /// Through OpenShift's router.
    Route,
}

impl ListenerType {
    /// Whether a proxy finds the node by the host name in the TLS handshake.
    pub fn routes_by_host_name(self) -> bool {
        matches!(self, Self::Ingress | Self::TlsRoute | Self::Route)
    }
}

/// How clients prove who they are.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.type != 'OAuthBearer' || (has(self.jwksUrl) && has(self.issuer) && has(self.audience))")
        .message("Authentication of type OAuthBearer needs jwksUrl, issuer and audience."),
    validation = Rule::new("self.type == 'OAuthBearer' || !(has(self.jwksUrl) || has(self.jwksCa) || has(self.issuer) || has(self.audience) || has(self.audienceClaim) || has(self.userNameClaim) || has(self.groupsClaim) || has(self.requiredClaims))")
        .message("jwksUrl, jwksCa, issuer, audience, audienceClaim, userNameClaim, groupsClaim and requiredClaims are for authentication of type OAuthBearer."),
    validation = Rule::new("self.type != 'Tls' || !has(self.maxSessionSeconds)")
        .message("maxSessionSeconds is for authentication of type ScramSha512 or OAuthBearer."),
)]
pub struct Authentication {
    /// `Tls`: with a certificate of the clients' authority. `ScramSha512`: with a user name and a
    /// password. `OAuthBearer`: with a signed token (JWT).
    #[serde(rename = "type")]
    pub kind: AuthenticationType,
    /// URL of the keys that tokens are signed with (JWKS).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048), regex(pattern = "^(https?|file)://[!-~]+$"))]
    pub jwks_url: Option<String>,
    /// Secret whose `ca.crt` has the authorities that are trusted for an HTTPS `jwksUrl`. Defaults to
    /// the public CAs in the brokers' image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwks_ca: Option<SecretRef>,
    /// Issuer that tokens must name in the claim `iss`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub issuer: Option<String>,
    /// Audience that tokens must name in the claim `aud`. Separate alternatives with commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub audience: Option<String>,
    /// Claim that may name the audience instead of `aud`, such as `client_id` for Amazon Cognito. Nodes of
    /// release 0.3 or earlier don't start with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub audience_claim: Option<String>,
    /// Claim of a token that has the user name. Defaults to `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub user_name_claim: Option<String>,
    /// Claim of a token that has the user's groups, such as `groups` or `realm_access.roles`. A `ChronikUser`
    /// with `groupName` has the ACLs of a group. Nodes of release 0.3 or earlier don't start with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub groups_claim: Option<String>,
    /// Claims that tokens must have, as `NAME=VALUE`, such as `hd=example.com`. Several values of one claim
    /// are alternatives. Nodes of release 0.3 or earlier don't start with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(max = 512), regex(pattern = "^[^,= ]+=[^, ][^,]*$"))
    )]
    pub required_claims: Vec<String>,
    /// Seconds after which a connection must authenticate again. It limits how long a deleted user
    /// stays connected. By default there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10))]
    pub max_session_seconds: Option<i32>,
}

/// What clients prove their identity with.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthenticationType {
    /// A certificate.
    Tls,
    /// A password, by SASL with SCRAM-SHA-512.
    ScramSha512,
    /// A token, by SASL with OAUTHBEARER.
    OAuthBearer,
}

/// Settings of the authorizer.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Authorization {
    /// Users that may do everything, such as `admin`, or `CN=admin` for a user with a certificate.
    /// `Group:NAME` stands for the members of a group in tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 100),
        inner(length(min = 1, max = 512), regex(pattern = "^[^;]+$"))
    )]
    pub super_users: Vec<String>,
}

/// A Secret in the cluster's namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecretRef {
    /// Name of the Secret, which is in the cluster's namespace.
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: String,
}

impl Default for Listener {
    fn default() -> Self {
        Self {
            name: "kafka".to_owned(),
            kind: ListenerType::Internal,
            port: default_kafka_port(),
            tls: false,
            authentication: None,
            certificate: None,
            host_template: None,
            bootstrap_host: None,
            advertised_host: None,
            advertised_port: None,
            advertised_port_base: None,
            parent_refs: Vec::new(),
            bootstrap_node_port: None,
            node_port_base: None,
            annotations: BTreeMap::new(),
            labels: BTreeMap::new(),
            source_ranges: Vec::new(),
            external_traffic_policy: None,
            ip_family_policy: None,
            ip_families: Vec::new(),
            preferred_address_type: None,
            bootstrap: None,
            nodes: Vec::new(),
            class: None,
            allowed_peers: Vec::new(),
        }
    }
}

impl Listener {
    /// Whether clients reach it from outside the Kubernetes cluster.
    pub fn is_external(&self) -> bool {
        self.kind != ListenerType::Internal
    }

    pub fn authentication_type(&self) -> Option<AuthenticationType> {
        self.authentication.as_ref().map(|it| it.kind)
    }

    /// The Secret with the authorities of the server that has the keys for tokens.
    pub fn jwks_ca(&self) -> Option<&SecretRef> {
        self.authentication.as_ref()?.jwks_ca.as_ref()
    }

    /// The value of `security.protocol` for its clients.
    pub fn security_protocol(&self) -> &'static str {
        let authentication = self.authentication_type();
        let has_sasl = authentication.is_some_and(|it| it != AuthenticationType::Tls);
        match (has_sasl, self.tls) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        }
    }
}

fn default_kafka_port() -> i32 {
    9092
}
