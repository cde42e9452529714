//! Opens and starts a host.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};

use quorate_core::party::{NodeKeys, RecordStore as _};
use tokio::net::{TcpListener, ToSocketAddrs};
use tokio::sync::{Mutex as AsyncMutex, Semaphore, watch};

use crate::import::ExpectedImport;
use crate::limits::{INITIAL_REFRESHES, MAX_CALLBACKS, MEMBERS, Timeouts};
use crate::node::{Callback, Node};
use crate::router::Router;
use crate::signers::Signers;
use crate::store::HostStore;
use crate::tls::TlsIdentity;
use crate::worker::Worker;
use crate::{
    Card, Committee, Error, ErrorKind, ExistingPublicKey, Members, Request, Rotation, StoreKey,
    blocking, network,
};

/// One member's identity and encrypted store, before it joins the others.
///
/// ```no_run
/// use quorate_committee::{Action, Host, Members, Request, StoreKey};
///
/// # async fn example() -> Result<(), quorate_committee::Error> {
/// let host = Host::open("state", StoreKey::read("/run/secrets/store.key")?).await?;
/// println!("{}", host.card());
///
/// let approve = |request: Request| async move {
///     match request.action() {
///         Action::Generate(_) if request.key() == "main" => Ok(()),
///         _ => Err("outside the policy"),
///     }
/// };
/// let committee = host.start("10.0.0.1:7100", Members::read("members.txt")?, approve).await?;
/// # Ok(()) }
/// ```
pub struct Host {
    pub(crate) keys: NodeKeys,
    store: HostStore,
    timeouts: Timeouts,
    accepts_batches: bool,
    initial_refreshes: u32,
    imports: BTreeMap<String, ExpectedImport>,
}

impl Host {
    /// Opens the store in `directory`. The first call creates the directory, whose parent must
    /// exist, and the host's identity. Pass `&key` to keep the key for a retry.
    ///
    /// The store needs a persistent volume with file locks. If this user owns the directory and its
    /// files, its mode is reset to 0700. So in Kubernetes, name a directory inside the volume.
    ///
    /// # Security
    /// Never restore the directory from a copy or a snapshot. That goes undetected, and undoes
    /// records that protect the share. Use [`Committee::replace`] and [`Committee::backup`].
    ///
    /// # Errors
    /// [`ErrorKind::Store`] if the key is wrong or all zeros, or the store is damaged, open
    /// elsewhere or accessible to other users.
    pub async fn open(
        directory: impl AsRef<Path>,
        key: impl Borrow<StoreKey>,
    ) -> Result<Self, Error> {
        let directory = directory.as_ref().to_owned();
        let key = key.borrow().duplicate();
        blocking(async move {
            let mut store = HostStore::open(&directory, &key).await.map_err(Error::from_party)?;
            let records = store.list("").await.map_err(Error::from_party)?;
            if !records.is_empty() && !records.iter().any(|record| record == "identity") {
                return Err(ErrorKind::Store.with("the store has no identity; replace this member"));
            }
            let keys = NodeKeys::load_or_generate(&mut store).await.map_err(Error::from_party)?;
            Ok(Self {
                keys,
                store,
                timeouts: Timeouts { scale: 1 },
                accepts_batches: false,
                initial_refreshes: INITIAL_REFRESHES,
                imports: BTreeMap::new(),
            })
        })
        .await
    }

    /// Encrypts the store of a stopped host under `new` and a new data key. Its card stays the same.
    ///
    /// Keep both keys until the call has succeeded, and repeat it after an error or a crash. To
    /// repair a store that was created under a wiped buffer, pass 32 zero bytes as `old`.
    ///
    /// # Security
    /// `old` still decrypts earlier copies of the disk, which have the host's identity and shares.
    /// If it was zeros or has leaked, [replace](Committee::replace_all) the member too.
    ///
    /// # Errors
    /// [`ErrorKind::Store`] if neither key opens the store, or as [`Self::open`].
    pub async fn rotate_store_key(
        directory: impl AsRef<Path>,
        old: &StoreKey,
        new: &StoreKey,
    ) -> Result<Rotation, Error> {
        let directory = directory.as_ref().to_owned();
        let old = old.duplicate();
        let new = new.duplicate();
        blocking(async move {
            HostStore::rotate_key(&directory, &old, &new).await.map_err(Error::from_party)
        })
        .await
    }

    /// This host's public keys, for the [members file](Members).
    #[must_use]
    pub fn card(&self) -> Card {
        let identity = *self.keys.identity.public().as_bytes();
        Card { identity, exchange: self.keys.exchange.public() }
    }

