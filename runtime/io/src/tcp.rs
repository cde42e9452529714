//! Outgoing TCP connections. An address that drops packets must not hide the others of its name.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{net::TcpStream, task::JoinSet, time::sleep};

/// The time for which an attempt runs alone: the default of RFC 8305, section 5.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The most addresses that are tried.
const MAX_ADDRESSES: usize = 64;

/// Returns the first connection that any address accepts, with `TCP_NODELAY` set. Each attempt
/// starts when another fails or after a short delay. The caller must apply a timeout.
///
/// # Errors
/// The last failure, once all addresses have failed.
pub async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut waiting = alternate_families(addresses).into_iter().take(MAX_ADDRESSES).peekable();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no usable address");

    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(ATTEMPT_DELAY), if waiting.peek().is_some() => continue,
        };
        match ended.transpose()? {
            Some(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Some(Err(error)) => failure = error,
            None => return Err(failure),
        }
    }
}

/// Alternates IPv6 and IPv4, because a broken route silences a whole family. The resolver's order
/// holds within each.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == first_is_ipv6);

    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use tokio::{net::TcpSocket, time::timeout};

    use super::*;

    #[tokio::test]
    async fn silent_and_refusing_addresses_do_not_hide_a_working_one() {
        // The kernel drops packets for a listener whose queue is full.
        let full = TcpSocket::new_v4().unwrap();
        full.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = full.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        assert!(timeout(ATTEMPT_DELAY, TcpStream::connect(silent)).await.is_err());

        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let refusing = refusing.local_addr().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let working = listener.local_addr().unwrap();

        let connecting = connect_any(vec![silent, refusing, silent, working]);
        let stream = timeout(Duration::from_secs(30), connecting).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), working);

        let refused = connect_any(vec![refusing, refusing]).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(connect_any(Vec::new()).await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn address_families_alternate() {
        let addresses = |texts: [&str; 5]| texts.map(|text| text.parse().unwrap()).to_vec();
        assert_eq!(
            alternate_families(addresses([
                "[::1]:1",
                "[::1]:2",
                "127.0.0.1:3",
                "127.0.0.1:4",
                "127.0.0.1:5"
            ])),
            addresses(["[::1]:1", "127.0.0.1:3", "[::1]:2", "127.0.0.1:4", "127.0.0.1:5"])
        );
    }
}
