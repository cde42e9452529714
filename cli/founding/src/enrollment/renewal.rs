//! Renewal requests that need no code, and the two files that carry them to the offline CA and its
//! answers back.
//!
//! Both the holder's current key and its next key sign one statement: the cluster, the serial number
//! of the certificate to replace, and the next key's pin. So whoever forwards a request can neither
//! give a holder another key, nor have this key certified for another holder. A request has no name
//! or role; the CA takes them from its own record of that certificate.

use std::path::Path;

use quorate_policy::id::ClusterId;
use quorate_tls::identity::{Serial, SpkiPin};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{TlsKey, csr};
use crate::{Error, Result, disk};

/// The size limit of a [`RenewalFile`]: a policy and a full list of requests, with escapes.
const MAX_FILE: u64 = 16 << 20;

/// A renewal request as it travels. Each signature is a PKCS#10 request whose common name is the
/// statement's hash.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EncodedRenewal {
    replaces: String,
    pin: String,
    by_current_key: String,
    by_next_key: String,
}

/// A renewal request whose two signatures are valid.
#[derive(Debug, PartialEq, Eq)]
pub struct Renewal {
    pub(crate) replaces: Serial,
    /// The key that claims to be that certificate's; only the CA's record shows whether it is.
    pub(crate) current: SpkiPin,
    /// The next key's `SubjectPublicKeyInfo`.
    pub(crate) spki: Vec<u8>,
}

fn statement(cluster: &ClusterId, replaces: &Serial, next: SpkiPin) -> String {
    hex::encode(Sha256::digest(format!("quorate-renewal-1\n{cluster}\n{replaces}\n{next}\n")))
}

impl Renewal {
    /// Signs a request, and returns its text.
    pub fn sign(
        cluster: &ClusterId,
        replaces: &Serial,
        current: &TlsKey,
        next: &TlsKey,
    ) -> Result<String> {
        let statement = statement(cluster, replaces, next.pin());
        let encoded = EncodedRenewal {
            replaces: replaces.to_string(),
            pin: next.pin().to_string(),
            by_current_key: current.request(&statement)?,
            by_next_key: next.request(&statement)?,
        };
        serde_json::to_string(&encoded).map_err(Error::failed)
    }

    /// Parses a request, and verifies both of its signatures.
    pub fn verify(text: &str, cluster: &ClusterId) -> Result<Self, &'static str> {
        const MALFORMED: &str = "it is not a renewal request";
        let encoded: EncodedRenewal = serde_json::from_str(text).or(Err(MALFORMED))?;
        let replaces = hex::decode(&encoded.replaces).or(Err(MALFORMED))?;
        let replaces = Serial::from_bytes(&replaces).or(Err(MALFORMED))?;
        let pin: SpkiPin = encoded.pin.parse().or(Err(MALFORMED))?;

        let statement = statement(cluster, &replaces, pin);
        let current = SpkiPin::of_spki(&csr::verify(&encoded.by_current_key, &statement)?);
        let renewal =
            Self { replaces, current, spki: csr::verify(&encoded.by_next_key, &statement)? };
        if renewal.pin() == pin { Ok(renewal) } else { Err("its next key was replaced") }
    }

    /// The pin of the next key.
    pub(crate) fn pin(&self) -> SpkiPin {
        SpkiPin::of_spki(&self.spki)
    }
}

/// A file between the offline CA and a host that reaches the coordinator. Nothing in it is trusted.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "format", deny_unknown_fields)]
pub enum RenewalFile {
    /// From `cert fetch`: the waiting requests, and the policy that the coordinator reported.
    #[serde(rename = "quorate-renewals-1")]
    Requests {
        /// The policy document.
        policy: String,
        /// The text of each [`Renewal`].
        requests: Vec<String>,
    },
    /// From `cert sign`, as PEM.
    #[serde(rename = "quorate-certificates-1")]
    Certificates {
        /// The new revocation list.
        crl: String,
        /// The renewed certificates.
        certificates: Vec<String>,
    },
}

impl RenewalFile {
    /// Returns `None` for a file that is not JSON, as all other files of the CA are.
    pub fn read(path: &Path) -> Result<Option<Self>> {
        let text = disk::read_text(path, MAX_FILE)?;
        let text = text.trim_start_matches('\u{feff}').trim_start();
        if !text.starts_with('{') {
            return Ok(None);
        }
        serde_json::from_str(text).map(Some).map_err(|error| {
            let path = path.display();
            let line = error.line();
            Error::invalid(format_args!("{path} is damaged at line {line}, or not a renewal file"))
                .hint("copy the file from `quorate cert fetch` or `quorate cert sign` again")
        })
    }

    /// Fails if `path` holds anything but an earlier renewal file.
    pub(crate) fn check_output(path: &Path) -> Result<()> {
        if path.symlink_metadata().is_err() || matches!(Self::read(path), Ok(Some(_))) {
            return Ok(());
        }
        Err(Error::already_exists(path))
    }

    /// Writes the file, replacing only an earlier renewal file.
    pub fn write(&self, path: &Path) -> Result<()> {
        Self::check_output(path)?;
        disk::replace(path, &serde_json::to_vec_pretty(self).map_err(Error::failed)?)
    }
}
