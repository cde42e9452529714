//! Watches the other coordinators through the database: their steps and their heartbeats.
//!
//! Each coordinator gets a *number* when it starts. The live one with the lowest is the *leader*.
//!
//! Its queries use unnamed statements, which work through a connection pooler also outside a
//! transaction.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use quorate_net::postgres::Connection;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio_postgres::{Client, Error, types::Type};

use super::{
    super::{News, RequestId, StoreError},
    Address,
    address::Session,
    connection::failed,
};

/// Interval at which a coordinator sends its heartbeat and checks the others'.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The deadline of each query. These are quick and wait for no standby, so they are the first to
/// notice a server that hangs, and that ends the store's other calls too.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Begins the transaction of a heartbeat, which need not be durable.
const BEGIN: &str = "BEGIN; SET LOCAL synchronous_commit TO off; SET LOCAL statement_timeout TO '10s'; \
     SET LOCAL idle_in_transaction_session_timeout TO '10s'";

/// Interval at which new events are read through a connection pooler, which delivers no
/// notifications.
const POLL: Duration = Duration::from_millis(25);

/// Capacity of the queue to the engine. Further events stay in the database until there is space.
const QUEUE: usize = 1_024;

const EVENTS_PER_QUERY: i64 = 256;

/// Watches the other coordinators until it is dropped.
#[derive(Debug)]
pub(in crate::store) struct Peers {
    /// Closing this queue ends the thread.
    news: tokio::sync::Mutex<mpsc::Receiver<News>>,
    is_leader: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Peers {
    pub(super) fn watch(address: &Address, number: i64) -> Result<Self, StoreError> {
        let (out, news) = mpsc::channel(QUEUE);
        let is_leader = Arc::new(AtomicBool::new(false));
        let mut monitor = PeerMonitor {
            address: address.clone(),
            number,
            last_seq: None,
            alive: BTreeSet::new(),
            last_heartbeat: Instant::now(),
            backlog: VecDeque::new(),
            out,
            is_leader: Arc::clone(&is_leader),
        };
        // No event is missed from here on; the engine reads the earlier state when it starts.
        let session = monitor.connect()?;
        let thread = std::thread::Builder::new()
            .name("peers".into())
            .spawn(move || monitor.run(session))
            .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        Ok(Self { news: tokio::sync::Mutex::new(news), is_leader, thread: Some(thread) })
    }

    /// Waits for the next notification.
    pub(in crate::store) async fn news(&self) -> News {
        match self.news.lock().await.recv().await {
            Some(news) => news,
            None => core::future::pending().await,
        }
    }

    pub(in crate::store) fn is_leader(&self) -> bool {
        self.is_leader.load(Ordering::Relaxed)
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.news.get_mut().close();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that watches other coordinators panicked");
        }
    }
}

struct PeerMonitor {
    address: Address,
    number: i64,
    /// The number of the last event read; `None` before the first connection.
    last_seq: Option<i64>,
    /// The other live coordinators.
    alive: BTreeSet<i64>,
    /// Time of this coordinator's last heartbeat.
    last_heartbeat: Instant,
    /// Notifications that did not fit into the engine's queue.
    backlog: VecDeque<News>,
    out: mpsc::Sender<News>,
    is_leader: Arc<AtomicBool>,
}

impl PeerMonitor {
    /// Connects, and on the first connection starts at the latest event.
    fn connect(&mut self) -> Result<Session, StoreError> {
        let session = self.address.connect(CALL_TIMEOUT)?;
        let last: i64 = call(&session.connection, async |client| {
            if !session.is_pooled {
                client.batch_execute("LISTEN quorate").await?;
            }
            client.query_typed_one("SELECT coalesce(max(seq), 0) FROM event", &[]).await?.try_get(0)
        })?;

        // A server that resumes from a VM snapshot keeps its identity.
        let has_lost_commits = self.last_seq.is_some_and(|seq| last < seq);
        if has_lost_commits {
            self.address.require_restart(&session.connection, "the server has lost commits");
        }
        if has_lost_commits || self.last_seq.is_none() {
            self.last_seq = Some(last);
        }
        self.heartbeat(&session.connection)?;
        Ok(session)
    }

    fn run(mut self, session: Session) {
        let mut session = Some(session);
        while !self.out.is_closed() && self.address.check_pin().is_ok() {
            let open = session.take().map_or_else(|| self.connect(), Ok);
            match open.and_then(|open| self.watch_once(&open).map(|()| open)) {
                Ok(open) => session = Some(open),
                Err(error) => {
                    tracing::warn!(%error, "failed to watch other coordinators; will retry");
                    // The leader is unknown.
                    self.is_leader.store(false, Ordering::Relaxed);
                    std::thread::sleep(HEARTBEAT);
                }
            }
        }

        if let Some(session) = session
            && let Err(error) = self.deregister(&session.connection)
        {
            tracing::debug!(%error, "failed to deregister this coordinator; its heartbeat will expire");
        }
    }

