//! The worker thread of a PKCS#11 module, the vendor's library through which tokens are reached.
//!
//! A module is initialised once per process, and a call that hangs in it cannot be cancelled. Each
//! module therefore has its own thread, and callers wait for it only up to their timeout. After any
//! failure the module is reinitialised, which finds a restarted or reinserted token again. That
//! closes the sessions of all its tokens and must not overlap a call, so they share the thread. A
//! hanging token therefore blocks the others of its module.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{SyncSender, sync_channel},
    },
    time::Instant,
};

use cryptoki::{
    context::{CInitializeArgs, CInitializeFlags, Pkcs11},
    error::{Error, RvError},
    session::Session,
    slot::{Slot, TokenInfo},
};

use super::{Token, pin};
use crate::{Cause, DeviceError, error::quoted};

/// The maximum number of queued calls per module.
const QUEUE: usize = 256;

type Job = Box<dyn FnOnce(&mut Module) + Send>;

#[derive(Clone)]
struct Worker {
    jobs: SyncSender<Job>,
    /// The start time of the running call.
    busy: Arc<Mutex<Option<Instant>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// Returns the worker of a token's module, and starts its thread on first use.
fn worker(token: &Token) -> Result<Worker, DeviceError> {
    static WORKERS: Mutex<BTreeMap<PathBuf, Worker>> = Mutex::new(BTreeMap::new());
    // Canonicalise, so that two paths to one file share a worker.
    let path = token.module.canonicalize();
    let path = path.map_err(|error| crate::files::unusable(&token.module, &error))?;

    let mut workers = lock(&WORKERS);
    if let Some(worker) = workers.get(&path) {
        return Ok(worker.clone());
    }

    let (jobs, queue) = sync_channel::<Job>(QUEUE);
    let busy = Arc::new(Mutex::new(None));
    let since = Arc::clone(&busy);
    let serve = move || {
        let mut module = Module::default();
        for job in queue {
            *lock(&since) = Some(Instant::now());
            job(&mut module);
            *lock(&since) = None;
        }
    };

    let thread = std::thread::Builder::new().name("pkcs11".to_owned());
    thread
        .spawn(serve)
        .map_err(|error| Cause::Failed.error(format_args!("failed to start a thread: {error}")))?;
    Ok(workers.entry(path).or_insert(Worker { jobs, busy }).clone())
}

/// Runs `work` on the module's thread with a logged-in token. If it fails on a cached session, it
/// is retried once.
pub(super) fn call<T: Send + 'static>(
    token: &Token,
    work: impl Fn(&Token, &OpenToken<'_>) -> Result<T, DeviceError> + Send + 'static,
) -> Result<T, DeviceError> {
    run(token, move |module, token| {
        let was_open = module.sessions.contains_key(&token.label);
        match module.attempt(token, &work) {
            Err(_) if was_open => module.attempt(token, &work),
            result => result,
        }
    })
}

/// Allows one more PIN attempt for the token that is now in the slot. It sends no PIN.
pub(super) fn allow_pin(token: &Token, state: PathBuf) -> Result<(), DeviceError> {
    run(token, move |module, token| {
        let library = module.library(token)?;
        let (_, info) = slot(&library, token).inspect_err(|_| module.reset(library))?;
        pin::allow(token, &info, &state)
    })
}

/// Finalises the module between two calls, so that the next call checks its PIN. Closing sessions
/// is not enough: all sessions of a process share one login, and even after the last is closed,
/// SoftHSM accepts the PIN that it started with.
pub(super) fn end_logins(token: &Token) -> Result<(), DeviceError> {
    run(token, |module, token| module.library(token).map(|library| module.reset(library)))
}

/// Queues `work` for the module's thread and waits up to the token's timeout. It fails at once if
/// the running call has already taken longer than that.
fn run<T: Send + 'static>(
    token: &Token,
    work: impl FnOnce(&mut Module, &Token) -> Result<T, DeviceError> + Send + 'static,
) -> Result<T, DeviceError> {
    let timed_out = || {
        Cause::Timeout.error(format_args!(
            "the module of token {:?} gave no answer in {:?}; see whether the device runs, or raise `timeout`",
            token.label, token.timeout
        ))
    };

    let worker = worker(token)?;
    let since = *lock(&worker.busy);
    if since.is_some_and(|since| since.elapsed() > token.timeout) {
        return Err(timed_out());
    }

    let (reply, answer) = sync_channel(1);
    let own = token.clone();
    let queued_at = Instant::now();
    let job = move |module: &mut Module| {
        if queued_at.elapsed() > own.timeout {
            return;
        }
        let result = work(module, &own);
        // The caller may have timed out.
        let _gone = reply.send(result);
    };

    worker.jobs.try_send(Box::new(job)).map_err(|_| timed_out())?;
    answer.recv_timeout(token.timeout).map_err(|_| timed_out())?
}

