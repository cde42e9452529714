//! Memoised decoders. The same row or message reaches many readers, and decoding depends only on
//! the bytes. Without the cache, decoding the same public records would dominate the run time.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::dkg::{DkgCertificate, Pending};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Certificate, Prepared, Request};
use quorate_node_state::id::CeremonyId;

type Memo<T> = RefCell<HashMap<Vec<u8>, T>>;
type Row = (CeremonyId, Lineage);

/// A request for a reshare, and its digest.
pub(crate) type DecodedRequest = (Request, CeremonyId);

#[derive(Default)]
struct Memos {
    /// Kept across schedules, because many start with the same keys.
    generated_share: Memo<Arc<KeyShare>>,
    requests: Memo<Option<Rc<DecodedRequest>>>,
    certificates: Memo<Result<Certificate, String>>,
    packages: Memo<Option<PublicKeyPackage>>,
    lineages: Memo<Rc<Row>>,
    prepared: Memo<Rc<Prepared>>,
    shares: Memo<Option<Arc<KeyShare>>>,
}

thread_local! {
    static MEMOS: Memos = Memos::default();
}

fn of<T: Clone>(memo: &Memo<T>, bytes: &[u8], read: impl FnOnce() -> T) -> T {
    if let Some(known) = memo.borrow().get(bytes) {
        return known.clone();
    }
    let made = read();
    memo.borrow_mut().insert(bytes.to_vec(), made.clone());
    made
}

/// Maximum number of entries kept from one schedule to the next.
const MAX_KEPT: usize = 2_000;

/// Clears the per-schedule caches. Called at the start of each schedule.
pub(crate) fn forget() {
    MEMOS.with(|memos| {
        if memos.generated_share.borrow().len() > MAX_KEPT
            || memos.packages.borrow().len() > MAX_KEPT
        {
            memos.generated_share.borrow_mut().clear();
            memos.packages.borrow_mut().clear();
        }
        memos.requests.borrow_mut().clear();
        memos.certificates.borrow_mut().clear();
        memos.lineages.borrow_mut().clear();
        memos.prepared.borrow_mut().clear();
        memos.shares.borrow_mut().clear();
    });
}

pub(crate) fn request(bytes: &[u8]) -> Option<Rc<DecodedRequest>> {
    MEMOS.with(|memos| {
        of(&memos.requests, bytes, || {
            let request = Request::decode(bytes).ok()?;
            let digest = CeremonyId::from_bytes(request.digest());
            Some(Rc::new((request, digest)))
        })
    })
}

/// Decodes a certificate and verifies its signatures.
pub(crate) fn certificate(bytes: &[u8]) -> Result<Certificate, String> {
    MEMOS.with(|memos| {
        of(&memos.certificates, bytes, || {
            Certificate::decode(bytes).map_err(|error| error.to_string())
        })
    })
}

pub(crate) fn package(bytes: &[u8]) -> Option<PublicKeyPackage> {
    MEMOS.with(|memos| of(&memos.packages, bytes, || PublicKeyPackage::decode(bytes).ok()))
}

/// Decodes a lineage row: the key generation request and the lineage.
pub(crate) fn lineage(row: &[u8]) -> Rc<Row> {
    MEMOS.with(|memos| {
        of(&memos.lineages, row, || {
            let (request, bytes) = row.split_first_chunk().expect("a request");
            let lineage = Lineage::decode(bytes).expect("a stored row decodes");
            Rc::new((CeremonyId::from_bytes(*request), lineage))
        })
    })
}

/// Returns the share of a generated key, given its certificate.
pub(crate) fn generated_share(pending: &[u8], certificate: &[u8]) -> Arc<KeyShare> {
    let name = [pending, certificate].concat();
    MEMOS.with(|memos| {
        of(&memos.generated_share, &name, || {
            let pending = Pending::dangerous_from_bytes(pending).expect("a stored row decodes");
            let certificate = DkgCertificate::decode(pending.roster(), certificate)
                .expect("a stored row decodes");
            let output = pending.finish(certificate.parts().values());
            Arc::new(output.expect("a certificate of this share").share)
        })
    })
}

/// Decodes the prepared state of a sharing.
pub(crate) fn prepared(bytes: &[u8]) -> Rc<Prepared> {
    MEMOS.with(|memos| {
        of(&memos.prepared, bytes, || {
            Rc::new(Prepared::dangerous_from_bytes(bytes).expect("a stored row decodes"))
        })
    })
}

/// Returns a prepared share, activated by its certificate.
pub(crate) fn share(bytes: &[u8], certificate: &Certificate) -> Option<Arc<KeyShare>> {
    let name = [bytes, certificate.sharing().id.as_bytes()].concat();
    MEMOS.with(|memos| {
        of(&memos.shares, &name, || {
            let prepared = Prepared::dangerous_from_bytes(bytes).expect("a stored row decodes");
            prepared.activate(certificate).ok()?.share.map(Arc::new)
        })
    })
}
