//! Certifies several new parties at once.
//!
//! A batch never changes the key of a holder that the CA knows, and never changes the cluster file.
//! Nodes, coordinators and governors must be in that file. Other parties choose their own names and
//! roles, so the CA's operator confirms the list. A code shows only who wrote a request.

use std::{
    fmt::Display,
    fs::File,
    path::{Path, PathBuf},
};

use quorate_tls::{identity::Leaf, pki::Validity};

use super::{ClusterDir, Grant, Holder, Issuer};
use crate::{
    Error, Result,
    enrollment::{Bundle, Request},
};

const NAME_THE_HOLDER: &str = "nothing was signed; confirm its code with its owner, and sign it alone with --service, --operator, --approver or --client";

/// A request that passed all checks.
#[derive(Debug)]
pub struct Applicant {
    /// The request.
    pub request: Request,
    /// The holder that it claims to be.
    pub grant: Grant,
    path: PathBuf,
    /// Its certificate file.
    pub out: PathBuf,
}

impl Applicant {
    fn collides_with(&self, other: &Self) -> bool {
        self.grant.name == other.grant.name
            || self.request.pin() == other.request.pin()
            || self.out == other.out
    }
}

/// Requests that await the operator's confirmation. The CA stays locked meanwhile.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Batch<'a> {
    dir: &'a ClusterDir,
    issuer: Issuer,
    _lock: File,
    applicants: Vec<Applicant>,
}

impl<'a> Batch<'a> {
    /// Checks all requests before any is signed. If there are `codes`, each must have one of them.
    pub fn read(dir: &'a ClusterDir, paths: &[PathBuf], codes: &[[u8; 16]]) -> Result<Self> {
        let issuer = dir.issuer()?;
        let lock = dir.lock_unchanged()?;
        Request::check_count(paths)?;

        let known = dir.holders()?;
        let mut applicants: Vec<Applicant> = Vec::new();
        for path in paths {
            let applicant = dir.read_applicant(path, &known)?;
            let path = path.display();
            if !codes.is_empty() && !codes.contains(&applicant.request.code()) {
                return Err(Error::security(format_args!("{path} has another request code"))
                    .hint("nothing was signed; pass one --code for each file, and check it with its owner"));
            }
            if let Some(other) = applicants.iter().find(|other| other.collides_with(&applicant)) {
                let other = other.path.display();
                let message =
                    format!("{other} and {path} have the same holder, key or output file");
                return Err(
                    Error::invalid(message).hint("nothing was signed; pass each request once")
                );
            }
            applicants.push(applicant);
        }
        Ok(Self { dir, issuer, _lock: lock, applicants })
    }

    /// The requests, in the order given.
    #[must_use]
    pub fn applicants(&self) -> &[Applicant] {
        &self.applicants
    }

    /// Signs every request and writes its certificate file.
    pub fn sign(&self, validity: Validity) -> Result<Vec<(&Applicant, Leaf)>> {
        let mut signed = Vec::new();
        for applicant in &self.applicants {
            let Applicant { request, grant, out, .. } = applicant;
            let issued = self.dir.certify(&self.issuer, grant, &request.spki, validity)?;
            self.dir.write_bundle(&issued, out)?;
            signed.push((applicant, issued.leaf));
        }
        Ok(signed)
    }
}

impl ClusterDir {
    fn read_applicant(&self, path: &Path, known: &[Holder]) -> Result<Applicant> {
        let request = Request::read(path)?;
        request.check_cluster(path, &self.cluster.cluster_id)?;
        let grant = self.check_claim(&request, &path.display(), known)?;
        let out = path.with_extension("certificate");
        Bundle::check_output(&out)?;
        Ok(Applicant { request, grant, path: path.to_owned(), out })
    }

    /// Returns the holder of a request, which is new or already has this key. `shown` names the request.
    pub(super) fn check_claim(
        &self,
        request: &Request,
        shown: &dyn Display,
        known: &[Holder],
    ) -> Result<Grant> {
        let grant = Grant::claimed_by(request, &self.cluster)?.ok_or_else(|| {
            Error::invalid(format_args!("{shown} is a renewal, or does not match the cluster file"))
                .hint(NAME_THE_HOLDER)
        })?;
        let valid = grant.check_key(self, request.pin()).map_err(|error| error.about(shown))?;

        // A service from `cluster init` has a certificate, but no record.
        let record = known.iter().find(|holder| holder.name == grant.name);
        let present = record.map(|holder| &holder.present).or_else(|| valid.last());
        // The same key is allowed, so that an interrupted command can be repeated.
        if present.is_some_and(|leaf| leaf.pin != request.pin()) {
            let message = format!("{shown} is for {}, which already has another key", grant.name);
            return Err(Error::conflict(message).hint(NAME_THE_HOLDER));
        }
        Ok(grant)
    }
}