    /// Begins a transaction on the pinned server. On another, the number may be another coordinator's.
    fn begin(&self, connection: &Connection) -> Result<(), StoreError> {
        self.address.run_and_identify(connection, BEGIN).map_err(|error| failed(&error))?;
        self.address.check_pin()
    }

    fn deregister(&self, connection: &Connection) -> Result<(), StoreError> {
        self.begin(connection)?;
        let delete = format!("DELETE FROM coordinator WHERE number = {}; COMMIT", self.number);
        call(connection, async |client| client.batch_execute(&delete).await)
    }

    /// Waits for an event, at most one heartbeat interval, and forwards the notifications.
    fn watch_once(&mut self, session: &Session) -> Result<(), StoreError> {
        let connection = &session.connection;
        let limit = if session.is_pooled { POLL } else { HEARTBEAT };
        connection.wait_for_notification(limit, self.out.closed());
        // Send the heartbeat even under constant load.
        if self.last_heartbeat.elapsed() >= HEARTBEAT {
            self.heartbeat(connection)?;
        }
        self.read_events(connection)
    }

    /// Reads as many events as fit into the engine's queue; the next call reads the rest.
    fn read_events(&mut self, connection: &Connection) -> Result<(), StoreError> {
        loop {
            self.flush_backlog();
            if !self.backlog.is_empty() {
                return Ok(());
            }

            let count = call(connection, async |client| self.read_page(client).await)?;
            if count < usize::try_from(EVENTS_PER_QUERY).unwrap_or(usize::MAX) {
                self.flush_backlog();
                return Ok(());
            }
        }
    }

    /// Adds the others' next events to the backlog, and returns the number of events read.
    async fn read_page(&mut self, client: &Client) -> Result<usize, Error> {
        let query =
            "SELECT seq, kind, request, author FROM event WHERE seq > $1 ORDER BY seq LIMIT $2";
        let events = client
            .query_typed(query, &[(&self.last_seq, Type::INT8), (&EVENTS_PER_QUERY, Type::INT8)])
            .await?;

        for event in &events {
            self.last_seq = Some(event.try_get(0)?);
            let author: i64 = event.try_get(3)?;
            if author == self.number {
                continue;
            }
            let request: Option<Vec<u8>> = event.try_get(2)?;
            let request = request.and_then(|id| <[u8; 32]>::try_from(id).ok());
            self.backlog.push_back(News::Step {
                kind: event.try_get(1)?,
                request: request.map(RequestId::from_bytes),
            });
        }
        Ok(events.len())
    }

    /// Sends this coordinator's heartbeat and checks which others are alive.
    fn heartbeat(&mut self, connection: &Connection) -> Result<(), StoreError> {
        let beat = "WITH beat AS (INSERT INTO coordinator (number, alive_until) OVERRIDING SYSTEM VALUE \
             VALUES ($1, clock_timestamp() + interval '5 s') ON CONFLICT (number) DO UPDATE SET alive_until = excluded.alive_until) \
             SELECT number FROM coordinator WHERE number <> $1 AND alive_until > clock_timestamp()";
        self.begin(connection)?;
        let alive: BTreeSet<i64> = call(connection, async |client| {
            // Both are sent in one round trip, in the order of their first polls.
            let (others, ()) = tokio::try_join!(
                biased;
                async { client.query_typed(beat, &[(&self.number, Type::INT8)]).await },
                client.batch_execute("COMMIT"),
            )?;
            others.iter().map(|row| row.try_get(0)).collect()
        })?;

        let is_leader = alive.first().is_none_or(|first| *first > self.number);
        self.is_leader.store(is_leader, Ordering::Relaxed);
        let has_lost_peer = !self.alive.is_subset(&alive);
        self.alive = alive;
        self.last_heartbeat = Instant::now();
        if has_lost_peer {
            // Report the departure after that coordinator's last events.
            self.read_events(connection)?;
            self.backlog.push_back(News::Gone);
            self.flush_backlog();
        }
        Ok(())
    }

    /// Forwards the backlog without blocking: heartbeats must continue while the engine is busy.
    fn flush_backlog(&mut self) {
        while let Some(news) = self.backlog.pop_front() {
            if let Err(TrySendError::Full(news)) = self.out.try_send(news) {
                self.backlog.push_front(news);
                return;
            }
        }
    }
}

fn call<T>(
    connection: &Connection,
    queries: impl AsyncFnOnce(&Client) -> Result<T, Error>,
) -> Result<T, StoreError> {
    connection.call(queries).map_err(|error| failed(&error))
}
