//! Renews a certificate on its holder's own host, with files or through the coordinator.
//!
//! Neither carrier is trusted. A file is installed only if the installed CA has signed it; a
//! certificate must also be for this holder's key and role, and a revocation list must be newer than
//! the one that it replaces. Every step can be interrupted and repeated.

use std::path::{Path, PathBuf};

use quorate_node_cli::{interrupt, output::shell_word};
use quorate_policy::{cluster::ClusterFile, id::PrincipalId};
use quorate_tls::{
    config::{self, Trust},
    identity::{Leaf, Role, SpkiPin},
    pki::Revocations,
    renewals::list_validity,
};

use super::HostDir;
use crate::{
    Error, Result,
    authority::now,
    disk::read_device_key,
    enrollment::{Bundle, Party, Renewal, Request, TlsKey, read_text, revocation_lists},
};

/// The result of [`HostDir::request_renewal`].
#[derive(Debug)]
pub struct RenewalRequest {
    /// The request.
    pub request: Request,
    /// Its file.
    pub out: PathBuf,
    /// The holder's role.
    pub role: Role,
    /// The file of the key to certify.
    pub key: PathBuf,
    /// Whether that is another key than the current one.
    pub is_new_key: bool,
}

/// The result of [`HostDir::accept_renewal`].
#[derive(Debug)]
pub struct Replacement {
    /// The certificate that was installed before.
    pub old: Leaf,
    /// The installed certificate.
    pub new: Leaf,
    /// The expiry of the installed revocation list.
    pub next_update: u64,
    /// Whether the CA's cluster file differs from the installed one.
    pub has_other_cluster_file: bool,
}

impl HostDir {
    /// Writes a request for a new certificate, by default to a file named after the role.
    pub fn request_renewal(
        &self,
        out: Option<PathBuf>,
        wants_new_key: bool,
    ) -> Result<RenewalRequest> {
        let cluster = self.trust_root()?.cluster;
        let _lock = self.lock()?;
        self.finish_key_change(&cluster)?;

        let role = self.leaf(&cluster)?.role;
        let name =
            PrincipalId::parse(&role.to_string().replace('/', "-")).map_err(Error::failed)?;
        let out = out.unwrap_or_else(|| PathBuf::from(format!("{name}.request")));
        Request::check_output(&out)?;

        // Everyone pins a coordinator's key, so it is kept by default.
        let is_new_key = role != Role::Coordinator || wants_new_key;
        let key = if is_new_key { self.ensure_next_key()? } else { self.key() };
        if role != Role::Coordinator && read_device_key(&key)?.is_some() {
            return Err(Error::invalid(format_args!("{} references a device", key.display()))
                .hint("only a coordinator's TLS key can be in a device; move the file away"));
        }

        let party = Party::Renewal(role);
        let request = Request::sign(cluster.cluster_id, name, party, &TlsKey::open(&key)?)?;
        request.write(&out)?;
        Ok(RenewalRequest { request, out, role, key, is_new_key })
    }

    /// Returns the path of the next key, after generating it if needed. An existing one is kept,
    /// because its certificate may be on its way.
    fn ensure_next_key(&self) -> Result<PathBuf> {
        let next = self.next_key();
        if !next.exists() {
            if read_device_key(&self.key())?.is_some() {
                return Err(Error::invalid("the current key is in a device, but no next key is")
                    .hint(format_args!(
                        "create {} with `quorate setup device keygen`",
                        next.display()
                    )));
            }
            self.write_next_key(&TlsKey::generate()?)?;
        }
        Ok(next)
    }

    /// Returns the command that shows how a file differs from the installed ones.
    #[must_use]
    pub fn review_command(&self, file: &Path) -> String {
        format!("quorate setup review {} --dir {}", shell_word(file), shell_word(self.root()))
    }

    /// Checks and installs the renewed certificate from `file`, and its revocation list if that is
    /// newer.
    pub fn accept_renewal(&self, file: &Path, bundle: &Bundle) -> Result<Replacement> {
        let _lock = self.lock()?;
        self.install_renewal(file, bundle)
    }

    /// Like [`Self::accept_renewal`], for a caller that holds the lock.
    fn install_renewal(&self, file: &Path, bundle: &Bundle) -> Result<Replacement> {
        // Only the installed cluster file and CA are trusted, never those in the bundle.
        let installed = self.trust_root()?;
        let cluster = &installed.cluster;
        self.finish_key_change(cluster)?;
        let old = self.leaf(cluster)?;
        let new = bundle.leaf(cluster)?;

        let is_current_key = new.pin == TlsKey::pin_of(&self.key())?;
        if !is_current_key && self.next_pin()? != Some(new.pin) {
            return Err(for_another_key(file, &new));
        }
        if new.role != old.role {
            let message = format!("the certificate is for {}, not for {}", new.role, old.role);
            return Err(Error::security(message)
                .hint("nothing was installed; ask the CA's operator to revoke it and sign again"));
        }
        if new.role == Role::Coordinator && !cluster.coordinator.pins.contains(new.pin.as_bytes()) {
            let review = self.review_command(file);
            return Err(Error::conflict("this host's cluster file does not pin the new key").hint(
                format_args!("every host must first accept the new cluster file: `{review}`"),
            ));
        }

        let crl = newer_list(read_text(&self.crl())?, &bundle.crl);
        let trust = Trust::parse(installed.ca_pem().as_bytes(), crl.as_bytes(), config::now()).map_err(|why| {
            Error::invalid(format_args!("{}: {why}", file.display())).hint(
                "nothing was installed; if the list has expired, the CA's operator runs `quorate cert crl` and signs again",
            )
        })?;
        bundle.verify(cluster, &trust)?;

        let _deferral = interrupt::defer()?;
        if is_current_key {
            Self::replace(&self.certificate(), &bundle.certificate_pem())?;
        } else {
            self.change_key(&bundle.certificate_pem())?;
        }
        // Last, because it may revoke the old certificate.
        Self::replace(&self.crl(), &crl)?;

        let has_other_cluster_file = bundle.root.cluster != *cluster;
        Ok(Replacement { old, new, next_update: trust.next_update(), has_other_cluster_file })
    }
}

