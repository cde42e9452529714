//! The only place where this node releases its contribution to a signature.
//!
//! No contribution leaves before the policy has approved it and the ledger durably records it, so a
//! crash cannot make the node forget a payment. The argument types enforce this: only the policy
//! creates an [`Approved`], only the store creates a [`CommitToken`], and nonces are consumed.
//!
//! A *task* is one signature that a request needs, such as that of one Bitcoin input. For FROST the
//! contribution is a signature share. For ECDSA it is an *opening*: the first-round message that
//! spends a *pool entry*, a single-use presignature, on the task's message.

use std::collections::BTreeSet;

use quorate_core::ecdsa::{self, Opened, Payload, PoolEntry};
use quorate_core::frost::{self, Nonces, Package, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, NodeId, RequestId, SessionId};
use quorate_core::identity::IdentityKey;
use quorate_core::keys::KeyShare;
use quorate_core::session::{Held, Write};
use quorate_node_state::codec::Writer;
use quorate_node_state::id::RequestDigest;
use quorate_node_state::limits::ledger::row::share_key;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::evaluate::Approved;
use quorate_policy::transaction::{EcdsaHash, Task, ecdsa_hash};
use rand_core::UnwrapErr;
use sha2::{Digest as _, Sha256};

use crate::engine::active_share::EnvelopeForm;
use crate::store::{Change, CommitToken, Table};

/// One signature of a request that the policy has approved.
#[derive(Clone, Copy)]
pub(crate) struct ApprovedTask<'a> {
    pub(crate) approved: &'a Approved,
    /// The index among the request's tasks.
    pub(crate) number: u32,
}

/// The keys with which this node makes a FROST share and signs the envelope around it.
pub(crate) struct ShareSigner<'a> {
    pub(crate) key_share: &'a KeyShare,
    pub(crate) identity: &'a IdentityKey,
    pub(crate) form: EnvelopeForm,
}

/// This node's inputs to one attempt at a FROST signature.
pub(crate) struct FrostRound {
    pub(crate) nonces: Nonces,
    /// The message and the nonce commitments of all signers.
    pub(crate) package: Package,
    pub(crate) attempt: Attempt,
}

/// Returns the 32-byte id of a signing package. It covers the task number, key, epoch, path,
/// message and the exact list of commitments.
pub(crate) fn package_digest(task: u32, package: &Package) -> [u8; 32] {
    let mut writer = Writer::new()
        .bytes(b"quorate/package/v1")
        .u32(task)
        .fixed(package.key_id().as_bytes())
        .u32(package.epoch().0)
        .bytes(package.request().path().to_string().as_bytes())
        .bytes(package.request().message());
    for index in package.signers().keys() {
        let commitment =
            package.commitment(*index).map(|commitment| commitment.encode()).unwrap_or_default();
        writer = writer.u16(index.get()).bytes(&commitment);
    }
    Sha256::digest(writer.finish()).into()
}

/// Creates a signature share. The nonces are consumed, whatever the outcome. In the batched form
/// the returned message lacks its identity signature, which the caller adds.
///
/// # Errors
/// [`NodeRefusal`] if the commit token is for another row or the arguments do not match. Both
/// indicate a bug in this node.
pub(crate) fn release_share(
    signer: &ShareSigner<'_>,
    task: ApprovedTask<'_>,
    round: FrostRound,
    commit_token: &CommitToken,
) -> Result<Vec<u8>, NodeRefusal> {
    let FrostRound { nonces, package, attempt } = round;

    // The debit must be durable for exactly this request and these commitments.
    let digest = RequestDigest::of_approved(task.approved);
    let row = share_key(&digest, &package_digest(task.number, &package));
    if !commit_token.wrote(Table::Ledger, &row) {
        return Err(NodeRefusal::internal("the commit token is not for this share"));
    }

    // The share must sign the message that the policy evaluated, with the same derived key.
    let expected = task_of(task.approved, task.number)?;
    let request = package.request();
    if expected.message != request.message() || expected.path != request.path().indices() {
        return Err(NodeRefusal::internal("the package is not for the approved message"));
    }

    let share = frost::sign(nonces, signer.key_share, &package).map_err(NodeRefusal::internal)?;
    let encode = match signer.form {
        EnvelopeForm::Single => wire::seal_share,
        EnvelopeForm::Batched => wire::draft_share,
    };
    let request_id = RequestId::from_bytes(*digest.as_bytes());
    encode(signer.identity, &package, request_id, attempt, &share).map_err(NodeRefusal::internal)
}