/// A token that is logged in.
pub(super) struct OpenToken<'a> {
    library: &'a Pkcs11,
    slot: Slot,
    pub(super) session: &'a Session,
}

impl OpenToken<'_> {
    /// Opens a second, read-write session for creating objects.
    pub(super) fn writing(&self) -> Result<Session, Error> {
        self.library.open_rw_session(self.slot)
    }
}

struct Login {
    slot: Slot,
    session: Session,
    /// The PIN file and the folder of recorded attempts with which the session logged in.
    pin: Option<(PathBuf, PathBuf)>,
}

#[derive(Default)]
struct Module {
    /// By the token's label.
    sessions: BTreeMap<String, Login>,
    /// The library is never unloaded, because few modules clean up their threads and exit handlers.
    library: Option<Pkcs11>,
    is_initialised: bool,
}

impl Module {
    fn attempt<T>(
        &mut self,
        token: &Token,
        work: &impl Fn(&Token, &OpenToken<'_>) -> Result<T, DeviceError>,
    ) -> Result<T, DeviceError> {
        let library = self.library(token)?;
        let result = self.login(&library, token).and_then(|login| {
            let open = OpenToken { library: &library, slot: login.slot, session: &login.session };
            let result = work(token, &open);
            self.sessions.insert(token.label.clone(), login);
            result
        });

        if result.is_err() {
            self.reset(library);
        }
        result
    }

    fn reset(&mut self, library: Pkcs11) {
        self.sessions.clear();
        self.is_initialised = false;
        // Finalising also fails if the module has lost its device.
        let _lost = library.finalize();
    }

    fn library(&mut self, token: &Token) -> Result<Pkcs11, DeviceError> {
        let library = match &self.library {
            Some(library) => library.clone(),
            None => Pkcs11::new(&token.module).map_err(|error| {
                Cause::File.error(format_args!(
                    "failed to load {} as a PKCS#11 module: {error}",
                    token.module.display()
                ))
            })?,
        };
        self.library = Some(library.clone());

        if !self.is_initialised {
            match library.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
                Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {}
                Err(error) => return Err(Cause::Unreachable.error(token.failed(&error))),
            }
            self.is_initialised = true;
        }
        Ok(library)
    }

    fn login(&mut self, library: &Pkcs11, token: &Token) -> Result<Login, DeviceError> {
        // A login applies to the whole process. Closing the session ends it, so that each PIN file
        // is checked separately.
        let kept = self.sessions.remove(&token.label);
        if let Some(login) = kept.filter(|login| login.pin == token.pin) {
            return Ok(login);
        }

        let (slot, info) = slot(library, token)?;
        let session = library.open_ro_session(slot);
        let session = session.map_err(|error| token.failed(&error))?;
        pin::login(token, &info, &session)?;
        Ok(Login { slot, session, pin: token.pin.clone() })
    }
}

/// Finds the only token with this label, so that its PIN is sent to no other.
fn slot(library: &Pkcs11, token: &Token) -> Result<(Slot, TokenInfo), DeviceError> {
    let slots = library.get_slots_with_token();
    let slots = slots.map_err(|error| token.failed(&error))?.into_iter();
    // Ignore broken tokens in other slots.
    let tokens = slots.filter_map(|slot| Some((slot, library.get_token_info(slot).ok()?)));
    let (mut found, others): (Vec<_>, Vec<_>) =
        tokens.partition(|(_, info)| info.label() == token.label);

    match (found.pop(), found.is_empty()) {
        (Some(only), true) => Ok(only),
        (Some(_), false) => Err(Cause::Failed.error(format_args!(
            "several tokens have the label {:?}; take the others out, or give them another",
            token.label
        ))),
        (None, _) => {
            let labels = others.iter().map(|(_, info)| info.label());
            let labels: Vec<&str> = labels.filter(|label| !label.is_empty()).collect();
            Err(Cause::Absent.error(format_args!(
                "token {:?} is in no slot of {} (found: {}); put it in, start its server, or check `token`",
                token.label,
                token.module.display(),
                quoted(&format!("{labels:?}"))
            )))
        }
    }
}
