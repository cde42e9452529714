//! The handle of a running host.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_core::keys::KeyShare;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tracing::{Instrument as _, Span};

use crate::ceremonies::{self, Failure};
use crate::error::ItemDelivery;
use crate::key_state::KeyState;
use crate::limits::MAX_REQUESTS;
use crate::node::{Node, shut_down};
use crate::preference::PeerPreference;
use crate::{
    Action, Batch, Error, ErrorKind, ExistingKey, Item, Members, PublicKeyPackage, Purpose,
    RecoveryPublicKey, Request, ShareBackup, Signed, backup_folder, blocking, lock, signing,
};

/// A running member, from [`Host::start`](crate::Host::start). Clone it for each task; dropping the
/// last clone stops the host.
///
/// Call a method at one member. The others take part through their callbacks.
///
/// # Concurrency
/// Signing calls run concurrently, and share their round trips, whichever keys they use. A slow
/// callback delays only its own request. A call asks the member that has recently answered faster,
/// and also asks the other after an error or one second without a reply. An occasional call
/// asks both. So both callbacks may see a request, even several times: count payments by their
/// content, not by calls.
///
/// # Cancellation
/// Every call is safe to drop, for example by `tokio::time::timeout`. The host keeps running, and
/// other calls are not affected. But dropping a call does not undo it:
///
/// | dropped call | meaning | next step |
/// |---|---|---|
/// | any signing call | A signature may exist, as with [`Error::may_be_signed`]. No further attempt starts. | Count the items as signed. Repeat them only unchanged. |
/// | `generate`, `import`, `replace`, and their `_all` forms | It may have completed at some or all members. | Repeat the call. |
/// | `refresh`, `refresh_all` | The same. The key still signs. | Repeat the call, then write new backups. |
/// | `unblock` | The block may be lifted. | Repeat the call. |
/// | `shutdown` | The host still stops. | Await [`stopped`](Self::stopped). |
/// | `backup_all` | Some files may be missing. | Repeat the call. |
/// | `backup`, `stopped` | Nothing has changed. | |
///
/// Allow a signing call five seconds, plus one for each 16 items, plus your callbacks' time. Multiply
/// that by the [time scale](crate::Host::with_time_scale): a shorter timeout drops calls before the
/// third member is asked. Without a timeout of your own, a call that lacks a member waits a minute.
///
/// # Log
/// Each request has the `tracing` span `request` at every host, with its `proposer`, `key` and
/// `action`, and a digest of its `items`. Its outcome is an event in that span:
///
/// | at | events |
/// |---|---|
/// | every callback's host | `request approved`, `request refused` |
/// | the proposer | `request signed`, `request failed`, `request dropped` |
/// | an approver | `signature share sent` for each item, `signing round failed`, `approval ended with unsigned items` |
/// | every member of a ceremony | `ceremony completed`, `operation failed` |
///
/// # Limits
/// | limit | value |
/// |---|---|
/// | key name | 1 to 64 characters from `a-z`, `0-9`, `-` and `_` |
/// | preimage | 256 KiB; 32 KiB for Ed25519 |
/// | [`Batch`] | 256 items; 1,000,000 bytes with its context |
/// | unfinished calls of one host | 256; then [`ErrorKind::Busy`] |
/// | callbacks at once for one peer's signing requests | 64; others wait |
/// | open channels to one peer, one or two for each key in use | 4,096; a new one costs a round trip, and for ECDSA the time of ten signatures |
/// | keys in one batch of ceremonies | 128, or fewer if they take over 2 s |
/// | failed ceremonies or batches of them | 10 an hour for each proposer |
/// | refreshes of a key by the same three members | 8 [by default](crate::Host::with_refresh_limit), plus one for each week since the first |
/// | wait for missing members | 60 s, without delaying other requests |
/// | callback; reply in a signing round; silent connection; one message | 10 s; 5 s; 3 s; 60 s |
/// | a ceremony's *turn*, its exclusive use of the store of member 1, 2 or 3 | 50 s, 16 s, 5 s |
#[derive(Clone)]
pub struct Committee(Arc<Shared>);