/// Returns the signing task with this number.
pub(crate) fn task_of(approved: &Approved, task: u32) -> Result<&Task, NodeRefusal> {
    usize::try_from(task)
        .ok()
        .and_then(|task| approved.tasks().get(task))
        .ok_or_else(|| NodeRefusal::malformed("the request does not need that many signatures"))
}

/// Builds the exact ECDSA signing request of an approved task.
///
/// # Errors
/// [`NodeRefusal`] if the task is not an ECDSA task, or does not match this key and these signers.
pub(crate) fn ecdsa_request(
    approved: &Approved,
    task: u32,
    share: &KeyShare,
    signers: &BTreeSet<NodeId>,
) -> Result<ecdsa::SigningRequest, NodeRefusal> {
    let task = task_of(approved, task)?;
    let payload = match ecdsa_hash(task) {
        Some(EcdsaHash::DoubleSha256) => Payload::DoubleSha256(&task.message),
        Some(EcdsaHash::Keccak256) => Payload::Keccak256(&task.message),
        Some(EcdsaHash::Sha256) => Payload::Sha256(&task.message),
        None => return Err(NodeRefusal::malformed("this signature is not an ECDSA one")),
    };

    let path = DerivationPath::new(task.path.clone()).map_err(NodeRefusal::malformed)?;
    let id = RequestId::from_bytes(*approved.digest());
    ecdsa::SigningRequest::new(share.public(), signers, &path, &payload, id)
        .map_err(NodeRefusal::malformed)
}

/// A spent entry whose opening is held back until its rows are durable.
pub(crate) struct SpentEntry {
    /// The write that the protocol requires first: the entry's 32-byte id, then what it is spent
    /// on.
    write: Write,
    /// The state for the second round, and the opening.
    held: Held<(Opened, Vec<u8>)>,
    /// The key of the ledger row that records this opening.
    ledger_row: Vec<u8>,
}

/// Returns the 32-byte ledger id of an opening. It covers the entry and the request.
pub(crate) fn opening_digest(entry: &SessionId, request: &ecdsa::SigningRequest) -> [u8; 32] {
    let bytes = Writer::new()
        .bytes(b"quorate/opening/v1")
        .fixed(entry.as_bytes())
        .fixed(request.name())
        .finish();
    Sha256::digest(bytes).into()
}

/// Spends an entry on an approved task. The entry is consumed, whatever the outcome.
///
/// # Errors
/// [`NodeRefusal`] if the arguments do not match, which indicates a bug in this node.
pub(crate) fn spend(
    identity: &IdentityKey,
    task: ApprovedTask<'_>,
    entry: PoolEntry,
    share: &KeyShare,
) -> Result<SpentEntry, NodeRefusal> {
    let ApprovedTask { approved, number } = task;
    let request = ecdsa_request(approved, number, share, entry.signers())?;
    let digest = RequestDigest::of_approved(approved);
    let ledger_row = share_key(&digest, &opening_digest(&entry.name(), &request));

    let rng = &mut UnwrapErr(getrandom::SysRng);
    let opened = ecdsa::open(entry, share, request, identity, rng);
    let (write, held) = opened.map_err(NodeRefusal::internal)?;
    Ok(SpentEntry { write, held, ledger_row })
}

impl SpentEntry {
    /// Returns the row that permanently marks the entry as spent.
    pub(crate) fn spent_marker(&self) -> Change {
        let (entry, request) = self.write.bytes().split_at_checked(32).unwrap_or_default();
        Change::Append { table: Table::Entries, key: entry.to_vec(), body: request.to_vec() }
    }

    /// Releases the opening, given the token of the commit that wrote both the spent marker and the
    /// debit.
    ///
    /// # Errors
    /// [`NodeRefusal`] if the token is for another commit, which indicates a bug in this node.
    pub(crate) fn release(
        self,
        commit_token: &CommitToken,
    ) -> Result<(Opened, Vec<u8>), NodeRefusal> {
        let entry = self.write.bytes().get(..32).unwrap_or_default();
        if !commit_token.wrote(Table::Entries, entry)
            || !commit_token.wrote(Table::Ledger, &self.ledger_row)
        {
            return Err(NodeRefusal::internal("the commit token is not for this opening"));
        }
        self.held.release(self.write.stored()).map_err(NodeRefusal::internal)
    }
}
