//! The listeners of a cluster, and what protects them.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::metadata::{reserved_annotations, valid_keys};

/// Stands for a node's id in host names and annotations.
const NODE_ID: &str = "{nodeId}";

/// Listener for Kafka clients.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.type != 'Ingress' || (self.?tls.orValue(false) && has(self.hostTemplate))")
        .message("A listener of type Ingress needs tls: true and a hostTemplate, because the Ingress controller finds the node by the host name in the TLS handshake."),
    validation = Rule::new("self.?tls.orValue(false) || !has(self.authentication) || self.authentication.type != 'Tls'")
        .message("Authentication of type Tls needs tls: true."),
    validation = Rule::new("self.?tls.orValue(false) || !has(self.certificate)")
        .message("A certificate is only used with tls: true."),
    validation = Rule::new("self.type != 'Internal' || !(has(self.hostTemplate) || has(self.bootstrapHost) || has(self.annotations))")
        .message("hostTemplate, bootstrapHost and annotations are for listeners of type LoadBalancer, NodePort or Ingress."),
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
    /// the Kubernetes cluster. `LoadBalancer` and `NodePort` create a Service of that type for each
    /// node, and one for the bootstrap address. `Ingress` creates an Ingress that passes TLS
    /// through to the nodes.
    #[serde(rename = "type", default)]
    pub kind: ListenerType,
    /// Port of the listener in the pods and Services. Defaults to 9092. Clients of a `NodePort`
    /// listener connect to node ports instead, and those of an `Ingress` listener to port 443.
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
    /// node's load balancer, or of its Kubernetes node. Required for `Ingress`.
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
    /// Node port of the bootstrap Service. By default Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub bootstrap_node_port: Option<i32>,
    /// The node port of each node is this number plus its id. By default Kubernetes chooses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port_base: Option<i32>,
    /// Annotations of the listener's Services, or of its Ingress. In the values for Services,
    /// `{nodeId}` stands for the node's id, or for `bootstrap`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(validation = reserved_annotations(), validation = valid_keys())]
    pub annotations: BTreeMap<String, String>,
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
}

/// How clients prove who they are.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.type != 'OAuthBearer' || (has(self.jwksUrl) && has(self.issuer) && has(self.audience))")
        .message("Authentication of type OAuthBearer needs jwksUrl, issuer and audience."),
    validation = Rule::new("self.type == 'OAuthBearer' || !(has(self.jwksUrl) || has(self.jwksCa) || has(self.issuer) || has(self.audience) || has(self.userNameClaim))")
        .message("jwksUrl, jwksCa, issuer, audience and userNameClaim are for authentication of type OAuthBearer."),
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
    /// Secret whose `ca.crt` has the authorities that are trusted for an HTTPS `jwksUrl`. The
    /// brokers' image has none of its own.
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
    /// Claim of a token that has the user name. Defaults to `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub user_name_claim: Option<String>,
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
            bootstrap_node_port: None,
            node_port_base: None,
            annotations: BTreeMap::new(),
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

    /// The host name that the spec gives to a node, or with `None` to the bootstrap address.
    pub fn host(&self, node: Option<i32>) -> Option<String> {
        let bootstrap = self.bootstrap_host.clone().filter(|_| node.is_none());
        bootstrap.or_else(|| Some(fill_in(self.host_template.as_ref()?, node)))
    }

    /// The annotations of a node's Service, or with `None` of the bootstrap Service.
    pub fn service_annotations(&self, node: Option<i32>) -> BTreeMap<String, String> {
        let annotations = self.annotations.iter();
        annotations
            .map(|(key, value)| (key.clone(), fill_in(value, node)))
            .collect()
    }
}

fn fill_in(template: &str, node: Option<i32>) -> String {
    let id = node.map_or_else(|| "bootstrap".to_owned(), |id| id.to_string());
    template.replace(NODE_ID, &id)
}

fn default_kafka_port() -> i32 {
    9092
}
