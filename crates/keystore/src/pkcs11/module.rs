//! The one thread that calls a module.
//!
//! A module is initialised once for the whole process, and nothing ends a call that hangs in it. So each has a thread of its own, and
//! callers wait for that no longer than their timeout. After any failure the module is initialised anew: that is how a token that has
//! restarted, or was put back, is found again. That ends the sessions of all its tokens and must not happen beside a call, so they
//! share the thread: one that hangs holds up the others of its module.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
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

/// Calls that may wait for a module.
const QUEUE: usize = 256;

type Job = Box<dyn FnOnce(&mut Module) + Send>;

#[derive(Clone)]
struct Worker {
    jobs: SyncSender<Job>,
    /// When the call under way began.
    busy: Arc<Mutex<Option<Instant>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn worker(token: &Token) -> Result<Worker, DeviceError> {
    static WORKERS: Mutex<BTreeMap<PathBuf, Worker>> = Mutex::new(BTreeMap::new());
    // Two names of one file are one module.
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
    thread.spawn(serve).map_err(|error| Cause::Failed.error(format_args!("no thread: {error}")))?;
    Ok(workers.entry(path).or_insert(Worker { jobs, busy }).clone())
}

/// Has the module's thread do something with a token that is logged in. `work` is repeated once if the session was an old one.
pub(super) fn call<T: Send + 'static>(
    token: &Token,
    work: impl Fn(&Token, &Open<'_>) -> Result<T, DeviceError> + Send + 'static,
) -> Result<T, DeviceError> {
    run(token, move |module, token| {
        let was_open = module.sessions.contains_key(&token.label);
        match module.attempt(token, &work) {
            Err(_) if was_open => module.attempt(token, &work),
            end => end,
        }
    })
}

/// Allows one more try at the token that is in its slot now. Shows no PIN.
pub(super) fn allow_pin(token: &Token, state: PathBuf) -> Result<(), DeviceError> {
    run(token, move |module, token| {
        let library = module.library(token)?;
        let (_, info) = slot(&library, token).inspect_err(|_| module.reset(library))?;
        pin::allow(token, &info, &state)
    })
}

fn run<T: Send + 'static>(
    token: &Token,
    work: impl FnOnce(&mut Module, &Token) -> Result<T, DeviceError> + Send + 'static,
) -> Result<T, DeviceError> {
    let silent = || {
        Cause::Timeout.error(format_args!(
            "the module of token {:?} gave no answer in {:?}; see whether the device runs, or raise `timeout`",
            token.label, token.timeout
        ))
    };
    let worker = worker(token)?;
    let since = *lock(&worker.busy);
    if since.is_some_and(|since| since.elapsed() > token.timeout) {
        return Err(silent());
    }
    let (reply, answer) = sync_channel(1);
    let (own, asked) = (token.clone(), Instant::now());
    let job = move |module: &mut Module| {
        if asked.elapsed() > own.timeout {
            return;
        }
        let end = work(module, &own);
        // Whoever asked may have given up waiting.
        let _gone = reply.send(end);
    };
    worker.jobs.try_send(Box::new(job)).map_err(|_| silent())?;
    answer.recv_timeout(token.timeout).map_err(|_| silent())?
}

/// A token that is logged in.
pub(super) struct Open<'a> {
    library: &'a Pkcs11,
    slot: Slot,
    pub(super) session: &'a Session,
}

impl Open<'_> {
    /// A second session, in which objects can be made.
    pub(super) fn writing(&self) -> Result<Session, Error> {
        self.library.open_rw_session(self.slot)
    }
}

struct Login {
    slot: Slot,
    session: Session,
    pin: Option<(PathBuf, PathBuf)>,
}

#[derive(Default)]
struct Module {
    /// By the token's label.
    sessions: BTreeMap<String, Login>,
    /// Stays loaded: few modules clean up their threads and exit handlers.
    library: Option<Pkcs11>,
    is_initialised: bool,
}

impl Module {
    fn attempt<T>(
        &mut self,
        token: &Token,
        work: &impl Fn(&Token, &Open<'_>) -> Result<T, DeviceError>,
    ) -> Result<T, DeviceError> {
        let library = self.library(token)?;
        let end = self.login(&library, token).and_then(|login| {
            let open = Open { library: &library, slot: login.slot, session: &login.session };
            let end = work(token, &open);
            self.sessions.insert(token.label.clone(), login);
            end
        });
        if end.is_err() {
            self.reset(library);
        }
        end
    }

    fn reset(&mut self, library: Pkcs11) {
        self.sessions.clear();
        self.is_initialised = false;
        // A module that has lost its device says so once more.
        let _lost = library.finalize();
    }

    fn library(&mut self, token: &Token) -> Result<Pkcs11, DeviceError> {
        let library = match &self.library {
            Some(library) => library.clone(),
            None => Pkcs11::new(&token.module).map_err(|error| {
                Cause::File.error(format_args!(
                    "{} does not load as a PKCS#11 module: {error}",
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
        // A login counts for the whole process. Closing its session ends it, so that every PIN file is tried for itself.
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

/// The one token with this label: its PIN is shown to no other.
fn slot(library: &Pkcs11, token: &Token) -> Result<(Slot, TokenInfo), DeviceError> {
    let slots = library.get_slots_with_token();
    let slots = slots.map_err(|error| token.failed(&error))?.into_iter();
    // A broken token in another slot is no matter.
    let tokens = slots.filter_map(|slot| Some((slot, library.get_token_info(slot).ok()?)));
    let (mut found, others): (Vec<_>, Vec<_>) =
        tokens.partition(|(_, info)| info.label() == token.label);
    match (found.pop(), found.is_empty()) {
        (Some(one), true) => Ok(one),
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
