//! The handle of a running host: admits requests, and repeats ceremonies that lack a member.

use std::fmt;
use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep};

use crate::attempt::{Progress, propose};
use crate::error::ItemDelivery;
use crate::limits::{MAX_REQUESTS, RETRY_INTERVAL, deadline_after};
use crate::node::{Node, shut_down};
use crate::preference::PeerPreference;
use crate::worker::KeyState;
use crate::{
    Action, Batch, Error, ErrorKind, Item, PublicKeyPackage, Purpose, RecoveryPublicKey, Request,
    ShareBackup, Signed, blocking, lock, signing,
};

/// A running member, from [`Host::start`](crate::Host::start). Clone it for each task; dropping the
/// last clone stops the host.
///
/// Call a method at one member. The others take part through their callbacks.
///
/// # Concurrency
/// Signing calls run concurrently, and concurrent calls for one key share their round trips. A slow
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
/// | `sign`, `sign_batch` | A signature may exist, as with [`Error::may_be_signed`]. No further attempt starts. | Count the items as signed. Repeat them only unchanged. |
/// | `generate`, `replace`, `replace_all` | It may have completed at some or all members. | Repeat the call. |
/// | `refresh` | The same. The key still signs. | Repeat the call, then write new backups. |
/// | `unblock` | The block may be lifted. | Repeat the call. |
/// | `shutdown` | The host still stops. | Await [`stopped`](Self::stopped). |
/// | `backup`, `stopped` | Nothing has changed. | |
///
/// Allow a signing call five seconds, plus one for each 16 items, plus your callbacks' time. Without
/// a timeout of your own, a call that lacks a member waits a minute for it.
///
/// # Limits
/// | limit | value |
/// |---|---|
/// | key name | 1 to 64 characters from `a-z`, `0-9`, `-` and `_` |
/// | preimage | 256 KiB; 32 KiB for Ed25519 |
/// | [`Batch`] | 256 items; 1,000,000 bytes with its context |
/// | unfinished calls of one host | 256; then [`ErrorKind::Busy`] |
/// | callbacks at once for one peer's signing requests | 64; others wait |
/// | open channels to one peer, one or two for each key in use | 16; a new one costs a round trip, and for ECDSA about 90 ms |
/// | failed ceremonies | 10 an hour for each proposer |
/// | refreshes of a key by the same three members | 8 [by default](crate::Host::with_refresh_limit), plus one for each week since the first |
/// | wait for missing members | 60 s, without delaying other requests |
/// | callback; reply in a signing round; silent connection | 10 s; 5 s; 3 s |
/// | a ceremony's *turn*, its exclusive use of the store of member 1, 2 or 3 | 50 s, 16 s, 5 s |
#[derive(Clone)]
pub struct Committee(Arc<Shared>);

