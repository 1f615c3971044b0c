//! A Kafka client whose requests go through the admin ports of the nodes. It needs no login, and can only
//! describe.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::io::net::Stream;
use chronik_client::{Connector, NetworkClient};
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio_util::io::StreamReader;
use tonic::Code;

use super::Failure;
use super::admin_service::AdminArgs;
use super::exit::status_text;
use chronik_server::admin::AdminServiceClient;
use chronik_server::admin::proto::{DescribeClusterRequest, DescribeWithKafkaRequest};

/// Version 0 of ApiVersions, without a client id.
const PROBE: &[u8] = &[0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
/// The bytes of requests that wait while another one is answered.
const QUEUE_BYTES: usize = 64 << 10;

pub(super) async fn kafka_client(admin: AdminArgs) -> Result<Arc<NetworkClient>, Failure> {
    let mut first = admin.connect().await?.client;
    let frame = Bytes::from_static(PROBE);
    match first
        .describe_with_kafka(DescribeWithKafkaRequest { frame })
        .await
    {
        Err(status) if status.code() == Code::Unimplemented => {
            return Err(Failure::Failed(
                "this node is too old to describe topics and groups at its admin port; use --bootstrap, and \
                 --command-config if the listener needs a login"
                    .to_owned(),
            ));
        }
        outcome => drop(outcome?),
    }
    let request = DescribeClusterRequest { latest: false };
    let cluster = first.describe_cluster(request).await?.into_inner();
    let addresses = cluster.nodes.into_iter().map(|it| (it.id, it.grpc_address));
    let connector = AdminPorts {
        admin,
        first: (cluster.answered_by, first),
        addresses: addresses.collect(),
    };
    Ok(NetworkClient::through(
        Arc::new(connector),
        &[cluster.answered_by],
    ))
}

struct AdminPorts {
    admin: AdminArgs,
    /// The node at the given address. That may be a forwarded port, and the only one in reach.
    first: (i32, AdminServiceClient),
    addresses: BTreeMap<i32, String>,
}

impl AdminPorts {
    async fn client(&self, node: i32) -> io::Result<AdminServiceClient> {
        if node == self.first.0 {
            return Ok(self.first.1.clone());
        }
        let address = self.addresses.get(&node);
        let address =
            address.ok_or_else(|| io::Error::other("it has joined after this command began"))?;
        let connected = self.admin.at(address).connect().await;
        Ok(connected
            .map_err(|why| io::Error::other(why.to_string()))?
            .client)
    }
}

impl Connector for AdminPorts {
    fn client_id(&self) -> &'static str {
        "chronik-cli"
    }

    fn connect(&self, node: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let client = self.client(node).await?;
            let (writer, requests) = tokio::io::duplex(QUEUE_BYTES);
            let responses = futures::stream::try_unfold((client, requests), |mut state| async {
                let response = exchange(&mut state.0, &mut state.1).await?;
                io::Result::Ok(Some((response, state)))
            });
            let reader = StreamReader::new(Box::pin(responses));
            Ok(Box::new(tokio::io::join(reader, writer)) as Box<dyn Stream>)
        })
    }
}

/// Sends the client's next request, and returns the response with its length.
async fn exchange(
    client: &mut AdminServiceClient,
    requests: &mut DuplexStream,
) -> io::Result<Bytes> {
    let mut frame = vec![0; requests.read_u32().await? as usize];
    requests.read_exact(&mut frame).await?;
    let frame = frame.into();
    let response = client
        .describe_with_kafka(DescribeWithKafkaRequest { frame })
        .await;
    let response = response.map_err(|status| match status.code() {
        Code::Unimplemented => io::Error::other("it is too old to answer this at its admin port"),
        _ => io::Error::other(status_text(&status)),
    })?;
    let frame = response.into_inner().frame;
    let mut framed = BytesMut::with_capacity(4 + frame.len());
    framed.put_u32(frame.len() as u32);
    framed.put(frame);
    Ok(framed.freeze())
}
