//! Connecting to a follower, once for each lane: the one for new records and the one for catching up.

use std::fmt;

use chronik_base::ids::NodeId;
use tokio::time::{Instant, timeout};

use super::SenderContext;
use crate::stream::links::error::LinkError;
use crate::stream::links::frame::{BrokerIdentity, Frame, Hello, Lane};
use crate::stream::links::frame_io::{FrameReader, FrameWriter, framed};
use crate::stream::links::handshake::{BrokerRegistry, PeerVerifier};

/// A connection after the handshake.
pub(super) struct FollowerConnection {
    pub(super) follower: BrokerIdentity,
    pub(super) reader: FrameReader,
    pub(super) writer: FrameWriter,
}

/// The addresses of a follower that were tried, each with why the follower was not reached there.
#[derive(Debug)]
pub(super) struct Unreachable(Vec<(String, LinkError)>);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (address, error)) in self.0.iter().enumerate() {
            let separator = if number == 0 { "" } else { "; " };
            write!(f, "{separator}{address}: {error}")?;
        }
        Ok(())
    }
}

impl SenderContext {
    /// Tries the addresses in order, until the follower answers at one of them.
    pub(super) async fn connect(
        &self,
        follower: NodeId,
        addresses: &[String],
        lane: Lane,
    ) -> Result<FollowerConnection, Unreachable> {
        let mut errors = Vec::with_capacity(addresses.len());
        let time_limit = self.local_broker.timeouts.handshake(Instant::now());
        for address in addresses {
            let connecting = self.connect_to(address, follower, lane);
            let result = timeout(time_limit, connecting).await;
            match result.unwrap_or(Err(LinkError::TimedOut(time_limit))) {
                Ok(connection) => return Ok(connection),
                Err(error) => errors.push((address.clone(), error)),
            }
        }
        Err(Unreachable(errors))
    }

    async fn connect_to(
        &self,
        address: &str,
        follower: NodeId,
        lane: Lane,
    ) -> Result<FollowerConnection, LinkError> {
        let connection = self.network.dial(address).await?;
        let (mut reader, mut writer) = framed(connection.stream);
        writer.push(&Frame::Hello(Hello {
            cluster: self.local_broker.cluster.clone(),
            from: self.local_broker.identity(),
            to: follower,
            lane,
        }));
        writer.write_all().await?;
        let identity = match reader.read_frame().await? {
            Frame::HelloAck(identity) => identity,
            Frame::HelloRefused(reason) => return Err(LinkError::Refused(reason)),
            other => return Err(LinkError::UnexpectedFrame(other.name())),
        };
        let verifier = PeerVerifier {
            local: &self.local_broker,
            registry: BrokerRegistry::from_image(&self.images.borrow()),
            certificate: connection.identity.as_ref(),
        };
        verifier.verify_follower(follower, &identity)?;
        reader.allow_large_frames();
        self.metrics.count_packets(follower, connection.packets);
        Ok(FollowerConnection {
            follower: identity,
            reader,
            writer,
        })
    }
}
