//! Replaces and revokes certificates by the names of their holders.

use std::path::PathBuf;

use quorate_tls::identity::{Leaf, Role, Serial};

use super::{ClusterDir, Holder, LocalHolder, read_pem, replace_identity, valid_for};
use crate::{Error, Result};

/// The holders that a list of names selects.
pub(super) struct Selection {
    /// Those without a record.
    pub(super) local: Vec<LocalHolder>,
    pub(super) recorded: Vec<Holder>,
}

/// The operator's choices for [`ClusterDir::rotate`].
#[derive(Clone, Copy, Debug)]
pub struct RotateOptions {
    /// The validity of the new certificates.
    pub days: u16,
    /// Whether the replaced certificates are revoked.
    pub revoke_old: bool,
    /// Whether nothing is written.
    pub dry_run: bool,
}

/// The result of [`ClusterDir::rotate`].
#[derive(Debug)]
pub struct Rotation {
    /// The holders that got a certificate.
    pub rotated: Vec<Rotated>,
    /// The holders that generate their own keys.
    pub skipped: Vec<String>,
    /// The number of the list that revokes the replaced certificates, if one was signed.
    pub list_number: Option<u64>,
}

/// One holder's new certificate.
#[derive(Debug)]
pub struct Rotated {
    /// The holder's name.
    pub name: String,
    /// The new certificate.
    pub leaf: Leaf,
    /// The one that it replaces.
    pub replaces: Option<Serial>,
    /// The directory that was written for a holder with a record.
    pub dir: Option<PathBuf>,
}

/// The result of [`ClusterDir::revoke`].
#[derive(Debug)]
pub struct Revoked {
    /// The revoked certificates.
    pub serials: Vec<Serial>,
    /// The number of the new revocation list.
    pub list_number: u64,
    /// Whether one of the named holders has a record.
    pub has_recorded_holder: bool,
}

impl ClusterDir {
    /// Resolves names. `all` omits revoked holders, so that a rotation cannot readmit them.
    pub(super) fn select(&self, names: &[String]) -> Result<Selection> {
        // Revoking by serial number must work even if a record is damaged.
        let mut recorded = if names.is_empty() { Vec::new() } else { self.holders()? };
        let has_record = |name: &String| recorded.iter().any(|holder| holder.name == *name);
        let others: Vec<&str> =
            names.iter().filter(|name| !has_record(name)).map(String::as_str).collect();
        let mut local = self.select_local(&others)?;
        local.retain(|holder| !has_record(&holder.name));

        let is_all = names == ["all"];
        if is_all && recorded.iter().any(|holder| holder.has_own_key) {
            // The CA of a cluster from `quorate setup` has no `client` or `operator` directory.
            local.retain(|holder| self.layout.identity(&holder.name).is_dir());
        }
        recorded.retain(|holder| names.contains(&holder.name) || (is_all && !holder.is_revoked));
        Ok(Selection { local, recorded })
    }

    fn select_local(&self, names: &[&str]) -> Result<Vec<LocalHolder>> {
        let all = self.local_holders();
        if names == ["all"] {
            return Ok(all);
        }
        let find = |name: &&str| {
            all.iter().find(|holder| holder.name == *name).cloned().ok_or_else(|| {
                Error::invalid(format_args!("unknown certificate holder {name}"))
                    .hint("use node-1, node-2, …, coordinator, coordinator-2, …, client, operator, another name that `quorate cert status` lists, or all")
            })
        };
        names.iter().map(find).collect()
    }

    /// Issues new certificates to the holders whose keys the CA generates.
    pub fn rotate(&self, names: &[String], options: RotateOptions) -> Result<Rotation> {
        let issuer = self.issuer()?;
        let _lock = self.lock()?;
        let Selection { local, mut recorded } = self.select(names)?;
        let skipped: Vec<Holder> = recorded.extract_if(.., |holder| holder.has_own_key).collect();
        if let Some(holder) = skipped.first()
            && (names != ["all"] || (local.is_empty() && recorded.is_empty()))
        {
            return Err(holder.keeps_own_key());
        }
        if let Some(Holder { name, kind, .. }) = recorded.iter().find(|holder| holder.is_revoked) {
            return Err(Error::conflict(format_args!("{name} was revoked"))
                .hint(format_args!("`quorate cert issue --{kind} {name}` admits {name} again")));
        }

        let validity = valid_for(options.days)?;
        let mut rotated = Vec::new();
        let mut replaced = Vec::new();
        for holder in local {
            let replaces = self.local_leaf(&holder)?.map(|leaf| leaf.serial);
            let issued = if holder.role == Role::Coordinator {
                // This key is pinned everywhere; `--new-key` replaces it.
                let key = read_pem(&self.local_file(&holder.name, "tls.key"))?;
                issuer.certify_coordinator(&key, validity)?
            } else {
                issuer.issue(holder.role, validity)?
            };
            if !options.dry_run {
                replace_identity(&self.layout.identity(&holder.name), &issued)?;
            }

            if let Some(old) = &replaces
                && *old != issued.leaf.serial
            {
                replaced.push(old.clone());
            }
            rotated.push(Rotated { name: holder.name, leaf: issued.leaf, replaces, dir: None });
        }

        for Holder { name, kind, present, valid, .. } in recorded {
            let issued = issuer.issue_client(&name, validity)?;
            let mut dir = None;
            if !options.dry_run {
                dir = Some(self.write_holder_dir(kind, &name, &issued)?);
            }
            replaced.extend(valid.into_iter().map(|leaf| leaf.serial));
            rotated.push(Rotated { name, leaf: issued.leaf, replaces: Some(present.serial), dir });
        }

        let mut list_number = None;
        if options.revoke_old && !options.dry_run {
            list_number = Some(self.sign_list(&issuer, &replaced, validity)?);
        }
        let skipped = skipped.into_iter().map(|holder| holder.name).collect();
        Ok(Rotation { rotated, skipped, list_number })
    }

    /// Signs a revocation list that adds these certificates, and all those of the named holders.
    pub fn revoke(&self, names: &[String], mut serials: Vec<Serial>, days: u16) -> Result<Revoked> {
        let issuer = self.issuer()?;
        let _lock = self.lock()?;
        let Selection { local, recorded } = self.select(names)?;

        for holder in &recorded {
            let earlier = holder.valid.iter().filter(|leaf| **leaf != holder.present);
            serials.extend(earlier.chain([&holder.present]).map(|leaf| leaf.serial.clone()));
        }
        for holder in local {
            let leaf = self.local_leaf(&holder)?.ok_or_else(|| {
                Error::invalid(format_args!("no certificate of {} found here", holder.name))
                    .hint("select the certificate with --serial")
            })?;
            serials.push(leaf.serial);
        }

        let list_number = self.sign_list(&issuer, &serials, valid_for(days)?)?;
        Ok(Revoked { serials, list_number, has_recorded_holder: !recorded.is_empty() })
    }
}