/// A holder that renews through the coordinator.
#[derive(Debug)]
pub struct RenewingHolder {
    /// Its directory.
    pub dir: HostDir,
    /// The installed cluster file.
    pub cluster: ClusterFile,
    /// The installed certificate.
    pub leaf: Leaf,
}

impl RenewingHolder {
    /// Opens a holder's directory. Root refuses one that other users can change.
    pub fn open(root: &Path) -> Result<Self> {
        let dir = HostDir::open_trusted(root)?;
        let cluster = dir.trust_root()?.cluster;
        let leaf = dir.leaf(&cluster)?;
        Ok(Self { dir, cluster, leaf })
    }

    /// Returns whether it is a coordinator, which keeps its key.
    #[must_use]
    pub fn is_coordinator(&self) -> bool {
        self.leaf.role == Role::Coordinator
    }

    /// Returns whether at most a third is left of the certificate's or the revocation list's validity.
    ///
    /// A holder that joined later has a newer certificate than the others, but the same list. It
    /// renews with them, because it could not fetch a list once its own has expired.
    pub fn is_due(&self) -> Result<bool> {
        let list = list_validity(&read_text(&self.dir.crl())?);
        let now = now()?;
        let ends_soon =
            |(start, end): (u64, u64)| end.saturating_sub(now) <= end.saturating_sub(start) / 3;
        Ok(ends_soon((self.leaf.not_before, self.leaf.not_after)) || list.is_some_and(ends_soon))
    }

    /// Returns the pin of the key whose certificate is awaited.
    pub fn awaited_pin(&self) -> Result<SpkiPin> {
        let _lock = self.dir.lock()?;
        self.dir.finish_key_change(&self.cluster)?;
        if !self.is_coordinator()
            && let Some(next) = self.dir.next_pin()?
        {
            return Ok(next);
        }
        Ok(self.dir.leaf(&self.cluster)?.pin)
    }

    /// Returns the text of a [`Renewal`].
    pub fn sign_request(&self) -> Result<String> {
        let _lock = self.dir.lock()?;
        let cluster_id = &self.cluster.cluster_id;
        let serial = self.dir.leaf(&self.cluster)?.serial;
        let current = TlsKey::open(&self.dir.key())?;
        if self.is_coordinator() {
            return Renewal::sign(cluster_id, &serial, &current, &current);
        }
        Renewal::sign(cluster_id, &serial, &current, &TlsKey::open(&self.dir.ensure_next_key()?)?)
    }

    /// Installs whichever of the two published files is newer than the installed one, and returns
    /// whether the certificate changed. `certificate` is empty if none was published.
    pub fn install(&mut self, certificate: &str, crl: &str) -> Result<bool> {
        let _lock = self.dir.lock()?;
        let root = self.dir.trust_root()?;
        let installed = read_text(&self.dir.crl())?;
        let offered = revocation_lists(crl).unwrap_or_default();
        let crl = newer_list(installed.clone(), &offered);

        // The list goes first, so that a bad certificate cannot hold back a revocation.
        if crl != installed {
            Trust::parse(root.ca_pem().as_bytes(), crl.as_bytes(), config::now()).map_err(|why| {
                Error::security(format_args!("the published list is invalid: {why}"))
                    .hint("nothing was installed; check this host's clock, then tell the CA's operator")
            })?;
            HostDir::replace(&self.dir.crl(), &crl)?;
        }

        // Another run of this command may have installed the certificate.
        let mut present = self.dir.leaf(&self.cluster)?;
        if !certificate.is_empty() {
            let bundle = Bundle::new(root, &crl, certificate)?;
            let offered = bundle.leaf(&self.cluster)?;
            let is_newer = if offered.pin == present.pin {
                offered.not_before > present.not_before
            } else {
                // A coordinator's key changes only together with the cluster file.
                !self.is_coordinator()
            };
            if is_newer {
                present = self.dir.install_renewal(Path::new("the published file"), &bundle)?.new;
            }
        }

        let has_changed = present != self.leaf;
        self.leaf = present;
        Ok(has_changed)
    }
}

/// Chooses the revocation list to use, so that an old bundle cannot undo a revocation.
fn newer_list(installed: String, offered: &str) -> String {
    let number = |pem: &str| Revocations::read(pem).ok().map(|list| list.number);
    if number(offered) > number(&installed) { offered.to_owned() } else { installed }
}

/// The error for a certificate whose key this host does not have.
pub(super) fn for_another_key(file: &Path, leaf: &Leaf) -> Error {
    let message = format!("{} is a certificate of {} for another key", file.display(), leaf.role);
    Error::security(message).hint(format_args!(
        "nothing was installed; check that this is your file. If it is, your request was replaced on its way: the CA's operator must run `quorate cert revoke --serial {} --dir CA_DIR`",
        leaf.serial
    ))
}
