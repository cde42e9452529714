//! What a coordinator learns of the others through the database: their steps, and that one is gone.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use postgres::{Client, fallible_iterator::FallibleIterator as _};
use tokio::sync::mpsc::{self, error::TrySendError};

use super::{
    super::{News, RequestId, StoreError},
    Address,
    connection::failed,
};

/// How often a coordinator says that it is there, and looks for the others.
const PULSE: Duration = Duration::from_secs(1);

/// What the engine has not looked at yet. More stays in the database until there is room.
const QUEUE: usize = 1_024;

/// Steps that are read at one time.
const STEPS: i64 = 256;

/// Watches the other coordinators until it is dropped.
#[derive(Debug)]
pub struct Peers {
    news: tokio::sync::Mutex<mpsc::Receiver<News>>,
    state: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Whether this one does what one of them is to do for all.
    leads: AtomicBool,
    ended: AtomicBool,
}

impl Peers {
    pub(super) fn watch(address: &Address, number: i64) -> Result<Self, StoreError> {
        let (out, news) = mpsc::channel(QUEUE);
        let state = Arc::new(Shared::default());
        let mut watcher = Watcher {
            address: address.clone(),
            number,
            seen: 0,
            alive: BTreeSet::new(),
            looked: Instant::now(),
            unsaid: VecDeque::new(),
            out,
            state: Arc::clone(&state),
        };
        // From here on nothing is missed: what was stored before is read when the engine starts.
        let client = watcher.connect(true)?;
        let thread = std::thread::Builder::new()
            .name("peers".into())
            .spawn(move || watcher.run(client))
            .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        Ok(Self { news: tokio::sync::Mutex::new(news), state, thread: Mutex::new(Some(thread)) })
    }

    /// The next thing that happened elsewhere.
    pub(in crate::store) async fn news(&self) -> News {
        match self.news.lock().await.recv().await {
            Some(news) => news,
            None => core::future::pending().await,
        }
    }

    pub(in crate::store) fn leads(&self) -> bool {
        self.state.leads.load(Ordering::Relaxed)
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.state.ended.store(true, Ordering::Relaxed);
        self.news.get_mut().close();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that watches other coordinators ended badly");
        }
    }
}

struct Watcher {
    address: Address,
    number: i64,
    /// The last step that was looked at.
    seen: i64,
    /// The other coordinators.
    alive: BTreeSet<i64>,
    /// When this one said last that it is there.
    looked: Instant,
    /// What the engine has had no room for.
    unsaid: VecDeque<News>,
    out: mpsc::Sender<News>,
    state: Arc<Shared>,
}

impl Watcher {
    /// Connects, and begins at the latest step if nothing was seen before. A server that has fewer steps than were seen is another one, or came
    /// back older: then everything is to be looked at anew.
    fn connect(&mut self, first: bool) -> Result<Client, StoreError> {
        let mut client = self.address.connect()?;
        let mut begin = || {
            client.batch_execute("LISTEN quorate")?;
            let last = client.query_one("SELECT coalesce(max(seq), 0) FROM event", &[])?;
            last.try_get(0)
        };
        let last = begin().map_err(|error| failed(&error))?;
        if !first && last < self.seen {
            for kind in ["policy", "key-active", "key-order", "node-drained", "alert"] {
                self.unsaid.push_back(News::Step { kind: kind.to_owned(), request: None });
            }
        }
        if first || last < self.seen {
            self.seen = last;
        }
        self.look(&mut client).map_err(|error| failed(&error))?;
        Ok(client)
    }

    fn run(mut self, client: Client) {
        let mut client = Some(client);
        while !self.state.ended.load(Ordering::Relaxed) {
            let open = client.take().map_or_else(|| self.connect(false), Ok);
            let watched = open.and_then(|mut open| {
                let watched = self.watch_once(&mut open);
                watched.map(|()| open).map_err(|error| failed(&error))
            });
            match watched {
                Ok(open) => client = Some(open),
                Err(error) => {
                    tracing::warn!(%error, "other coordinators cannot be followed now");
                    // Nobody can say who leads.
                    self.state.leads.store(false, Ordering::Relaxed);
                    std::thread::sleep(PULSE);
                }
            }
        }
        if let Some(mut client) = client {
            let gone = client.execute("DELETE FROM coordinator WHERE number = $1", &[&self.number]);
            if let Err(error) = gone {
                tracing::debug!(%error, "the others find out by themselves that this coordinator has gone");
            }
        }
    }

    /// Waits for a step of somebody, at most until the next pulse, and tells of what has happened.
    fn watch_once(&mut self, client: &mut Client) -> Result<(), postgres::Error> {
        let woken = client.notifications().timeout_iter(PULSE).next()?;
        // Several steps may have come; one look finds them all.
        while woken.is_some() && client.notifications().iter().next()?.is_some() {}
        // However much happens, the others must hear that this one is there.
        if self.looked.elapsed() >= PULSE {
            self.look(client)?;
        }
        self.read_steps(client)
    }

    /// Reads as much as the engine has room for; the rest comes with the next look.
    fn read_steps(&mut self, client: &mut Client) -> Result<(), postgres::Error> {
        loop {
            self.tell_unsaid();
            if !self.unsaid.is_empty() {
                return Ok(());
            }
            let steps = client.query(
                "SELECT seq, kind, request, author FROM event WHERE seq > $1 ORDER BY seq LIMIT $2",
                &[&self.seen, &STEPS],
            )?;
            let is_last = steps.len() < usize::try_from(STEPS).unwrap_or(usize::MAX);
            for step in steps {
                self.seen = step.try_get(0)?;
                let author: i64 = step.try_get(3)?;
                if author == self.number {
                    continue;
                }
                let request: Option<Vec<u8>> = step.try_get(2)?;
                let request = request.and_then(|id| <[u8; 32]>::try_from(id).ok());
                self.unsaid.push_back(News::Step {
                    kind: step.try_get(1)?,
                    request: request.map(RequestId::from_bytes),
                });
            }
            if is_last {
                self.tell_unsaid();
                return Ok(());
            }
        }
    }

    /// Says that this coordinator is there, and looks who else is.
    fn look(&mut self, client: &mut Client) -> Result<(), postgres::Error> {
        client.execute(
            "INSERT INTO coordinator (number, alive_until) OVERRIDING SYSTEM VALUE VALUES ($1, clock_timestamp() + interval '5 s') \
             ON CONFLICT (number) DO UPDATE SET alive_until = excluded.alive_until",
            &[&self.number],
        )?;
        let others = client.query(
            "SELECT number FROM coordinator WHERE number <> $1 AND alive_until > clock_timestamp()",
            &[&self.number],
        )?;
        let others = others.iter().map(|row| row.try_get(0));
        let alive: BTreeSet<i64> = others.collect::<Result<_, _>>()?;
        let leads = alive.first().is_none_or(|first| *first > self.number);
        self.state.leads.store(leads, Ordering::Relaxed);
        let is_gone = !self.alive.is_subset(&alive);
        self.alive = alive;
        self.looked = Instant::now();
        if is_gone {
            // After the last steps of the one that has gone.
            self.read_steps(client)?;
            self.unsaid.push_back(News::Gone);
            self.tell_unsaid();
        }
        Ok(())
    }

    /// Never waits: the pulse must go on while the engine is busy.
    fn tell_unsaid(&mut self) {
        while let Some(news) = self.unsaid.pop_front() {
            if let Err(TrySendError::Full(news)) = self.out.try_send(news) {
                self.unsaid.push_front(news);
                return;
            }
        }
    }
}