    /// Multiplies all [time limits](Committee#limits) by `factor`, for slow hosts, links or
    /// callbacks. Use the same factor on every host. The default and minimum is 1. Double it
    /// while the log reports slow turns between healthy hosts.
    ///
    /// A hung member then delays a call by `factor` seconds, so multiply your own
    /// [timeouts](Committee#cancellation) too.
    #[must_use]
    pub fn with_time_scale(mut self, factor: u8) -> Self {
        self.timeouts.scale = factor.max(1);
        self
    }

    /// Passes [`Action::SignBatch`](crate::Action::SignBatch) to the callback. Without this call,
    /// the host declines all batches, including its own.
    ///
    /// # Security
    /// The callback must check every item of a batch. One that ends in `_ => Ok(())` would sign
    /// anything.
    #[must_use]
    pub fn with_batches(mut self) -> Self {
        self.accepts_batches = true;
        self
    }

    /// Allows the same three members `refreshes` refreshes of each key, plus one for each week
    /// since their first. The default is 8. The lowest limit among the hosts applies.
    ///
    /// # Security
    /// A new member must verify a key's whole history within its turn. The limit keeps a hostile
    /// member from preventing its own replacement with a long history. Raise the
    /// [time scale](Self::with_time_scale) if a replacement times out.
    #[must_use]
    pub fn with_refresh_limit(mut self, refreshes: u32) -> Self {
        self.initial_refreshes = refreshes;
        self
    }

    /// Allows the [import](Committee::import) of exactly `key` under `name`, if the callback approves
    /// too. A host declines every other import. Keep this call until the import has succeeded.
    #[must_use]
    pub fn with_import(mut self, name: &str, key: ExistingPublicKey) -> Self {
        self.imports.insert(name.to_owned(), ExpectedImport::new(key));
        self
    }

    /// Listens on `listen`, and serves the other members in tasks of the current Tokio runtime.
    /// Returns without waiting for them.
    ///
    /// This host uses its share only for a request for which `approve` returned `Ok`. That includes
    /// its own requests. The callback:
    ///
    /// * declines with an error, whose text goes to the proposer. A panic or taking over 10 seconds
    ///   also declines.
    /// * can run concurrently, see the same request again, and be cancelled at any `await`. It must
    ///   not block its thread. A hostile member can call it at any rate, for up to 64 signing
    ///   requests at once.
    /// * does not learn the result, which the [log](Committee#log) has. Count an approved item as signed.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if `members` lacks this host's card or the address cannot be
    /// bound. [`ErrorKind::Store`] if the store is damaged or cannot be written.
    pub async fn start<F, E>(
        self,
        listen: impl ToSocketAddrs,
        members: Members,
        approve: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Result<Committee, Error>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let callback: Callback = Arc::new(move |request| {
            let approval = approve(request);
            Box::pin(async move { approval.await.map_err(|reason| reason.to_string()) })
        });
        let index = members.index_of(&self.card()).ok_or_else(|| {
            ErrorKind::InvalidInput.with(format!(
                "the members file lacks this host; check the store's path, or list the card {}",
                self.card()
            ))
        })?;
        let tls = TlsIdentity::new(&self.keys.identity)
            .map_err(|error| ErrorKind::Failed.with(format!("TLS setup failed: {error}")))?;
        let listener = TcpListener::bind(listen).await.map_err(|error| {
            ErrorKind::InvalidInput
                .with(format!("cannot listen: {error}; pass a free host:port of this machine"))
        })?;

        let node = blocking(self.into_node(index, members, callback)).await?;
        Ok(Committee::spawn(Arc::clone(&node), network::run(node, listener, tls)))
    }

    pub(crate) async fn into_node(
        self,
        index: u16,
        members: Members,
        callback: Callback,
    ) -> Result<Arc<Node>, Error> {
        let damaged = |error| ErrorKind::Store.with(format!("cannot load the keys: {error}"));
        let Self { keys, store, timeouts, accepts_batches, initial_refreshes, imports } = self;
        let signers = Signers::new(store.clone());
        let mut worker = Worker::open(keys.identity, store, timeouts).await.map_err(damaged)?;
        let keys = worker.load_keys(&signers).await.map_err(damaged)?;

        Ok(Arc::new(Node {
            index,
            members: Mutex::new(Arc::new(members)),
            timeouts,
            callback,
            accepts_batches,
            initial_refreshes,
            imports,
            router: Mutex::new(Router::new()),
            proposer: AsyncMutex::default(),
            callback_permits: (1..=MEMBERS)
                .map(|member| (member, Semaphore::new(MAX_CALLBACKS)))
                .collect(),
            blocked: worker.party.poison_table(),
            worker: Arc::new(AsyncMutex::new(Some(worker))),
            keys: Mutex::new(keys),
            signers,
            failed_ceremonies: Mutex::default(),
            stop_cause: watch::Sender::new(None),
        }))
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("card", &self.card().to_string()).finish_non_exhaustive()
    }
}
