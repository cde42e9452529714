//! Renewals: forwards requests from certificate holders to the CA, and the CA's answers back.
//!
//! No holder or CA relies on the checks here. They keep one caller from displacing the files of
//! another: a caller writes only its own request slots, and only what the CA has signed is published.

use std::{collections::BTreeSet, fmt::Display, path::PathBuf};

use quorate_coordinator_store::{
    failure::from_store,
    store::renewals::{RenewalFile, RenewalKind},
};
use quorate_io::bounded;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::{
    convert::at_most,
    v1::{
        CertificateBatch, CertificateQuery, CertificatesPublished, Failure, FailureCode,
        PublishedCertificate, RenewalList, RenewalSlot, RenewalStored, RenewalsQuery,
        renewals_server::Renewals,
    },
};
use quorate_tls::{
    config::{Trust, now},
    identity::Peer,
    pki::Revocations,
    renewals::{MAX_ITEM_BYTES, MAX_ITEMS, verify_certificate},
};
use sha2::{Digest as _, Sha256};
use tonic::{Extensions, Request, Response, Status};

use super::{Api, other_role};
use crate::{clock, intake::limit::Account};

/// The time for which a request is kept, in milliseconds: 30 days.
const REQUEST_MS: u64 = 30 * 86_400_000;
/// The highest slot: every coordinator may have a current and a next pin.
const LAST_SLOT: u32 = 16;

fn refused(what: &str, why: impl Display) -> Failure {
    Failure::new(FailureCode::Malformed, format!("{what} cannot be published: {why}"))
        .hint("publish a current file from this cluster's CA")
}

/// Refuses further PEM sections, with which a caller could make a genuine file unusable, and a NUL,
/// which PostgreSQL cannot store.
fn check_single(what: &str, pem: &str) -> Result<(), Failure> {
    match pem.matches("-----BEGIN").count() {
        1 if !pem.contains('\0') => Ok(()),
        _ => Err(refused(what, "expected exactly one PEM section")),
    }
}

/// Names the stored list after its CA, because a new CA numbers its lists from 1 again.
fn list_name(ca: &[u8]) -> String {
    hex::encode(Sha256::digest(ca))
}

async fn read_file(path: PathBuf, limit: u64) -> Option<Vec<u8>> {
    tokio::task::spawn_blocking(move || bounded::read(&path, limit)).await.ok()?.ok()
}

fn unreadable(what: &str, key: &str) -> Failure {
    Failure::new(FailureCode::Unavailable, format!("the coordinator cannot read its {what}"))
        .hint(format!("check `{key}` in its configuration"))
}

fn verify_batch(
    batch: CertificateBatch,
    cluster: &ClusterFile,
    ca: &[u8],
) -> Result<Vec<RenewalFile>, Failure> {
    const LIST: &str = "the revocation list";
    const CERTIFICATE: &str = "a certificate";

    at_most("certificates", &batch.certificates, MAX_ITEMS)?;
    check_single(LIST, &batch.crl)?;
    let trust = Trust::parse(ca, batch.crl.as_bytes(), now()).map_err(|why| refused(LIST, why))?;
    let list = Revocations::read(&batch.crl).map_err(|why| refused(LIST, why))?;
    let mut files = vec![RenewalFile {
        kind: RenewalKind::RevocationList,
        name: list_name(ca),
        version: list.number,
        expires_ms: list.next_update.saturating_mul(1000),
        content: batch.crl,
    }];

    let mut pins = BTreeSet::new();
    for pem in batch.certificates {
        if pem.len() > MAX_ITEM_BYTES {
            return Err(refused(CERTIFICATE, format_args!("it exceeds {MAX_ITEM_BYTES} bytes")));
        }
        check_single(CERTIFICATE, &pem)?;
        let leaf =
            verify_certificate(&pem, cluster, &trust).map_err(|why| refused(CERTIFICATE, why))?;

        // Otherwise a caller could have a full batch verified and written with its own certificate.
        if !pins.insert(leaf.pin) {
            return Err(refused(CERTIFICATE, "the batch has another one for the same key"));
        }
        files.push(RenewalFile {
            kind: RenewalKind::Certificate,
            name: leaf.pin.to_string(),
            version: leaf.not_before,
            expires_ms: leaf.not_after.saturating_mul(1000),
            content: pem,
        });
    }

    Ok(files)
}