struct Shared {
    node: Arc<Node>,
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
    /// A member is missing or declines, or the key has another purpose. Repeat the call, and keep
    /// the host running meanwhile: it may have a share that the others need. If a hostile member
    /// has given the hosts different keys, every repeat fails; choose another name.
    pub async fn generate(&self, name: &str, purpose: Purpose) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Generate(purpose)).await
    }

    /// Returns a confirmed key without contacting any member.
    ///
    /// # Errors
    /// [`ErrorKind::UnknownKey`].
    pub fn key(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        let key = self.0.node.key(name).filter(|key| key.is_confirmed);
        key.map(|key| key.public.clone()).ok_or_else(|| Error::unknown_key(name))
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
        self.key_names(|key| key.roster != self.0.node.members.roster)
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
        let signatures = self.sign_request(name, Action::Sign(item)).await?;
        signatures.first().copied().ok_or_else(|| {
            let error = ErrorKind::Failed.with("the attempt gave no signature; repeat the call");
            error.with_delivery(ItemDelivery::Sent)
        })
    }

    /// Signs all items of `batch` after one approval at each signer, and returns their verified
    /// signatures in the same order. Otherwise it behaves like [`Self::sign`].
    ///
    /// Start every host with [`Host::with_batches`](crate::Host::with_batches). The callbacks then
    /// see [`Action::SignBatch`]; [`Batch`] says what they must check.
    ///
    /// For a Bitcoin transaction, pass one item for each input, and the PSBT as the context:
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

    /// Gives a share to the one new member in the members file, and renews the other two, which
    /// makes the old member's share useless with them. The public key stays the same.
    ///
    /// This moves one key. Use [`Self::replace_all`], which cannot forget any.
    /// If the key already has the file's members, the call only confirms it, and the epoch stays
    /// the same. A host reads the file only when it starts.
    ///
    /// # Errors
    /// A member is missing or declines, or the files differ. Repeating the call is safe.
    pub async fn replace(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Replace).await
    }

    /// Calls [`Self::replace`] for every key of this host. Returns the names of those that still
    /// had the old member here: none if the members file is unchanged or the work was done.
    ///
    /// Call it at a remaining member, as in [the steps](crate#replace-a-member), and repeat it after
    /// an error or a crash. Keys that have already moved are only confirmed, so every callback must
    /// approve [`Action::Replace`] for every key. Then check [`Self::keys_to_replace`] at the other
    /// remaining member, which may have a key whose generation this host did not finish.
    ///
    /// # Errors
    /// The first failure, with the name of its key. A key that is declined does not hold up the
    /// others. [`ErrorKind::UnknownKey`] at a host without keys, such as the new member.
    pub async fn replace_all(&self) -> Result<Vec<String>, Error> {
        let pending = self.keys_to_replace();
        // After a crash, another member may have missed the end of a replacement that is done here.
        let mut moved = self.keys();
        moved.retain(|name| !pending.contains(name));
        if pending.is_empty() && moved.is_empty() {
            return Err(ErrorKind::UnknownKey
                .with("this host has no keys; call replace_all at a remaining member"));
        }

        let mut first_failure = None;
        for name in pending.iter().chain(&moved) {
            let Err(error) = self.replace(name).await else { continue };
            tracing::warn!(name, %error, "replacement failed");
            first_failure.get_or_insert_with(|| {
                error.kind().with(format!("cannot replace the member in key {name}: {error}"))
            });
            // Each further key would wait as long, and use up the limit on failed ceremonies.
            if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::TimedOut) {
                break;
            }
        }
        first_failure.map_or(Ok(pending), Err)
    }

    /// Encrypts this host's share to an offline [`RecoveryKey`](crate::RecoveryKey). The call is
    /// local and does not run the callback; no other member can cause it.
    ///
    /// # Errors
    /// [`ErrorKind::UnknownKey`], or a failure of the store.
    pub async fn backup(&self, name: &str, to: &RecoveryPublicKey) -> Result<ShareBackup, Error> {
        self.key(name)?;
        let name = name.to_owned();
        let recipient = *to;
        let mut turn = self.0.node.turn(self.index()).await?;
        blocking(async move {
            let share = turn.worker.party.share(&name).await.map_err(Error::from_party);
            ShareBackup::create(&turn.finish(share)?, &recipient)
        })
        .await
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
        let Some(member) = self.0.node.members.get(member) else {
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
            requests: Semaphore::new(MAX_REQUESTS),
            preference: Arc::new(Mutex::new(preference)),
            running,
        }));

        let keys = committee.keys_to_replace();
        if !keys.is_empty() {
            tracing::warn!(?keys, "keys still have an old member; call replace_all");
        }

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

    fn key_names(&self, matches: impl Fn(&KeyState) -> bool) -> Vec<String> {
        let keys = lock(&self.0.node.keys);
        let matching = keys.iter().filter(|(_, key)| key.is_confirmed && matches(key));
        matching.map(|(name, _)| name.clone()).collect()
    }

    /// Takes a place in the queue, and gets this host's approval.
    async fn admit(&self, request: &Request) -> Result<SemaphorePermit<'_>, Error> {
        let place = self.0.requests.try_acquire().map_err(|_| {
            ErrorKind::Busy.with("too many unfinished requests; wait until some have finished")
        })?;
        self.0.node.approve(request).await?;
        Ok(place)
    }

    async fn sign_request(&self, name: &str, action: Action) -> Result<Vec<Signed>, Error> {
        let node = &self.0.node;
        let admission = async {
            let request = Request::new(node.index, name, action)?;
            node.check(&node.proposal(request.clone()))?;
            self.key(name)?;
            let place = self.admit(&request).await?;
            Ok::<_, Error>((request, place))
        };
        let (request, _place) =
            admission.await.map_err(|error| error.with_delivery(ItemDelivery::NotSent))?;
        signing::sign(node, &self.0.preference, request).await
    }

    async fn ceremony(&self, name: &str, action: Action) -> Result<PublicKeyPackage, Error> {
        let node = &self.0.node;
        let request = Request::new(node.index, name, action)?;
        let generated = || {
            self.key(name).ok().filter(|key| *request.action() == Action::Generate(key.purpose()))
        };
        if let Some(key) = generated() {
            return Ok(key);
        }
        let _place = self.admit(&request).await?;

        let deadline = deadline_after(node.timeouts.missing_members());
        loop {
            let proposer = node.proposer.lock().await;
            if let Some(key) = generated() {
                return Ok(key);
            }
            let mut progress = Progress::NotSent;
            let Err(error) = propose(node, &request, node.peers(), &mut progress).await else {
                return self.key(name);
            };
            drop(proposer);

            let is_waiting = match error.kind() {
                ErrorKind::Unavailable => true,
                ErrorKind::ReplacementPending => matches!(request.action(), Action::Generate(_)),
                _ => false,
            };
            // An attempt that took a turn is not repeated: it is counted, and can leave a share.
            if !is_waiting || progress == Progress::Reserving || Instant::now() >= deadline {
                return generated().ok_or(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl fmt::Debug for Committee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Committee").field("index", &self.index()).finish_non_exhaustive()
    }
}