/// The state of another member, from [`Committee::peers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// Its index in the members file.
    pub index: u16,
    /// Whether it is connected now.
    pub is_connected: bool,
    /// Whether this host's last attempt to sign with it failed or was late, or it usually takes over
    /// half a second to approve and reply. Only this host's own calls measure that.
    pub is_slow: bool,
    /// Whether it has failed an ECDSA check. Replace it, or see [`Committee::unblock`].
    pub is_blocked: bool,
}

struct Shared {
    node: Arc<Node>,
    #[cfg(feature = "solana")]
    runtime: tokio::runtime::Handle,
    requests: Semaphore,
    preference: Arc<Mutex<PeerPreference>>,
    /// Closes when the host has released its port and its store.
    running: watch::Receiver<()>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.node.stop(shut_down());
    }
}

impl Committee {
    /// Returns the key `name`, and first generates it with all members if necessary.
    ///
    /// Every host can call this at each start: once all members have confirmed the key, the call is
    /// local. On a host that replaces another, it waits up to 60 seconds for
    /// [`Self::replace_all`]. Only the result of that call shows whether the replacement is
    /// complete. Compare the public key on all hosts before you fund it.
    ///
    /// # Errors
    /// A member is missing or declines, or the key has another purpose or was
    /// [imported](Self::import). Repeat the call, and keep
    /// the host running meanwhile: it may have a share that the others need. If a hostile member
    /// has given the hosts different keys, every repeat fails; choose another name.
    pub async fn generate(&self, name: &str, purpose: Purpose) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Generate(purpose)).await
    }

    /// As [`Self::generate`] for each name, in batches that share their round trips. One key with a
    /// [path](PublicKeyPackage::derive) for each customer needs no ceremony and no new backup.
    ///
    /// # Errors
    /// As [`Self::replace_all`].
    pub async fn generate_all(&self, names: &[String], purpose: Purpose) -> Result<(), Error> {
        let distinct: BTreeSet<&String> = names.iter().collect();
        self.ceremony_for_each(distinct, &Action::Generate(purpose), "generate").await
    }

    /// Shares an existing private key among the members, with the same public key and children.
    ///
    /// Start every host with [`Host::with_import`](crate::Host::with_import), and call this at one.
    /// The others then find the key with [`Self::key`]. Read the [risk](ExistingKey#security) first.
    ///
    /// ```no_run
    /// use quorate_committee::{ExistingKey, ExistingPublicKey, Purpose};
    /// # use quorate_committee::{Committee, Error, Host};
    ///
    /// // At every host. Its callback must also approve `Action::Import`.
    /// fn expect(host: Host, xpub: &str) -> Result<Host, Error> {
    ///     Ok(host.with_import("old", ExistingPublicKey::from_xpub(Purpose::Ecdsa, xpub)?))
    /// }
    ///
    /// // At one host.
    /// async fn import(committee: &Committee, xprv: &str) -> Result<(), Error> {
    ///     committee.import("old", &ExistingKey::from_xprv(Purpose::Ecdsa, xprv)?).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// A member is missing, declines or expects another key, or the name belongs to another key.
    /// Repeating the call is safe. A key can be imported under only one name.
    pub async fn import(&self, name: &str, key: &ExistingKey) -> Result<PublicKeyPackage, Error> {
        if let Ok(stored) = self.key(name)
            && key.was_imported_with_zeros(&stored)
        {
            return Ok(stored);
        }

        if let Some(expected) = self.0.node.imports.get(name) {
            expected.offer(key);
        }
        self.ceremony(name, Action::Import(key.public().clone())).await
    }

    /// Returns a confirmed key without contacting any member.
    ///
    /// # Errors
    /// [`ErrorKind::UnknownKey`].
    pub fn key(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        let key = self.0.node.key(name).filter(|key| key.is_confirmed);
        key.ok_or_else(|| Error::unknown_key(name))?.public().cloned()
    }

    /// The names of this host's confirmed keys, in ascending order.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        self.key_names(|_| true)
    }

    /// The names of the keys whose members differ from the members file. Alert unless this is
    /// empty on every host, and call [`Self::replace_all`].
    ///
    /// # Security
    /// Until such a key is replaced, it needs both remaining members, and the old member's share
    /// stays valid.
    #[must_use]
    pub fn keys_to_replace(&self) -> Vec<String> {
        let members = self.0.node.members();
        self.key_names(|key| !key.has_members(&members))
    }

    /// Signs `item` with one other member, and returns the verified signature. If that member
    /// fails, declines or is slow, the third is asked.
    ///
    /// Record a job before this call, and count it as signed after a crash or if you
    /// [drop the future](Self#cancellation). A repeat gives another signature, so track payments by
    /// nonce, not by hash.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use quorate_committee::{Committee, Item, Scheme};
    /// # async fn example(committee: Committee, unsigned: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
    /// let item = Item::new(Scheme::EcdsaKeccak256, "m/0/7".parse()?, unsigned);
    /// match tokio::time::timeout(Duration::from_secs(6), committee.sign("eth", item)).await {
    ///     Ok(Ok(signed)) => println!("{:?} {:?}", signed.to_bytes(), signed.recovery_id()),
    ///     Ok(Err(error)) if !error.may_be_signed() => eprintln!("nothing was sent: {error}"),
    ///     Ok(Err(error)) => eprintln!("keep the job: {error}"),
    ///     Err(_) => eprintln!("keep the job: timed out"),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The item is invalid, this host declines, or no other member signs.
    /// [`Error::may_be_signed`] says whether a signature may exist all the same.
    pub async fn sign(&self, name: &str, item: Item) -> Result<Signed, Error> {
        self.sign_one(name, Action::Sign(item)).await
    }

    /// Signs all items of `batch` after one approval at each signer, and returns their verified
    /// signatures in the same order. Otherwise it behaves like [`Self::sign`].
    ///
    /// Start every host with [`Host::with_batches`](crate::Host::with_batches). The callbacks then
    /// see [`Action::SignBatch`]; [`Batch`] says what they must check.
    ///
    /// For Bitcoin, the feature `bitcoin` adds `sign_psbt`. It passes one item for each input, and
    /// the PSBT as the context:
    ///
    /// | input | [`Purpose`] | [`Scheme`](crate::Scheme) | preimage | witness |
    /// |---|---|---|---|---|
    /// | P2WPKH | `Ecdsa` | `EcdsaDoubleSha256` | BIP 143, before hashing | [`to_der`](crate::EcdsaSignature::to_der) of [`Signed::Ecdsa`] with the sighash byte; the [child's key](PublicKeyPackage::derive) |
    /// | P2TR | `Bip340` | `TaprootKeyPath` | a zero byte, then BIP 341's `SigMsg` | [`Signed::to_bytes`] |
    ///
    /// In the `bitcoin` crate, `SighashCache::segwit_v0_encode_signing_data_to` and
    /// `taproot_encode_signing_data_to` write these preimages. An item's path is the input's path
    /// below the key's [`xpub`](PublicKeyPackage::xpub).
    ///
    /// ```no_run
    /// # use quorate_committee::{Batch, Committee, Item, Scheme};
    /// # async fn example(committee: Committee, psbt: Vec<u8>, preimages: Vec<Vec<u8>>) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut items = Vec::new();
    /// for preimage in preimages {
    ///     items.push(Item::new(Scheme::EcdsaDoubleSha256, "m/0/7".parse()?, preimage));
    /// }
    /// let signatures = committee.sign_batch("btc", Batch::new(items, psbt)?).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Self::sign`]. After an error for which [`Error::may_be_signed`] holds, any of the items
    /// may be signed.
    pub async fn sign_batch(&self, name: &str, batch: Batch) -> Result<Vec<Signed>, Error> {
        self.sign_request(name, Action::SignBatch(batch)).await
    }

    /// Gives all members new shares of the same key, and erases the old ones. Write new
    /// [backups](Self::backup) afterwards.
    ///
    /// # Security
    /// Approve [`Action::Refresh`] only when your operators expect it, for example while a flag
    /// file exists. Each refresh lengthens the history that a new member must verify within its
    /// turn, and a refresh between two hosts' backups makes them useless together.
    ///
    /// A host's identity stays the same. If its store and store key were copied,
    /// [replace](Self::replace) it instead.
    ///
    /// # Errors
    /// A member is missing or declines; the key still signs. After 15 aborted refreshes in a row,
    /// [`ErrorKind::LimitReached`] until a member is replaced. The same error reports the
    /// [limit on refreshes](Self#limits), which holds whatever the callbacks approve.
    pub async fn refresh(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Refresh).await
    }

    /// As [`Self::refresh`] for every key of this host, in batches. Each key has its own callbacks,
    /// certificate and limit. A repeat refreshes all keys again, and starts with the lowest epochs.
    ///
    /// # Errors
    /// As [`Self::replace_all`].
    pub async fn refresh_all(&self) -> Result<(), Error> {
        let mut names = self.keys();
        names.sort_by_cached_key(|name| Some(self.0.node.key(name)?.outline().sharing.epoch));
        self.ceremony_for_each(&names, &Action::Refresh, "refresh").await
    }

    /// Takes a new members file without a restart. Members whose card or address has changed are
    /// disconnected at once; signing with the other goes on. No peer can cause this call.
    ///
    /// Change the file that the program reads at its start too. After a new card, call
    /// [`Self::replace_all`].
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] unless this host keeps its card and index. Nothing changes then.
    pub fn set_members(&self, members: Members) -> Result<(), Error> {
        self.0.node.set_members(members)?;
        tracing::info!("members changed");
        self.warn_of_old_members();
        Ok(())
    }

    /// Gives a share to the one new member in the members file, and renews the other two, which
    /// makes the old member's share useless with them. The public key stays the same.
    ///
    /// This moves one key. Use [`Self::replace_all`], which cannot forget any.
    /// If the key already has the file's members, the call only confirms it, and the epoch stays
    /// the same. A host takes a new file at its start, or from [`Self::set_members`].
    ///
    /// # Errors
    /// A member is missing or declines, or the files differ. Repeating the call is safe.
    pub async fn replace(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Replace).await
    }

    /// As [`Self::replace`] for every key of this host, in batches. Returns the names of those that
    /// still had the old member here: none if the members file is unchanged or the work was done.
    ///
    /// Call it at a remaining member, as in [the steps](crate#replace-a-member), and repeat it after
    /// an error or a crash. Keys that have already moved are only confirmed, so every callback must
    /// approve [`Action::Replace`] for every key. Then check [`Self::keys_to_replace`] at the other
    /// remaining member, which may have a key whose generation this host did not finish.
    ///
    /// # Errors
    /// The first failure, with the name of its key and the number of others. A key that is declined
    /// does not hold up the rest. [`ErrorKind::UnknownKey`] at a host without keys, such as the new member.
    pub async fn replace_all(&self) -> Result<Vec<String>, Error> {
        let pending = self.keys_to_replace();
        // After a crash, another member may have missed the end of a replacement that is done here.
        let mut moved = self.keys();
        moved.retain(|name| pending.binary_search(name).is_err());
        if pending.is_empty() && moved.is_empty() {
            return Err(ErrorKind::UnknownKey
                .with("this host has no keys; call replace_all at a remaining member"));
        }

        let names = pending.iter().chain(&moved);
        self.ceremony_for_each(names, &Action::Replace, "replace the member in").await?;
        Ok(pending)
    }

    /// Encrypts this host's share to an offline [`RecoveryKey`](crate::RecoveryKey). The call is
    /// local and does not run the callback; no other member can cause it.
    ///
    /// # Errors
    /// [`ErrorKind::UnknownKey`], or a failure of the store.
    pub async fn backup(&self, name: &str, to: &RecoveryPublicKey) -> Result<ShareBackup, Error> {
        let share = self.share(name).await?;
        let recipient = *to;
        blocking(async move { ShareBackup::create(&share, &recipient) }).await
    }

    /// Writes a [backup](Self::backup) of every key into `folder`, and returns the files. The folder
    /// is created if its parent exists. Each file has about 19 kB, and is synced.
    ///
    /// A name such as `eth.epoch-1.5be107c2.member-2.backup` is unique, so all hosts can share a
    /// folder. Files whose names differ only in the member combine. A valid file is kept, and none
    /// is deleted.
    ///
    /// # Errors
    /// The first failure, with the name of its key. The other keys are still written.
    pub async fn backup_all(
        &self,
        folder: impl AsRef<Path>,
        to: &RecoveryPublicKey,
    ) -> Result<Vec<PathBuf>, Error> {
        let mut files = Vec::new();
        let mut failures = Vec::new();
        for name in self.keys() {
            match self.write_backup(folder.as_ref().to_owned(), name.clone(), *to).await {
                Ok(file) => files.push(file),
                Err(error) => failures.push((name, error)),
            }
        }
        match failures.first() {
            Some((name, error)) => Err(first_of(failures.len(), "back up", name, error)),
            None => Ok(files),
        }
    }

    /// Allows ECDSA with a member again after [`ErrorKind::Blocked`]. Then [refresh](Self::refresh)
    /// the key. Only this local call lifts a block; a restart does not.
    ///
    /// # Security
    /// Each failed check may leak a bit of a secret to that member. Call this only after an
    /// operator has found a harmless cause. Otherwise replace the member.
    ///
    /// # Errors
    /// An unknown index, or a failure of the store.
    pub async fn unblock(&self, member: u16) -> Result<(), Error> {
        let members = self.0.node.members();
        let Some(member) = members.get(member) else {
            return Err(ErrorKind::InvalidInput.with("unknown member; pass the index 1, 2 or 3"));
        };
        let peer = member.identity.node_id();
        let mut turn = self.0.node.turn(self.index()).await?;
        blocking(async move {
            let result = turn.worker.party.unblock(&peer).await.map_err(Error::from_party);
            turn.finish(result)
        })
        .await
    }

    /// This host's index in the members file.
    #[must_use]
    pub fn index(&self) -> u16 {
        self.0.node.index
    }

    /// The indices of the other members that are connected now. Alert if one stays missing.
    #[must_use]
    pub fn connected(&self) -> Vec<u16> {
        let mut peers = self.0.node.peers();
        peers.retain(|peer| lock(&self.0.node.router).connection(*peer).is_some());
        peers
    }

    /// The state of both other members. Alert if one stays disconnected or slow, or is blocked:
    /// signing then depends on the other.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerStatus> {
        let node = &self.0.node;
        let connected = self.connected();
        let members = node.members();
        let peers = members.roster.by_index().filter(|(index, _)| index.get() != node.index);
        let status = peers.map(|(index, id)| PeerStatus {
            index: index.get(),
            is_connected: connected.contains(&index.get()),
            is_slow: lock(&self.0.preference).is_slow(index.get()),
            is_blocked: node.blocked.blocks(&id),
        });
        status.collect()
    }

    /// Waits until the store fails or the host is [shut down](Self::shutdown), and returns the
    /// cause. Await it at the end of `main` to keep serving the other members.
    pub async fn stopped(&self) -> Error {
        let _closed = self.0.running.clone().changed().await;
        self.0.node.check_running().err().unwrap_or_else(shut_down)
    }

    /// Stops the host for all clones, and waits until its port and store are free. Unfinished
    /// requests fail. Killing the process is equally safe.
    pub async fn shutdown(&self) {
        self.0.node.stop(shut_down());
        self.stopped().await;
    }

    /// Runs `network` until the host stops.
    pub(crate) fn spawn(
        node: Arc<Node>,
        network: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let (alive, running) = watch::channel(());
        let preference = PeerPreference::new(&node.peers(), node.timeouts.overdue());
        let committee = Self(Arc::new(Shared {
            node: Arc::clone(&node),
            #[cfg(feature = "solana")]
            runtime: tokio::runtime::Handle::current(),
            requests: Semaphore::new(MAX_REQUESTS),
            preference: Arc::new(Mutex::new(preference)),
            running,
        }));

        committee.warn_of_old_members();

        tokio::spawn(async move {
            tokio::select! {
                cause = node.stopping() => tracing::info!(%cause, "host stopped"),
                () = network => {}
            }
            node.close().await;
            drop(alive);
        });
        committee
    }

    /// The runtime that runs the host.
    #[cfg(feature = "solana")]
    pub(crate) fn runtime(&self) -> tokio::runtime::Handle {
        self.0.runtime.clone()
    }

    fn key_names(&self, matches: impl Fn(&KeyState) -> bool) -> Vec<String> {
        let keys = lock(&self.0.node.keys);
        let matching = keys.iter().filter(|(_, key)| key.is_confirmed && matches(key));
        matching.map(|(name, _)| name.clone()).collect()
    }

    fn warn_of_old_members(&self) {
        let keys = self.keys_to_replace();
        if let Some(first) = keys.first() {
            let count = keys.len();
            tracing::warn!(count, first, "keys still have an old member; call replace_all");
        }
    }

    async fn share(&self, name: &str) -> Result<KeyShare, Error> {
        self.key(name)?;
        let name = name.to_owned();
        let mut turn = self.0.node.turn(self.index()).await?;
        blocking(async move {
            let share = turn.worker.party.share(&name).await.map_err(Error::from_party);
            turn.finish(share)
        })
        .await
    }

    async fn write_backup(
        &self,
        folder: PathBuf,
        name: String,
        recipient: RecoveryPublicKey,
    ) -> Result<PathBuf, Error> {
        let share = self.share(&name).await?;
        blocking(async move { backup_folder::write(&folder, &name, &share, &recipient) }).await
    }

    fn take_place(&self) -> Result<SemaphorePermit<'_>, Error> {
        self.0.requests.try_acquire().map_err(|_| {
            ErrorKind::Busy.with("too many unfinished requests; wait until some have finished")
        })
    }

    /// Signs a request with one item.
    pub(crate) async fn sign_one(&self, name: &str, action: Action) -> Result<Signed, Error> {
        let signatures = self.sign_request(name, action).await?;
        signatures.first().copied().ok_or_else(|| {
            let error = ErrorKind::Failed.with("the attempt gave no signature; repeat the call");
            error.with_delivery(ItemDelivery::Sent)
        })
    }

    async fn sign_request(&self, name: &str, action: Action) -> Result<Vec<Signed>, Error> {
        let node = &self.0.node;
        let request = Request::new(node.index, name, action).map_err(Error::not_sent)?;
        let span = request.span();
        let unfinished = UnfinishedCall(Some(span.clone()));
        let signing = async {
            let _place = self.admit(&request).await.map_err(Error::not_sent)?;
            signing::sign(node, &self.0.preference, request).await
        };

        let result = signing.instrument(span.clone()).await;
        unfinished.finish();
        result.inspect_err(|error| tracing::warn!(parent: &span, %error, "request failed"))
    }

    /// Takes a place in the queue for a signing request, and gets this host's approval.
    async fn admit(&self, request: &Request) -> Result<SemaphorePermit<'_>, Error> {
        let node = &self.0.node;
        node.check(&node.proposal(request.clone()))?;
        self.key(request.key())?;
        let place = self.take_place()?;
        node.approve(request).await?;
        Ok(place)
    }

    async fn ceremony(&self, name: &str, action: Action) -> Result<PublicKeyPackage, Error> {
        match self.run_ceremonies(vec![Request::new(self.index(), name, action)?]).await?.pop() {
            Some(failure) => Err(failure.error),
            None => self.key(name),
        }
    }

    /// Runs a ceremony for each of several different keys. `verb` names it in an error.
    async fn ceremony_for_each(
        &self,
        names: impl IntoIterator<Item = &String>,
        action: &Action,
        verb: &str,
    ) -> Result<(), Error> {
        let request = |name: &String| Request::new(self.index(), name, action.clone());
        let requests = names.into_iter().map(request).collect::<Result<_, _>>()?;
        let failures = self.run_ceremonies(requests).await?;
        match failures.first() {
            Some(Failure { request, error }) => {
                Err(first_of(failures.len(), verb, request.key(), error))
            }
            None => Ok(()),
        }
    }

    async fn run_ceremonies(&self, mut requests: Vec<Request>) -> Result<Vec<Failure>, Error> {
        requests.retain(|request| !ceremonies::is_done(&self.0.node, request));
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let _place = self.take_place()?;
        Ok(ceremonies::run(&self.0.node, requests).await)
    }
}

/// The error of a call for many keys, of which `count` have failed.
fn first_of(count: usize, verb: &str, name: &str, error: &Error) -> Error {
    error.kind().with(match count.saturating_sub(1) {
        0 => format!("cannot {verb} key {name}: {error}"),
        others => format!("cannot {verb} key {name} and {others} more: {error}"),
    })
}

/// Logs a signing call that its caller drops, which has no other outcome.
struct UnfinishedCall(Option<Span>);

impl UnfinishedCall {
    fn finish(mut self) {
        self.0 = None;
    }
}

impl Drop for UnfinishedCall {
    fn drop(&mut self) {
        if let Some(span) = &self.0 {
            tracing::warn!(parent: span, "request dropped; a signature may exist");
        }
    }
}

impl fmt::Debug for Committee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Committee").field("index", &self.index()).finish_non_exhaustive()
    }
}
