//! Certificate holders that the CA keeps a record of: backends and approvers with their own
//! certificates, and everyone whose certificate came from a signing request.
//!
//! The CA keeps every certificate issued to a holder in `ca/issued/NAME.KIND.pem`. A name is
//! therefore enough to revoke all of them, after any rotation and wherever the holder's directory
//! is.

use std::{
    fmt::Display,
    fs::{self, DirBuilder},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::sync_folder_of;
use quorate_io::bounded::TLS_FILE;
use quorate_policy::id::PrincipalId;
use quorate_tls::{
    identity::Leaf,
    pki::{Issued, Validity},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

use super::{ClusterDir, Grant, Issuer, format_time, now, replace_identity, valid_for};
use crate::{
    Error, Result, disk, enrollment,
    layout::{HolderKind, Layout},
};

const KINDS: [HolderKind; 4] =
    [HolderKind::Approver, HolderKind::Client, HolderKind::Operator, HolderKind::Service];
/// The line that precedes a certificate from a signing request in a record.
const REQUESTED: &str = "# from a signing request\n";

/// A holder that has a record.
#[derive(Debug)]
pub struct Holder {
    /// Its name, which no other holder has.
    pub name: String,
    /// The kind of its record.
    pub kind: HolderKind,
    /// All its certificates, oldest first.
    pub(super) issued: Vec<Leaf>,
    /// Its unexpired and unrevoked certificates, oldest first.
    pub(super) valid: Vec<Leaf>,
    /// The newest valid certificate, or else the last one issued.
    pub present: Leaf,
    pub(super) present_pem: String,
    pub(super) is_revoked: bool,
    /// Its last certificate came from a signing request, so the CA must not generate its key.
    pub(super) has_own_key: bool,
}

impl Holder {
    /// Fails if another kind of holder wants this name.
    pub(super) fn check_kind(&self, kind: HolderKind) -> Result<()> {
        if self.kind == kind {
            return Ok(());
        }
        let message = format!("the name is already used by {} {}", self.kind, self.name);
        Err(Error::conflict(message).hint("choose another name"))
    }

    /// The error for an attempt to generate the key of a holder that generates its own.
    pub(super) fn keeps_own_key(&self) -> Error {
        Error::conflict(format_args!("{} generates its key on its own host", self.name)).hint(
            "run `quorate cert request` there, and sign the request here with `quorate cert sign`",
        )
    }
}

/// The present certificate of any holder.
#[derive(Debug)]
pub struct Certificate {
    /// The holder's name.
    pub holder: String,
    /// The kind of the holder's record, if it has one.
    pub kind: Option<HolderKind>,
    /// The certificate.
    pub leaf: Leaf,
}

/// Checks that a name is usable as a directory name and as an argument of `cert rotate` and
/// `cert revoke`.
pub fn check_name(name: &str) -> Result<()> {
    if PrincipalId::parse(name).is_err() || !name.starts_with(char::is_alphanumeric) {
        return Err(Error::invalid(format_args!("invalid name {name:?}")).hint(
            "a name has 1 to 64 characters of a-z 0-9 . _ : - and begins with a letter or a digit",
        ));
    }
    let is_service = matches!(name.trim_end_matches(char::is_numeric), "node-" | "coordinator-");
    if is_service || matches!(name, "all" | "client" | "coordinator" | "operator") {
        return Err(Error::invalid(format_args!("the name {name} is reserved by `quorate cert`"))
            .hint("choose another name"));
    }
    Ok(())
}

impl ClusterDir {
    fn records(&self) -> PathBuf {
        self.layout.ca().join("issued")
    }

    fn record(&self, kind: HolderKind, name: &str) -> PathBuf {
        self.records().join(format!("{name}.{kind}.pem"))
    }

    /// Lists the holders that have a record, sorted by name.
    pub(super) fn holders(&self) -> Result<Vec<Holder>> {
        let folder = self.records();
        let unreadable = |error| Error::read(&folder, &error);
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(unreadable)?,
        };

        let mut holders = Vec::new();
        for entry in entries {
            let Ok(file) = entry.map_err(unreadable)?.file_name().into_string() else { continue };
            for kind in KINDS {
                if let Some(name) = file.strip_suffix(&format!(".{kind}.pem"))
                    && (kind == HolderKind::Service || check_name(name).is_ok())
                {
                    holders.push(self.read_holder(kind, name)?);
                }
            }
        }
        holders.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(holders)
    }

    fn read_holder(&self, kind: HolderKind, name: &str) -> Result<Holder> {
        let path = self.record(kind, name);
        let damaged = |why: &dyn Display| {
            Error::invalid_file(&path, why).hint("restore it from a copy of the CA directory")
        };

        let text = disk::read_text(&path, TLS_FILE)?;
        let mut certificates = Vec::new();
        for der in CertificateDer::pem_slice_iter(text.as_bytes()) {
            let der = der.map_err(|error| damaged(&error))?;
            let leaf =
                Leaf::read(&der, &self.cluster.cluster_id).map_err(|error| damaged(&error))?;
            certificates.push((leaf, der));
        }
        let last =
            certificates.last().ok_or_else(|| damaged(&"the file contains no certificate"))?;

        let list = self.revocations()?;
        let now = now()?;
        let is_valid = |leaf: &Leaf| leaf.not_after >= now && !list.names(&leaf.serial);
        let (present, present_der) =
            certificates.iter().rfind(|(leaf, _)| is_valid(leaf)).unwrap_or(last);
        let issued: Vec<Leaf> = certificates.iter().map(|(leaf, _)| leaf.clone()).collect();
        let before_last = text.rsplit_once("-----BEGIN").map(|(before, _)| before);

        Ok(Holder {
            name: name.to_owned(),
            kind,
            valid: issued.iter().filter(|leaf| is_valid(leaf)).cloned().collect(),
            issued,
            present: present.clone(),
            present_pem: enrollment::pem("CERTIFICATE", present_der),
            is_revoked: list.names(&present.serial),
            has_own_key: before_last.is_some_and(|before| before.ends_with(REQUESTED)),
        })
    }

    /// Lists every holder's present certificate: first those in the directories here.
    pub fn certificates(&self) -> Result<Vec<Certificate>> {
        let holders = self.holders()?;
        let mut certificates = Vec::new();
        for local in self.local_holders() {
            if holders.iter().all(|holder| holder.name != local.name)
                && let Some(leaf) = self.local_leaf(&local)?
            {
                certificates.push(Certificate { holder: local.name, kind: None, leaf });
            }
        }
        for Holder { name, kind, present, .. } in holders {
            certificates.push(Certificate { holder: name, kind: Some(kind), leaf: present });
        }
        Ok(certificates)
    }

    fn append_to_record(&self, kind: HolderKind, name: &str, text: &str) -> Result<()> {
        let folder = self.records();
        create_public_dir(&folder)
            .and_then(|()| sync_folder_of(&folder))
            .map_err(|error| Error::write(&folder, &error))?;

        let record = self.record(kind, name);
        let earlier = if record.exists() { disk::read(&record, TLS_FILE)? } else { Vec::new() };
        disk::replace(&record, &[&earlier, text.as_bytes()].concat())
    }

    /// Certifies the key of a request, and records the certificate so that it can be revoked by name.
    pub(super) fn certify(
        &self,
        issuer: &Issuer,
        grant: &Grant,
        spki: &[u8],
        validity: Validity,
    ) -> Result<Issued> {
        let issued = issuer.certify(grant, spki, validity)?;
        self.record_requested(grant, &issued)?;
        Ok(issued)
    }

    /// Records a certificate from a signing request. A service's first record also gets the certificate
    /// in its directory here, if `cluster init` made one, so that revoking the name still covers it.
    pub(super) fn record_requested(&self, grant: &Grant, issued: &Issued) -> Result<()> {
        let Grant { name, kind, .. } = grant;
        let local = self.local_file(name, "tls.pem");
        let mut earlier = String::new();
        if *kind == HolderKind::Service && local.exists() && !self.record(*kind, name).exists() {
            earlier = disk::read_text(&local, TLS_FILE)? + "\n";
        }
        self.append_to_record(*kind, name, &format!("{earlier}{REQUESTED}{}", issued.cert_pem))
    }

    /// Writes the holder's directory in the layout that all subcommands expect. The CA's record is
    /// written first, so that every issued key can be revoked.
    pub(super) fn write_holder_dir(
        &self,
        kind: HolderKind,
        name: &str,
        issued: &Issued,
    ) -> Result<PathBuf> {
        let own = Layout::new(&self.layout.holders(kind).join(name));
        for folder in [own.ca(), own.identity("client")] {
            create_public_dir(&folder).map_err(|error| Error::write(&folder, &error))?;
        }
        self.append_to_record(kind, name, &issued.cert_pem)?;
        self.layout.copy_public_files(&own)?;
        replace_identity(&own.identity("client"), issued)?;
        Ok(own.root().to_owned())
    }

    /// Generates the key and the certificate of an approver or a client that has no valid one.
    /// Returns the certificate and the holder's directory.
    pub fn issue(&self, Grant { name, kind, .. }: &Grant, days: u16) -> Result<(Leaf, PathBuf)> {
        let _lock = self.lock()?;
        if let Some(holder) = self.holders()?.iter().find(|holder| holder.name == *name) {
            holder.check_kind(*kind)?;
            if !holder.valid.is_empty() {
                if holder.has_own_key {
                    return Err(holder.keeps_own_key());
                }
                let until = format_time(holder.present.not_after);
                return Err(Error::conflict(format_args!("{name} has a certificate until {until}")).hint(format_args!(
                    "`quorate cert rotate {name}` writes the directory again; replicas of one backend or relayer share it"
                )));
            }
        }

        let issued = self.issuer()?.issue_client(name, valid_for(days)?)?;
        let dir = self.write_holder_dir(*kind, name, &issued)?;
        Ok((issued.leaf, dir))
    }
}

fn create_public_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o755).create(path)
}
