//! Replaces the key of a coordinator, which every party pins: pin the next key, switch to it, and
//! unpin the old one.

use std::{fs, io::ErrorKind, path::PathBuf};

use quorate_tls::{
    config::{self, ConfigError, Credential},
    identity::{Leaf, Role, SpkiPin},
};

use super::{
    Certificate, ClusterDir, LocalHolder, read_pem, replace_public, replace_secret,
    rotate::Selection, valid_for,
};
use crate::{Error, Result, disk::read_device_key, enrollment::TrustRoot};

const START_AGAIN: &str = "start again with --new-key prepare";

/// The change of key of a coordinator whose directory is next to the CA's.
#[derive(Debug)]
pub struct KeyChange<'a> {
    dir: &'a ClusterDir,
    /// The coordinator's name.
    pub name: String,
    present: Leaf,
    /// The pins of all other coordinators, and that of the present key.
    kept_pins: Vec<[u8; 32]>,
}

impl<'a> KeyChange<'a> {
    /// Selects the coordinator, which `names` must name alone.
    pub fn of(dir: &'a ClusterDir, names: &[String]) -> Result<Self> {
        let Selection { local, recorded } = dir.select(names)?;
        if let Some(holder) = recorded.iter().find(|holder| holder.has_own_key) {
            return Err(holder.keeps_own_key());
        }
        let ([holder @ LocalHolder { name, role: Role::Coordinator }], []) =
            (&local[..], &recorded[..])
        else {
            return Err(Error::usage(
                "--new-key applies to exactly one coordinator; all other holders get a new key with every certificate",
            )
            .hint("omit --new-key, or name only one coordinator"));
        };

        let present = dir.local_leaf(holder)?.ok_or_else(|| {
            Error::invalid(format_args!("no certificate of the {name} found here"))
                .hint("run this on the machine with its directory, with --dir")
        })?;
        let mut kept_pins = dir.pins_of_others(name)?;
        kept_pins.push(*present.pin.as_bytes());
        Ok(Self { dir, name: name.clone(), present, kept_pins })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.local_file(&self.name, name)
    }

    fn is_pinned(&self, leaf: &Leaf) -> bool {
        self.dir.cluster.coordinator.pins.contains(leaf.pin.as_bytes())
    }

    fn write_pins(&self, pins: Vec<[u8; 32]>) -> Result<()> {
        let mut cluster = self.dir.cluster.clone();
        cluster.coordinator.pins = pins;
        self.dir.write_cluster(&cluster)
    }

    /// Certifies and pins the next key. It is generated here, unless it is in a device.
    pub fn prepare(&self, days: u16) -> Result<()> {
        let issuer = self.dir.issuer()?;
        let validity = valid_for(days)?;
        let next_key = self.file("tls.next.key");
        let issued = if read_device_key(&next_key)?.is_some() {
            issuer.certify_coordinator(&read_pem(&next_key)?, validity)?
        } else if read_device_key(&self.file("tls.key"))?.is_some() {
            // A device key must not silently be replaced by a file key.
            let message =
                format!("the key of the {} is in a device, but no next key is", self.name);
            return Err(Error::invalid(message).hint(format_args!(
                "create {} with `quorate setup device keygen`; to switch to a key file, first move tls.key away here",
                next_key.display()
            )));
        } else {
            issuer.issue(Role::Coordinator, validity)?
        };

        replace_secret(&next_key, &issued.key_pem)?;
        replace_public(&self.file("tls.next.pem"), &issued.cert_pem)?;
        self.write_pins([&self.kept_pins[..], &[*issued.leaf.pin.as_bytes()]].concat())
    }

