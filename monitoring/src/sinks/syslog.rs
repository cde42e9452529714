//! Entries as syslog messages (RFC 5424) over TLS (RFC 5425).
//!
//! Syslog has no acknowledgements. Each batch therefore uses its own connection, and counts as
//! delivered if the receiver closes cleanly in response to our close. A receiver that leaves bytes
//! unread resets the connection instead.

use std::{io, time::Duration};

use quorate_audit::{
    IndexedEntry, Kind, Origin,
    export::{Format, is_failure},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::either::Either;

use super::{Failure, Sink, time_of};
use quorate_http::{CallError, Dialer, Host, Identity, Stream};

/// Priorities of the facility "log audit": eight times the facility plus the severity (RFC 5424,
/// 6.2.1).
const ALERT: u8 = 13 * 8 + 1;
const WARNING: u8 = 13 * 8 + 4;
const INFORMATIONAL: u8 = 13 * 8 + 6;

/// The poll interval while a connection closes.
const CLOSING: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct Syslog {
    dialer: Dialer,
    format: Format,
    timeout: Duration,
    hostname: String,
}

impl Syslog {
    pub(super) fn new(
        sink: &Sink,
        host: &Host,
        identity: Option<&Identity>,
    ) -> Result<Self, String> {
        Ok(Self {
            dialer: Dialer::new(host.clone(), identity).map_err(|error| error.to_string())?,
            format: sink.format,
            timeout: sink.timeout,
            hostname: field(&crate::procfs::hostname(), 255),
        })
    }

    pub(super) async fn send(
        &self,
        origin: &Origin,
        records: &[IndexedEntry],
    ) -> Result<(), Failure> {
        let frame = |record| self.frame(origin, record);
        let frames: String = records.iter().map(frame).collect();
        let sent = tokio::time::timeout(self.timeout, async {
            let stream = self.dialer.dial().await.map_err(|error| error.to_string())?;
            deliver(stream, &frames).await.map_err(|error| error.to_string())
        });
        let sent =
            sent.await.unwrap_or_else(|_| Err(CallError::TimedOut(self.timeout).to_string()));
        sent.map_err(|why| Failure::new(format!("{}: {why}", self.dialer.host())))
    }

    /// Formats one message after its length. The header has the priority, version 1, the time, the
    /// host, the application, the party as process id, the kind as message id, and `-` for no
    /// structured data.
    fn frame(&self, origin: &Origin, record: &IndexedEntry) -> String {
        let entry = &record.entry;
        let priority = if entry.kind == Kind::EVIDENCE {
            ALERT
        } else if is_failure(entry) {
            WARNING
        } else {
            INFORMATIONAL
        };

        let time = time_of(record).unwrap_or_else(|| "-".to_owned());
        let host = &self.hostname;
        let party = origin.party();
        let kind = field(entry.kind.as_str(), 32);
        // Omit the byte order mark, as the RFC allows, because collectors' JSON parsers fail on it.
        let text = self.format.line(origin, record);
        let message = format!("<{priority}>1 {time} {host} quorate {party} {kind} - {text}");
        format!("{} {message}", message.len())
    }
}

/// Formats a header field: printable ASCII, or `-` if empty.
fn field(text: &str, longest: usize) -> String {
    let printable = text.chars().filter(char::is_ascii_graphic);
    let text: String = printable.take(longest).collect();
    if text.is_empty() { "-".to_owned() } else { text }
}

async fn deliver(mut stream: Stream, frames: &str) -> io::Result<()> {
    stream.write_all(frames.as_bytes()).await?;
    stream.shutdown().await?;
    match stream.read(&mut [0]).await {
        Ok(0) => {}
        // Not every receiver ends TLS before it closes.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Err(error) => return Err(error),
        Ok(_) => {
            let why = "the receiver sent data, which syslog never does; check the port";
            return Err(io::Error::other(why));
        }
    }

    // Wait until the socket is fully closed, and fail if it was reset. A receiver that closed
    // before the batch arrived looks the same so far; its reset comes later.
    let socket = match &stream {
        Either::Left(socket) => socket,
        Either::Right(tls) => tls.get_ref().0,
    };
    while socket.peer_addr().is_ok() {
        tokio::time::sleep(CLOSING).await;
    }
    socket.take_error()?.map_or(Ok(()), Err)
}
