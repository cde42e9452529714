//! Answers the file from `cert fetch`: renews certificates and the revocation list.
//!
//! A holder is renewed only on a request signed with the key of its newest valid certificate, as the
//! CA's own records have it. The policy in the file is the coordinator's claim, so it can only keep a
//! holder from being renewed. A refused request does not hold up the others.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use quorate_policy::document::{
    Document,
    relayer::{observer_key, relayers},
};
use quorate_tls::identity::Role;

use super::{ClusterDir, Grant, Holder, Issuer, valid_for};
use crate::{
    Error, Result,
    enrollment::{MAX_REQUESTS, Renewal, RenewalFile, read_text},
};

/// The decision about one holder.
#[derive(Debug)]
pub enum Decision {
    /// It gets a certificate for this `SubjectPublicKeyInfo`.
    Renew(Vec<u8>),
    /// The request has been signed before, so that certificate is handed out again.
    Repeat,
    /// The request is refused for this reason.
    Refuse(String),
    /// The CA's operator has excluded it.
    Excluded,
    /// It has sent no request.
    NoRequest,
}

/// The holders that the CA's operator decides about by name.
#[derive(Clone, Copy, Debug)]
pub struct Exceptions<'a> {
    /// Those to renew although the policy does not have them.
    pub include: &'a [String],
    /// Those not to renew.
    pub exclude: &'a [String],
}

/// Decisions that await the operator's confirmation. The CA stays locked meanwhile.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Renewals<'a> {
    dir: &'a ClusterDir,
    issuer: Issuer,
    _lock: File,
    /// The version of the policy that the coordinator reported.
    pub policy_version: u64,
    /// Every holder, except a revoked one that sent no request.
    pub decisions: Vec<(Holder, Decision)>,
    /// A line for each request that is no known holder's.
    pub invalid: Vec<String>,
    /// The file for the answers.
    pub out: PathBuf,
}

impl<'a> Renewals<'a> {
    /// Decides about the requests and the policy in the file at `path`.
    pub fn decide(
        dir: &'a ClusterDir,
        path: &Path,
        policy: &str,
        requests: &[String],
        exceptions: Exceptions<'_>,
    ) -> Result<Self> {
        if requests.len() > MAX_REQUESTS {
            let message = format!("{} has more than {MAX_REQUESTS} requests", path.display());
            return Err(Error::invalid(message).hint("run `quorate cert fetch` again"));
        }
        let policy = read_policy(path, policy, dir)?;
        let out = path.with_extension("certificates");
        RenewalFile::check_output(&out)?;

        let issuer = dir.issuer()?;
        let lock = dir.lock_unchanged()?;
        let known = dir.holders()?;
        for name in exceptions.include.iter().chain(exceptions.exclude) {
            if known.iter().all(|holder| holder.name != *name) {
                return Err(Error::invalid(format_args!("unknown certificate holder {name}"))
                    .hint("nothing was signed; `quorate cert status` lists the holders"));
            }
        }

        let (renewals, invalid) = verify_all(requests, &known, dir);
        let mut decisions = Vec::new();
        for holder in known {
            match decide(&holder, &renewals, &policy, dir, exceptions) {
                Decision::NoRequest if holder.is_revoked => {}
                decision => decisions.push((holder, decision)),
            }
        }
        Ok(Self {
            dir,
            issuer,
            _lock: lock,
            policy_version: policy.version(),
            decisions,
            invalid,
            out,
        })
    }

    /// Signs the certificates and a revocation list, and writes them to [`Self::out`]. A renewed
    /// holder's [`Holder::present`] becomes its new certificate. Returns the list's number.
    pub fn sign(&mut self, days: u16) -> Result<u64> {
        let validity = valid_for(days)?;
        let mut certificates = Vec::new();
        for (holder, decision) in &mut self.decisions {
            match decision {
                Decision::Renew(spki) => {
                    let issued =
                        self.dir.certify(&self.issuer, &grant_of(holder), spki, validity)?;
                    holder.present = issued.leaf;
                    certificates.push(issued.cert_pem);
                }
                Decision::Repeat => certificates.push(holder.present_pem.clone()),
                Decision::Refuse(_) | Decision::Excluded | Decision::NoRequest => {}
            }
        }

        let number = self.dir.sign_list(&self.issuer, &[], validity)?;
        let crl = read_text(&self.dir.layout.crl())?;
        RenewalFile::Certificates { crl, certificates }.write(&self.out)?;
        Ok(number)
    }
}

fn grant_of(holder: &Holder) -> Grant {
    Grant { name: holder.name.clone(), kind: holder.kind, role: holder.present.role }
}

/// Returns whether a request is signed with the key of the holder's certificate that it names.
fn is_from(renewal: &Renewal, holder: &Holder) -> bool {
    holder.issued.iter().any(|leaf| leaf.serial == renewal.replaces && leaf.pin == renewal.current)
}