    /// Replaces the present certificate with the prepared one, if its key is pinned.
    pub fn activate(&self) -> Result<Leaf> {
        let certificate_path = self.file("tls.next.pem");
        let key_path = self.file("tls.next.key");
        if !certificate_path.exists() {
            return Err(Error::invalid("no next certificate is prepared")
                .hint("start with --new-key prepare"));
        }
        let leaf = self.dir.read_leaf(&certificate_path)?;
        if !self.is_pinned(&leaf) {
            return Err(
                Error::invalid("the cluster file does not pin the next key").hint(START_AGAIN)
            );
        }

        let certificate = read_pem(&certificate_path)?;
        let key = read_pem(&key_path)?;
        match read_device_key(&key_path)? {
            Some(_) if !leaf.is_valid_at(config::now()) => {
                return Err(
                    Error::invalid("the next certificate is not valid now").hint(START_AGAIN)
                );
            }
            // The device is on the coordinator's host.
            Some(reference) if SpkiPin::of_spki(&reference.public().spki()) == leaf.pin => {}
            Some(_) => return Err(Error::invalid(ConfigError::KeyMismatch)),
            None => {
                let cluster_id = &self.dir.cluster.cluster_id;
                Credential::parse(
                    certificate.as_bytes(),
                    key.as_bytes(),
                    cluster_id,
                    config::now(),
                )
                .map_err(Error::invalid)?;
            }
        }

        // Records which pin to remove once everyone has reconnected.
        replace_public(&self.file("tls.old.pem"), &read_pem(&self.file("tls.pem"))?)?;
        replace_secret(&self.file("tls.key"), &key)?;
        replace_public(&self.file("tls.pem"), &certificate)?;
        for path in [certificate_path, key_path] {
            fs::remove_file(&path).map_err(|error| Error::write(&path, &error))?;
        }
        Ok(leaf)
    }

    /// Unpins the old key, and deletes its certificate.
    pub fn finish(&self) -> Result<()> {
        if !self.is_pinned(&self.present) {
            let message = format!("the cluster file does not pin the key of the {}", self.name);
            return Err(Error::invalid(message).hint(START_AGAIN));
        }
        self.write_pins(self.kept_pins.clone())?;

        let old = self.file("tls.old.pem");
        match fs::remove_file(&old) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::write(&old, &error)),
            _ => Ok(()),
        }
    }
}

impl ClusterDir {
    /// Returns the cluster file's pins for all other coordinators.
    fn pins_of_others(&self, name: &str) -> Result<Vec<[u8; 32]>> {
        if self.cluster.coordinator.addresses().count() <= 1 {
            return Ok(Vec::new());
        }
        let mut pins = self.cluster.coordinator.pins.clone();
        for file in ["tls.pem", "tls.next.pem", "tls.old.pem"] {
            let path = self.local_file(name, file);
            if path.exists() {
                let own = self.read_leaf(&path)?.pin;
                pins.retain(|pin| pin != own.as_bytes());
            }
        }
        Ok(pins)
    }

    /// Removes a pin that no coordinator needs from the cluster file, and returns the new files.
    pub fn unpin(&self, pin: [u8; 32]) -> Result<TrustRoot> {
        let _lock = self.lock()?;
        let mut cluster = self.reread()?;
        let coordinator = &mut cluster.coordinator;
        if !coordinator.pins.contains(&pin) {
            return Err(Error::invalid("the cluster file does not have this pin")
                .hint("`quorate setup review --dir DIR` lists the pins"));
        }
        coordinator.pins.retain(|other| *other != pin);

        let certificates = self.certificates()?;
        let list = self.revocations()?;
        let needs_pin = |Certificate { leaf, .. }: &Certificate| {
            *leaf.pin.as_bytes() == pin && !list.names(&leaf.serial)
        };
        if coordinator.pins.len() < coordinator.addresses().count()
            || certificates.iter().any(needs_pin)
        {
            return Err(Error::conflict("a coordinator would be left without a pinned key").hint(
                "first sign its new key with `quorate cert sign --pin`, then remove the old pin",
            ));
        }
        self.write_cluster(&cluster)?;
        self.trust_root()
    }
}
