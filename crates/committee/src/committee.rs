//! The handle of a running host: queues requests, chooses signers and retries.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep};

use crate::attempt::{Progress, propose};
use crate::error::ItemDelivery;
use crate::limits::{MAX_ATTEMPTS, MAX_REQUESTS, RETRY_INTERVAL, deadline_after};
use crate::node::{Node, shut_down};
use crate::{
    Action, Error, ErrorKind, Item, PublicKeyPackage, Purpose, RecoveryPublicKey, Request,
    ShareBackup, Signed, blocking, lock,
};

/// A running member, from [`Host::start`](crate::Host::start). Clone it for each task; dropping the
/// last clone stops the host.
///
/// Call a method at one member. The others take part through their callbacks.
///
/// # Limits
/// | limit | value |
/// |---|---|
/// | key name | 1 to 64 characters from `a-z`, `0-9`, `-` and `_` |
/// | preimage | 256 KiB; 32 KiB for Ed25519 |
/// | unfinished requests of one host | 256, proposed one at a time |
/// | ceremonies other than a completed change of members | 10 an hour for each proposer |
/// | refreshes of a key by the same three members | 8, plus one for each week since the first |
/// | wait for missing members | 60 s, without delaying other requests |
/// | callback; silent connection | 10 s; 3 s |
/// | one request's *turn*, the exclusive use of member 1, 2 or 3 | 50 s, 16 s, 5 s |
/// | time for member 1, 2 or 3 to start signing in a peer's turn | 3 s, 24 s, 13 s; 3 s at a higher peer |
///
/// A peer *suspends* a member that starts late or never: it refuses that member's requests for ten
/// times the excess. A ceremony counts once it has taken a turn, even if it never starts.
#[derive(Clone)]
pub struct Committee(Arc<Shared>);

struct Shared {
    node: Arc<Node>,
    requests: Semaphore,
    /// Held during each attempt. It guards the cost of the last signing attempt with each peer.
    proposer: AsyncMutex<BTreeMap<u16, Duration>>,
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
    /// local. On a host that replaces another, it waits up to 60 seconds for [`Self::replace`].
    /// Only the result of that call shows whether the replacement is complete. Compare the public
    /// key on all hosts before you fund it.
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

    /// Signs `item` with one other member, and returns the verified signature. If that member
    /// fails or declines, the third is asked.
    ///
    /// Record a job before this call, and count it as signed after a crash or if you drop the
    /// future. A repeat gives another signature, so track payments by nonce, not by hash.
    ///
    /// ```no_run
    /// # use quorate_committee::{Committee, Item, Scheme};
    /// # async fn example(committee: Committee, unsigned: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
    /// let item = Item::new(Scheme::EcdsaKeccak256, "m/0/7".parse()?, unsigned);
    /// match committee.sign("eth", item).await {
    ///     Ok(signed) => println!("{:?} {:?}", signed.to_bytes(), signed.recovery_id()),
    ///     Err(error) if error.may_be_signed() => eprintln!("keep the job: {error}"),
    ///     Err(error) => eprintln!("{error}"),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The item is invalid, this host declines, or no other member signs.
    /// [`Error::may_be_signed`] says whether a signature may exist all the same.
    pub async fn sign(&self, name: &str, item: Item) -> Result<Signed, Error> {
        let mut progress = Progress::NotSent;
        self.try_sign(name, item, &mut progress).await.map_err(|mut error| {
            let is_sent = progress != Progress::NotSent;
            error.delivery = if is_sent { ItemDelivery::Sent } else { ItemDelivery::NotSent };
            error
        })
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
    /// Call this for each key at a remaining member, as in [the steps](crate#replace-a-member).
    /// If the key already has the file's members, the call only confirms it, and the epoch stays
    /// the same. A host reads the file only when it starts.
    ///
    /// # Errors
    /// A member is missing or declines, or the files differ. Repeating the call is safe.
    pub async fn replace(&self, name: &str) -> Result<PublicKeyPackage, Error> {
        self.ceremony(name, Action::Replace).await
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
        let requests = Semaphore::new(MAX_REQUESTS);
        let shared =
            Shared { node: Arc::clone(&node), requests, proposer: AsyncMutex::default(), running };
        tokio::spawn(async move {
            tokio::select! {
                cause = node.stopping() => tracing::info!(%cause, "host stopped"),
                () = network => {}
            }
            node.worker.lock().await.take();
            drop(alive);
        });
        Self(Arc::new(shared))
    }

    /// Takes a place in the queue, and gets this host's approval.
    async fn admit(&self, request: &Request) -> Result<SemaphorePermit<'_>, Error> {
        let place = self.0.requests.try_acquire().map_err(|_| {
            ErrorKind::Busy.with("too many unfinished requests; wait until some have finished")
        })?;
        self.0.node.approve(request).await?;
        Ok(place)
    }

    async fn try_sign(
        &self,
        name: &str,
        item: Item,
        progress: &mut Progress,
    ) -> Result<Signed, Error> {
        let node = &self.0.node;
        let request = Request::new(node.index, name, Action::Sign(item))?;
        node.check(&node.proposal(request.clone()))?;
        self.key(name)?;
        let _place = self.admit(&request).await?;

        let mut attempts: BTreeMap<u16, u8> = BTreeMap::new();
        let mut candidates = node.peers();
        candidates.retain(|peer| node.members.addresses.contains_key(peer));
        let mut patience = node.timeouts.missing_members();
        let mut failure = ErrorKind::Unavailable.with(
            "no other member is connected; check that they run, and compare the members files",
        );

        let mut costs = self.0.proposer.lock().await;
        while !candidates.is_empty() {
            node.check_running()?;
            let live = self.connected().into_iter().filter(|peer| candidates.contains(peer));
            let Some(peer) = live.min_by_key(|peer| (attempts.get(peer), costs.get(peer))) else {
                if patience.is_zero() {
                    break;
                }
                drop(costs);
                let paused = Instant::now();
                sleep(RETRY_INTERVAL).await;
                costs = self.0.proposer.lock().await;
                patience = patience.saturating_sub(paused.elapsed());
                continue;
            };

            // This cost stays if the caller drops the future, so a stalling peer loses its place.
            costs.insert(peer, node.timeouts.work());
            let started = Instant::now();
            match propose(node, &request, vec![peer], progress).await {
                Ok(signed) => {
                    costs.insert(peer, started.elapsed());
                    return signed.ok_or(failure);
                }
                Err(error) => failure = error,
            }
            tracing::warn!(peer, error = %failure, "signing attempt failed");
            costs.insert(peer, started.elapsed().saturating_add(Duration::from_secs(1)));

            let count = attempts.entry(peer).or_default();
            *count = count.saturating_add(1);
            let is_transient =
                matches!(failure.kind(), ErrorKind::TimedOut | ErrorKind::Unavailable);
            if !is_transient || *count >= MAX_ATTEMPTS {
                candidates.retain(|candidate| *candidate != peer);
            }
        }
        node.check_running()?;
        Err(failure)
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
            let proposer = self.0.proposer.lock().await;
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
