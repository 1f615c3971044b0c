//! Opens a connection to a host, which may have several IP addresses, with or without TLS.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::PROMPT_TIMEOUT;
use crate::ClientError;
use crate::security::tls::{self, TlsConfig};

pub(super) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// Connects to `HOST:PORT`, and makes the TLS handshake.
pub(super) async fn open(
    address: &str,
    tls: Option<&TlsConfig>,
) -> Result<(Reader, Writer), ClientError> {
    let connect_error = |why: io::Error| ClientError::Connect {
        address: address.to_owned(),
        why: why.to_string(),
    };
    let stream = connect(address).await.map_err(connect_error)?;
    stream.set_nodelay(true).map_err(connect_error)?;
    let Some(config) = tls else {
        let (reader, writer) = stream.into_split();
        return Ok((Box::new(reader), Box::new(writer)));
    };
    let handshake = timeout(PROMPT_TIMEOUT, Box::pin(config.handshake(address, stream))).await;
    let address = address.to_owned();
    match handshake {
        Ok(Ok(stream)) => {
            let (reader, writer) = tokio::io::split(stream);
            Ok((Box::new(reader), Box::new(writer)))
        }
        Ok(Err(error)) => Err(match tls::refusal(&error) {
            Some(why) => ClientError::Tls { address, why },
            None => ClientError::Connection {
                address,
                why: format!("no TLS handshake: {error}"),
            },
        }),
        Err(_) => Err(ClientError::TimedOut {
            request: "the TLS handshake",
            address,
        }),
    }
}

/// Connects to `HOST:PORT`, at the first of its IP addresses that answers.
async fn connect(address: &str) -> io::Result<TcpStream> {
    let addresses = timeout(PROMPT_TIMEOUT, lookup_host(address)).await??;
    first_that_answers(addresses, TcpStream::connect).await
}

/// Tries the addresses in turn. Each has a timeout of its own. Otherwise a silent address would
/// leave no time for the next one.
async fn first_that_answers<T, F>(
    addresses: impl Iterator<Item = SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the host has no IP address");
    for address in addresses {
        let connected = timeout(PROMPT_TIMEOUT, connect(address)).await;
        match connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(connection) => return Ok(connection),
            Err(why) => error = why,
        }
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_is_reached_at_its_second_address_if_the_first_is_silent() {
        let [silent, refusing, open] =
            [1, 2, 3].map(|host| SocketAddr::from(([127, 0, 0, host], 9092)));
        let connect = |address: SocketAddr| async move {
            if address == silent {
                std::future::pending().await
            } else if address == refusing {
                Err(io::ErrorKind::ConnectionRefused.into())
            } else {
                Ok(address)
            }
        };
        let connected = first_that_answers([silent, refusing, open].into_iter(), connect).await;
        assert_eq!(connected.expect("one address answers"), open);
        let refused = first_that_answers([silent, refusing].into_iter(), connect).await;
        let error = refused.expect_err("no address answers");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
