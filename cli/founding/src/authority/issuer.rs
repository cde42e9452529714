//! The CA's key. Every certificate and revocation list of a cluster is signed here, and a
//! certificate's extensions follow from its role alone.

use std::path::Path;

use quorate_keystore::KeyFile;
use quorate_policy::{cluster::ClusterFile, id::ClusterId};
use quorate_tls::{
    identity::{Role, Serial},
    pki::{self, Authority, Issued, Validity},
};

use super::{Grant, read_pem, valid_for};
use crate::{
    Error, Result, disk,
    founders::server_name,
    layout::{HolderKind, Layout},
    people::random_bytes,
    sample,
};

/// The validity of the CA's own certificate.
const AUTHORITY_DAYS: u16 = 3650;

/// Creates a CA in a new private directory, with a revocation list that lasts `days`. Returns the
/// cluster's id, which is new unless one is given.
pub fn create_authority(dir: &Path, cluster_id: Option<ClusterId>, days: u16) -> Result<ClusterId> {
    disk::private_dir(dir)?;
    let cluster_id = cluster_id.map_or_else(fresh_cluster_id, Ok)?;
    Issuer::create(&Layout::new(dir), &cluster_id, valid_for(days)?)?;
    Ok(cluster_id)
}

pub(crate) fn fresh_cluster_id() -> Result<ClusterId> {
    ClusterId::parse(&format!("c-{}", hex::encode(random_bytes::<5>()?))).map_err(Error::failed)
}

/// A cluster's CA, with its private key.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Issuer {
    authority: Authority,
    /// The name in the coordinators' certificates.
    server_name: String,
}

impl Issuer {
    /// Writes a new CA, with a revocation list of this validity.
    pub(crate) fn create(
        layout: &Layout,
        cluster_id: &ClusterId,
        validity: Validity,
    ) -> Result<Self> {
        let authority =
            pki::make_ca(cluster_id, valid_for(AUTHORITY_DAYS)?).map_err(Error::failed)?;
        disk::new_dir(&layout.ca())?;
        disk::write_new(&layout.ca_certificate(), authority.cert_pem().as_bytes())?;
        disk::write_secret(&layout.ca().join("ca.key"), authority.key_pem().as_bytes())?;

        let issuer = Self { authority, server_name: server_name(cluster_id) };
        disk::write_new(&layout.crl(), issuer.revocation_list(&[], 1, validity)?.as_bytes())?;
        Ok(issuer)
    }

    /// Loads the CA of a cluster.
    pub fn open(layout: &Layout, cluster: &ClusterFile) -> Result<Self> {
        let certificate = read_pem(&layout.ca_certificate())?;
        let key = read_pem(&layout.ca().join("ca.key")).map_err(|error| {
            error
                .hint("the CA key is kept offline: run this on the machine that has it, with --dir")
        })?;
        let authority =
            Authority::from_pem(&cluster.cluster_id, &certificate, &key).map_err(Error::invalid)?;
        Ok(Self { authority, server_name: cluster.coordinator.server_name.clone() })
    }

    fn server_names(&self, role: Role) -> Vec<&str> {
        if role == Role::Coordinator { vec![&self.server_name] } else { Vec::new() }
    }

    /// Certifies the public key of a request. The caller must record the certificate before handing
    /// it out.
    pub(super) fn certify(&self, grant: &Grant, spki: &[u8], validity: Validity) -> Result<Issued> {
        let subject =
            if grant.kind == HolderKind::Service { None } else { Some(grant.name.as_str()) };
        let names = self.server_names(grant.role);
        self.authority
            .issue_requested(grant.role, subject, &names, validity, spki)
            .map_err(Error::failed)
    }

    /// Issues a certificate with a new key to a holder that `cluster init` creates.
    pub(crate) fn issue(&self, role: Role, validity: Validity) -> Result<Issued> {
        if role == Role::Client {
            return self.issue_client(sample::INITIATOR, validity);
        }
        self.authority.issue(role, &self.server_names(role), validity).map_err(Error::failed)
    }

    /// Issues a certificate with a new key to the client of this name.
    pub fn issue_client(&self, name: &str, validity: Validity) -> Result<Issued> {
        self.authority.issue_client(name, validity).map_err(Error::failed)
    }

    /// Certifies a coordinator's key file, which may reference a device. That device is on the
    /// coordinator's host, and is not contacted.
    pub(super) fn certify_coordinator(&self, key_file: &str, validity: Validity) -> Result<Issued> {
        let role = Role::Coordinator;
        let names = self.server_names(role);
        let issued = match KeyFile::parse(key_file.as_bytes())? {
            Some(reference) => {
                let spki = reference.public().spki();
                self.authority.issue_for(role, &names, validity, (&spki, key_file))
            }
            None => self.authority.renew(role, &names, validity, key_file),
        };
        issued.map_err(Error::failed)
    }

    pub(super) fn revocation_list(
        &self,
        serials: &[Serial],
        number: u64,
        validity: Validity,
    ) -> Result<String> {
        self.authority.crl(serials, number, validity).map_err(Error::failed)
    }
}
