//! Signs one request for the holder that the CA's operator names.

use std::path::{Path, PathBuf};

use quorate_policy::cluster::ClusterFile;
use quorate_tls::{
    identity::{Leaf, Role, Serial},
    pki::Issued,
};

use super::{ClusterDir, Grant, valid_for};
use crate::{
    Error, Result,
    enrollment::{Bundle, Fingerprint, Party, Request, read_text},
};

/// The operator's choices for one request.
#[derive(Debug, Default)]
pub struct SignOptions {
    /// The request code that the owner read out.
    pub code: Option<[u8; 16]>,
    /// Whether a coordinator's key may be added to the cluster file.
    pub may_pin: bool,
    /// Whether the holder's earlier certificates are revoked.
    pub revoke_old: bool,
    /// The validity of the certificate.
    pub days: u16,
    /// The certificate file to write.
    pub out: PathBuf,
}

/// A request that was signed.
#[derive(Debug)]
pub struct Signed {
    /// The request.
    pub request: Request,
    /// Its holder.
    pub grant: Grant,
    /// The new certificate.
    pub leaf: Leaf,
    /// The holder's earlier certificates that were revoked.
    pub revoked: Vec<Serial>,
    /// The number of the list that revokes them, if there were any.
    pub list_number: Option<u64>,
    /// Whether the cluster file gained a node or a pin.
    pub changed_cluster: bool,
    /// The fingerprint of the cluster in the certificate file.
    pub fingerprint: Fingerprint,
}

impl ClusterDir {
    /// Signs the request at `path`, and writes its certificate file.
    pub fn sign(&self, path: &Path, grant: Grant, options: &SignOptions) -> Result<Signed> {
        let request = Request::read(path)?;
        self.check_request(path, &request, options.code)?;
        if !grant.fits(&request, &self.cluster) {
            return Err(Error::invalid(format_args!(
                "{} is the request of {} {}, which does not match {} {} of this cluster",
                path.display(),
                request.party.word(),
                request.name,
                grant.kind,
                grant.name
            ))
            .hint(
                "nothing was signed; check the file and the name, and the keys in the cluster file",
            ));
        }

        let mut cluster = self.cluster.clone();
        if grant.role == Role::Coordinator {
            pin_coordinator(&mut cluster, &request, options.may_pin)?;
        } else if options.may_pin {
            return Err(Error::usage("--pin applies only to a coordinator"));
        }
        self.sign_checked(request, grant, &cluster, options)
    }

    /// Checks that a request is for this cluster, and has the code that its owner read out.
    pub(super) fn check_request(
        &self,
        path: &Path,
        request: &Request,
        code: Option<[u8; 16]>,
    ) -> Result<()> {
        request.check_cluster(path, &self.cluster.cluster_id)?;
        if code.is_some_and(|code| code != request.code()) {
            return Err(Error::security(format_args!(
                "{} has another request code",
                path.display()
            ))
            .hint("nothing was signed; check the code, then ask its owner for the file again"));
        }
        Ok(())
    }

    /// Signs a request that fits its holder in `cluster`, which becomes the cluster file.
    pub(super) fn sign_checked(
        &self,
        request: Request,
        grant: Grant,
        cluster: &ClusterFile,
        options: &SignOptions,
    ) -> Result<Signed> {
        let validity = valid_for(options.days)?;
        let issuer = self.issuer()?;
        let _lock = self.lock_unchanged()?;
        ClusterFile::parse(cluster.render().as_bytes()).map_err(Error::invalid)?;
        Bundle::check_output(&options.out)?;
        let earlier = grant.check_key(self, request.pin())?;

        let mut revoked = Vec::new();
        if options.revoke_old {
            // The new certificate is public, so whoever stole the key could use it as well.
            if earlier.iter().any(|old| old.pin == request.pin()) {
                return Err(Error::conflict("--revoke-old needs a request for a new key")
                    .hint("nothing was signed; if the key may be compromised, its holder runs `quorate cert request --new-key`; otherwise omit --revoke-old"));
            }
            revoked.extend(earlier.into_iter().map(|old| old.serial));
        }

        let issued = issuer.certify(&grant, &request.spki, validity)?;
        let mut list_number = None;
        if !revoked.is_empty() {
            list_number = Some(self.sign_list(&issuer, &revoked, validity)?);
        }
        // After the revocation, which cannot be repeated once this key has a record, and before the
        // certificate is handed out, so that it can always be revoked by name.
        self.record_requested(&grant, &issued)?;

        let changed_cluster = *cluster != self.cluster;
        if changed_cluster {
            self.write_cluster(cluster)?;
        }
        let fingerprint = self.write_bundle(&issued, &options.out)?;
        Ok(Signed {
            request,
            grant,
            leaf: issued.leaf,
            revoked,
            list_number,
            changed_cluster,
            fingerprint,
        })
    }

    /// Writes a certificate file, and returns the fingerprint of the cluster in it.
    pub(super) fn write_bundle(&self, issued: &Issued, out: &Path) -> Result<Fingerprint> {
        let root = self.trust_root()?;
        let fingerprint = root.fingerprint();
        Bundle::new(root, &read_text(&self.layout.crl())?, &issued.cert_pem)?.write(out)?;
        Ok(fingerprint)
    }
}

/// Makes sure that the cluster file pins the coordinator's key, adding it only if `may_add`.
fn pin_coordinator(cluster: &mut ClusterFile, request: &Request, may_add: bool) -> Result<()> {
    let coordinator = &mut cluster.coordinator;
    let pin = request.pin();
    if coordinator.pins.contains(pin.as_bytes()) {
        return Ok(());
    }
    if !may_add {
        return Err(Error::conflict(format_args!("the cluster file does not pin key {pin}"))
            .hint("if the coordinator is new or changes its key, confirm the request code with its operator and pass --pin"));
    }

    coordinator.pins.push(*pin.as_bytes());
    if let Party::Coordinator { address } = &request.party {
        let address = address.to_string();
        if !coordinator.addresses().any(|listed| listed.eq_ignore_ascii_case(&address)) {
            coordinator.addr = format!("{},{address}", coordinator.addr);
        }
    }
    Ok(())
}
