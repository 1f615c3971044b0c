//! Kafka's wire protocol written by hand, for requests that no client would send.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::{Node, WAIT_TIMEOUT};

/// The API keys of the requests that tests send.
pub mod api_key {
    pub const PRODUCE: i16 = 0;
    pub const FETCH: i16 = 1;
    pub const METADATA: i16 = 3;
    pub const OFFSET_COMMIT: i16 = 8;
    pub const OFFSET_FETCH: i16 = 9;
    pub const FIND_COORDINATOR: i16 = 10;
    pub const JOIN_GROUP: i16 = 11;
    pub const DESCRIBE_GROUPS: i16 = 15;
    pub const API_VERSIONS: i16 = 18;
    pub const DESCRIBE_CONFIGS: i16 = 32;
    pub const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
}

/// The correlation id of every request.
const CORRELATION_ID: i32 = 7;

/// A connection to a node's Kafka port.
#[derive(Debug)]
pub struct RawConnection {
    pub stream: TcpStream,
}

impl RawConnection {
    pub fn open(node: &Node) -> Self {
        let stream = TcpStream::connect(node.bootstrap()).expect("the Kafka port is open");
        stream
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .and_then(|()| stream.set_write_timeout(Some(WAIT_TIMEOUT)))
            .expect("the timeout is not zero");
        Self { stream }
    }

    /// Sends these bytes. Ignores errors, because the node may have closed the connection already;
    /// [`is_closed`](Self::is_closed) tells whether it has.
    pub fn send(&mut self, bytes: &[u8]) {
        drop(self.stream.write_all(bytes));
    }

    /// Sends a request and returns the body of its response.
    pub fn request(&mut self, api_key: i16, version: i16, body: &[u8]) -> Vec<u8> {
        self.send(&encode_request(api_key, version, body));
        self.receive_response()
    }

    /// Waits for a response and returns its body.
    pub fn receive_response(&mut self) -> Vec<u8> {
        let mut size = [0; 4];
        self.stream
            .read_exact(&mut size)
            .expect("a response is received");
        let size = usize::try_from(i32::from_be_bytes(size)).expect("the size is not negative");
        let mut response = vec![0; size];
        self.stream
            .read_exact(&mut response)
            .expect("the response is complete");
        assert_eq!(
            response[..4],
            CORRELATION_ID.to_be_bytes(),
            "the response has the correlation id of the request"
        );
        response.split_off(4)
    }

    /// Waits until the node sends a byte or closes the connection; returns whether it closed it.
    pub fn is_closed(&mut self) -> bool {
        match self.stream.read(&mut [0; 1]) {
            Ok(read) => read == 0,
            Err(why) if why.kind() == ErrorKind::ConnectionReset => true,
            Err(why) => panic!("the node neither responded nor closed the connection: {why}"),
        }
    }

    /// Asserts that the node responds to an ApiVersions request, the first one of every client.
    pub fn assert_responds(&mut self) {
        let response = self.request(api_key::API_VERSIONS, 0, b"");
        assert_eq!(response[..2], [0, 0], "the error code is NONE");
    }
}

/// Opens one connection more than `max.connections.per.ip` allows, and asserts that the node closes
/// the last one.
pub fn exceed_connection_limit(node: &Node, limit: usize) {
    let mut connections: Vec<RawConnection> =
        (0..=limit).map(|_| RawConnection::open(node)).collect();
    let last = connections.last_mut().expect("there is at least one");
    assert!(last.is_closed(), "connection {} was accepted", limit + 1);
}

/// A request with its size and header. The header has no client id and no tagged fields.
pub fn encode_request(api_key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let no_client_id = (-1_i16).to_be_bytes();
    let header = [
        &api_key.to_be_bytes()[..],
        &version.to_be_bytes(),
        &CORRELATION_ID.to_be_bytes(),
        &no_client_id,
    ]
    .concat();
    let size = i32::try_from(header.len() + body.len()).expect("the request is short");
    [&size.to_be_bytes()[..], &header, body].concat()
}

/// The protocol's type STRING.
pub fn encode_string(text: &str) -> Vec<u8> {
    let len = i16::try_from(text.len()).expect("the string is short");
    [&len.to_be_bytes()[..], text.as_bytes()].concat()
}

/// The protocol's type BYTES.
pub fn encode_bytes(bytes: &[u8]) -> Vec<u8> {
    let len = i32::try_from(bytes.len()).expect("the bytes are few");
    [&len.to_be_bytes()[..], bytes].concat()
}

/// Reads the protocol's type INT16.
pub fn read_i16(bytes: &[u8], at: usize) -> i16 {
    i16::from_be_bytes(bytes[at..at + 2].try_into().expect("two bytes"))
}

/// The fields of a Produce request before its topics: no transactional id, acks=1, a timeout.
pub fn produce_header() -> Vec<u8> {
    let (no_transaction, acks, timeout_ms) = (-1_i16, 1_i16, 5000_i32);
    [
        &no_transaction.to_be_bytes()[..],
        &acks.to_be_bytes(),
        &timeout_ms.to_be_bytes(),
    ]
    .concat()
}

/// Produces a record batch to partition 0 of a topic, and returns the error code.
pub fn produce(client: &mut RawConnection, topic: &str, batch: &[u8]) -> i16 {
    let response = client.request(api_key::PRODUCE, 3, &produce_body(topic, batch));
    produce_error(&response, topic)
}

/// The body of a Produce request of version 3 for partition 0 of a topic.
pub fn produce_body(topic: &str, batch: &[u8]) -> Vec<u8> {
    [
        &produce_header()[..],
        &1_i32.to_be_bytes(),
        &encode_string(topic),
        &1_i32.to_be_bytes(),
        &0_i32.to_be_bytes(),
        &encode_bytes(batch),
    ]
    .concat()
}

/// The error code in the response to such a request.
pub fn produce_error(response: &[u8], topic: &str) -> i16 {
    // Before it are the topic count, the topic, the partition count and the partition.
    read_i16(response, 4 + (2 + topic.len()) + 4 + 4)
}

/// The body of a Fetch request for up to 100 MiB of partition 0 of a topic.
pub fn fetch_body(topic: &str) -> Vec<u8> {
    const MAX_BYTES: i32 = 100 << 20;
    let (replica_id, max_wait_ms, min_bytes) = (-1_i32, 500, 1);
    let limits = [replica_id, max_wait_ms, min_bytes, MAX_BYTES].map(i32::to_be_bytes);
    let isolation_level = [0];
    let (partition, offset) = (0_i32, 0_i64);
    [
        &limits.concat()[..],
        &isolation_level,
        &1_i32.to_be_bytes(),
        &encode_string(topic),
        &1_i32.to_be_bytes(),
        &partition.to_be_bytes(),
        &offset.to_be_bytes(),
        &MAX_BYTES.to_be_bytes(),
    ]
    .concat()
}