/// Returns whether the policy still has a holder. It never lists coordinators and operators.
fn is_in_policy(holder: &Holder, policy: &Document, dir: &ClusterDir) -> bool {
    let name = holder.name.as_str();
    match holder.present.role {
        Role::Coordinator | Role::Operator => true,
        Role::Node(index) => policy.without_retired_nodes(&dir.cluster).node(index).is_some(),
        Role::Client => {
            policy.voter(name).is_some()
                || policy.guardian(name).is_some()
                || policy.gate().is_some_and(|gate| gate.id().as_str() == name)
                || relayers(policy).any(|relayer| relayer.id.as_str() == name)
                || observer_key(policy, name).is_some()
        }
    }
}

fn decide(
    holder: &Holder,
    renewals: &[Renewal],
    policy: &Document,
    dir: &ClusterDir,
    exceptions: Exceptions<'_>,
) -> Decision {
    let Holder { name, present, .. } = holder;
    let refuse = |reason: &str| Decision::Refuse(reason.to_owned());
    let own: Vec<&Renewal> = renewals.iter().filter(|request| is_from(request, holder)).collect();
    if own.is_empty() {
        return Decision::NoRequest;
    }
    if exceptions.exclude.contains(name) {
        return Decision::Excluded;
    }

    if holder.valid.is_empty() {
        return refuse(if holder.is_revoked {
            "it was revoked"
        } else {
            "its certificate has expired; it must use `quorate cert request`"
        });
    }
    if !is_in_policy(holder, policy, dir) && !exceptions.include.contains(name) {
        return Decision::Refuse(format!(
            "the policy does not have it or has retired it; revoke it, or pass --include {name}"
        ));
    }

    // A request is new if it renews the present certificate. A coordinator keeps its key, so only
    // the serial number shows that.
    let keeps_key = present.role == Role::Coordinator;
    let is_new = |request: &&Renewal| {
        request.current == present.pin && (!keeps_key || request.replaces == present.serial)
    };
    let (new, earlier): (Vec<&Renewal>, Vec<&Renewal>) = own.into_iter().partition(is_new);
    let Some(&renewal) = new.first() else {
        if earlier.iter().all(|request| request.pin() == present.pin) {
            return Decision::Repeat;
        }
        return refuse(
            "another key has been certified for it since; if its holder lacks that key, revoke it",
        );
    };

    if new.iter().any(|request| request.pin() != renewal.pin()) {
        return refuse("its key signed requests for different next keys; it may be stolen");
    }
    if keeps_key != (renewal.pin() == present.pin) {
        return refuse("a coordinator must keep its key, and every other holder must change it");
    }
    if keeps_key && !dir.cluster.coordinator.pins.contains(present.pin.as_bytes()) {
        return refuse("the cluster file no longer pins its key");
    }

    match grant_of(holder).check_key(dir, renewal.pin()) {
        Ok(_) => Decision::Renew(renewal.spki.clone()),
        Err(error) => Decision::Refuse(error.to_string()),
    }
}

/// Verifies the requests. Returns those of known holders, and a line for each of the others.
fn verify_all(
    requests: &[String],
    known: &[Holder],
    dir: &ClusterDir,
) -> (Vec<Renewal>, Vec<String>) {
    let mut renewals = Vec::new();
    let mut invalid = Vec::new();
    for (text, number) in requests.iter().zip(1_usize..) {
        match verify(text, &renewals, known, dir) {
            Ok(renewal) => renewals.push(renewal),
            Err(why) => invalid.push(format!("request {number}: {why}")),
        }
    }
    (renewals, invalid)
}

fn verify(
    text: &str,
    earlier: &[Renewal],
    known: &[Holder],
    dir: &ClusterDir,
) -> Result<Renewal, String> {
    let renewal = Renewal::verify(text, &dir.cluster.cluster_id)?;
    if !known.iter().any(|holder| is_from(&renewal, holder)) {
        let serial = &renewal.replaces;
        return Err(format!("it is not signed for certificate {serial} of this CA's records"));
    }
    // One key must not get the certificates of two holders.
    if earlier.iter().any(|other| other.pin() == renewal.pin() && other.current != renewal.current)
    {
        return Err("an earlier request has the same next key".to_owned());
    }
    Ok(renewal)
}

fn read_policy(path: &Path, text: &str, dir: &ClusterDir) -> Result<Document> {
    let path = path.display();
    let policy = Document::parse(text.as_bytes()).map_err(|error| {
        Error::invalid(format_args!("the policy in {path} cannot be read: {error}"))
            .hint("nothing was signed; use the build that the coordinator runs")
    })?;

    let found = policy.cluster_id();
    let own = &dir.cluster.cluster_id;
    if found != own {
        return Err(Error::invalid(format_args!("{path} is for cluster {found}, not for {own}"))
            .hint("nothing was signed; check --dir"));
    }
    Ok(policy)
}