impl Api {
    /// Admits a certificate of any role, and counts the call against its rate limit.
    fn admit_holder<'a>(&self, extensions: &'a Extensions) -> Result<&'a Peer, Failure> {
        let peer = extensions.get::<Peer>().ok_or_else(other_role)?;
        self.calls.check(&Account::Certificate(peer.pin))?;
        self.check_not_removed(&self.caller(extensions)?)?;
        Ok(peer)
    }

    async fn read_ca(&self) -> Result<Vec<u8>, Failure> {
        let ca = read_file(self.config().tls.ca.clone(), bounded::TLS_FILE).await;
        ca.ok_or_else(|| unreadable("CA certificate", "tls.ca"))
    }

    /// Reads the cluster file again, because a coordinator's key changes without a restart.
    async fn read_cluster(&self) -> Result<ClusterFile, Failure> {
        let bytes = read_file(self.config().cluster.clone(), bounded::CONFIG_FILE).await;
        let cluster = bytes.and_then(|bytes| ClusterFile::parse(&bytes).ok());
        cluster.ok_or_else(|| unreadable("cluster file", "cluster"))
    }

    async fn put_files(&self, files: Vec<RenewalFile>) -> Result<(), Failure> {
        let store = self.engine.queries.transfer_store();
        store.put_renewal_files(files, clock::now_ms()).await.map_err(from_store)
    }

    /// Returns the content of a stored file, or an empty string.
    async fn stored_file(&self, kind: RenewalKind, name: String) -> Result<String, Failure> {
        let stored = self.engine.queries.transfer_store().renewal_file(kind, name, clock::now_ms());
        Ok(stored.await.map_err(from_store)?.unwrap_or_default())
    }
}

#[tonic::async_trait]
impl Renewals for Api {
    async fn put_renewal(
        &self,
        request: Request<RenewalSlot>,
    ) -> Result<Response<RenewalStored>, Status> {
        let peer = self.admit_holder(request.extensions())?;
        let holder = self.connections.holder(peer).ok_or_else(other_role)?;
        let RenewalSlot { slot, request: content } = request.get_ref();
        // PostgreSQL cannot store a NUL in text.
        if *slot > LAST_SLOT || content.len() > MAX_ITEM_BYTES || content.contains('\0') {
            let failure = Failure::new(FailureCode::Malformed, "invalid renewal request or slot");
            return Err(failure.hint("see renewals.proto for their limits").into());
        }

        // An empty request clears its slot.
        let expires_ms =
            if content.is_empty() { 0 } else { clock::now_ms().saturating_add(REQUEST_MS) };
        let file = RenewalFile {
            kind: RenewalKind::Request,
            // The slot comes first, so that a full list omits no holder's own request for another's.
            name: format!("{slot:02} {} {holder}", peer.role),
            version: 0,
            expires_ms,
            content: content.clone(),
        };
        self.put_files(vec![file]).await?;
        Ok(Response::new(RenewalStored {}))
    }

    async fn list_renewals(
        &self,
        request: Request<RenewalsQuery>,
    ) -> Result<Response<RenewalList>, Status> {
        self.admit_caller(request.extensions())?;
        let store = self.engine.queries.transfer_store();
        let requests = store.renewal_requests(MAX_ITEMS, clock::now_ms()).await;
        Ok(Response::new(RenewalList { requests: requests.map_err(from_store)? }))
    }

    async fn publish_certificates(
        &self,
        request: Request<CertificateBatch>,
    ) -> Result<Response<CertificatesPublished>, Status> {
        self.admit_caller(request.extensions())?;
        let cluster = self.read_cluster().await?;
        let ca = self.read_ca().await?;
        self.put_files(verify_batch(request.into_inner(), &cluster, &ca)?).await?;
        let newest = self.stored_file(RenewalKind::RevocationList, list_name(&ca)).await?;
        let crl_number = Revocations::read(&newest).map_or(0, |list| list.number);
        Ok(Response::new(CertificatesPublished { crl_number }))
    }

    async fn get_certificate(
        &self,
        request: Request<CertificateQuery>,
    ) -> Result<Response<PublishedCertificate>, Status> {
        self.admit_holder(request.extensions())?;
        let pin = hex::encode(&request.get_ref().pin);
        let ca = self.read_ca().await?;
        Ok(Response::new(PublishedCertificate {
            certificate: self.stored_file(RenewalKind::Certificate, pin).await?,
            crl: self.stored_file(RenewalKind::RevocationList, list_name(&ca)).await?,
        }))
    }
}
