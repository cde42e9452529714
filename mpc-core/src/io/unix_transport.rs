//! A transport between processes of one user on one machine.
//!
//! Each message is one connection: `sender 32 | u32be length | bytes`. One thread accepts them in
//! order, so a peer's messages stay in order across its restarts.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use super::{at, lock, private_directory, remove_if_present};
use crate::Transport;
use crate::id::NodeId;
use crate::party::MAX_FRAME;
use crate::session::{Inbound, Outbound, Recipient};

const MAX_QUEUED: usize = 256;
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const EXTENSION: &str = "sock";

/// Unix sockets in a shared directory, one for each node.
///
/// A message has at most [`MAX_FRAME`] bytes, and at most 256 wait to be received. A message is
/// dropped if the queue is full, the receiver is not running, or the transfer stalls for 5 s. A
/// broadcast goes to every other socket in the directory.
///
/// # Security
/// The directory's permissions are the only authentication: any process of the same user can
/// claim to be any node. That suits development and tests. In production, members run on separate
/// machines, with a [`Transport`] over mutual TLS or similar.
#[derive(Debug)]
pub struct UnixTransport {
    directory: PathBuf,
    me: NodeId,
    inbox: Receiver<Inbound>,
    closed: Arc<AtomicBool>,
    started: Instant,
    _lock: File,
}

impl UnixTransport {
    /// Listens as `me` in `directory`, and creates the directory if its parent exists. The system
    /// limits socket paths, so keep this path under 75 bytes.
    ///
    /// # Errors
    /// `ResourceBusy` if this node is listening already, `PermissionDenied` if other users can
    /// access the directory, or the error of the system.
    pub fn bind(directory: impl AsRef<Path>, me: NodeId) -> io::Result<Self> {
        let directory = directory.as_ref().to_owned();
        private_directory(&directory)?;
        let path = socket(&directory, &me);
        let lock = lock(&path.with_extension("lock"))?;
        remove_if_present(&path)?;
        let listener = UnixListener::bind(&path).map_err(at(&path))?;
        let (queue, inbox) = sync_channel(MAX_QUEUED);
        let closed = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&closed);
        thread::Builder::new().spawn(move || accept(&listener, &queue, &flag))?;
        Ok(Self { directory, me, inbox, closed, started: Instant::now(), _lock: lock })
    }

    fn receivers(&self, to: Recipient) -> io::Result<Vec<PathBuf>> {
        if let Recipient::One(node) = to {
            return Ok(vec![socket(&self.directory, &node)]);
        }
        let own = socket(&self.directory, &self.me);
        let entries = fs::read_dir(&self.directory).map_err(at(&self.directory))?;
        let paths = entries.map(|entry| Ok(entry?.path()));
        let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
        paths.retain(|path| *path != own && path.extension() == Some(EXTENSION.as_ref()));
        Ok(paths)
    }
}

impl Transport for UnixTransport {
    type Error = io::Error;

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn send(&mut self, message: Outbound) -> io::Result<()> {
        let length = u32::try_from(message.bytes.len()).ok();
        let Some(length) = length.filter(|_| message.bytes.len() <= MAX_FRAME) else {
            let message = format!("message too long; the limit is {MAX_FRAME} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        };
        let header = [&self.me.as_bytes()[..], &length.to_be_bytes()].concat();
        for path in self.receivers(message.to)? {
            // An unreachable peer is not an error: the session names it at its deadline.
            let _unreachable = UnixStream::connect(path).and_then(|mut stream| {
                stream.set_write_timeout(Some(STALL_TIMEOUT))?;
                stream.write_all(&header)?;
                stream.write_all(&message.bytes)
            });
        }
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> io::Result<Option<Inbound>> {
        let left = Duration::from_millis(deadline_ms.saturating_sub(self.now_ms()));
        match self.inbox.recv_timeout(left) {
            Ok(message) => Ok(Some(message)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => {
                Err(io::Error::other("the listener failed; bind the socket again"))
            }
        }
    }
}

impl Drop for UnixTransport {
    fn drop(&mut self) {
        self.closed.store(true, Ordering::SeqCst);
        let path = socket(&self.directory, &self.me);
        // The connection wakes the listener's thread. Nothing can be done about a failure here.
        let _woken = UnixStream::connect(&path);
        let _removed = fs::remove_file(&path);
    }
}

/// The socket path of a node. Uses the first 80 bits of the node id, to keep the path short.
fn socket(directory: &Path, node: &NodeId) -> PathBuf {
    let name = node.to_string();
    directory.join(format!("{name:.20}.{EXTENSION}"))
}

fn accept(listener: &UnixListener, queue: &SyncSender<Inbound>, closed: &AtomicBool) {
    for connection in listener.incoming() {
        match connection {
            _ if closed.load(Ordering::SeqCst) => return,
            Ok(stream) => {
                if let Ok(message) = read_message(stream) {
                    let _full = queue.try_send(message);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(_) => return,
        }
    }
}

fn read_message(mut stream: UnixStream) -> io::Result<Inbound> {
    stream.set_read_timeout(Some(STALL_TIMEOUT))?;
    let (mut from, mut length) = ([0; 32], [0; 4]);
    stream.read_exact(&mut from)?;
    stream.read_exact(&mut length)?;
    let length = usize::try_from(u32::from_be_bytes(length)).ok();
    let length = length.filter(|length| *length <= MAX_FRAME);
    let mut bytes = vec![0; length.ok_or(io::ErrorKind::InvalidData)?];
    stream.read_exact(&mut bytes)?;
    let from = NodeId::from_bytes(from);
    Ok(Inbound { from, bytes })
}
