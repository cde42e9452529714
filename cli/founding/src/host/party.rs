//! The first step of a founding: each party creates its keys and its request file.

use std::path::{Path, PathBuf};

use quorate_node_cli::commands::init::{StoreKind, make_store};
use quorate_policy::{
    credential::CredentialKey,
    id::{ClusterId, PrincipalId},
};
use quorate_tls::identity::Role;

use super::HostDir;
use crate::{
    Error, HostPort, Result,
    authority::check_name,
    disk,
    enrollment::{Party, Request, TlsKey, read_cluster, read_text},
    layout::Layout,
    people::new_key,
    sample,
    service::{self, PublicFiles},
};

/// A party that is about to be created.
#[derive(Debug)]
pub struct NewParty {
    /// The name that it gives itself.
    pub name: PrincipalId,
    /// The cluster that its keys are for.
    pub cluster_id: ClusterId,
    /// Its directory, which must be empty or absent.
    pub dir: PathBuf,
    /// The request file to send to the CA.
    pub out: PathBuf,
}

impl NewParty {
    /// The public file for `quorate approver add`, in a later approver's or a backend's directory.
    pub const POLICY_ENTRY: &str = "policy-entry.toml";

    /// Creates a node and its store.
    pub fn node(&self, kind: StoreKind) -> Result<Request> {
        // Neither kind of store is dated here. A node dates its store at its first start, so a copy of
        // this directory that is started later is treated as new and cannot reset a spending limit.
        self.create_dir()?;
        let keys = make_store(&self.dir, &self.cluster_id, kind)?;
        let joins = matches!(kind, StoreKind::Joining(_));
        self.write_request(Party::Node { identity: keys.identity, exchange: keys.exchange, joins })
    }

    /// Recreates the directory of a lost node. Its identity and shares come from `backup restore`.
    pub fn restored_node(&self, index: u16, cluster_file: &Path) -> Result<Request> {
        let cluster = read_cluster(cluster_file)?;
        if cluster.cluster_id != self.cluster_id || cluster.node(index).is_none() {
            let path = cluster_file.display();
            return Err(Error::invalid(format_args!(
                "{path} has no node {index} of cluster {}",
                self.cluster_id
            ))
            .hint("nothing was written; check --restore and --cluster-id against that file"));
        }

        self.create_dir()?;
        new_key(&self.dir.join("store.key"))?;
        disk::write_new(&Layout::new(&self.dir).cluster(), cluster.render().as_bytes())?;
        self.write_request(Party::Renewal(Role::Node(index)))
    }

    /// Creates a coordinator that others reach at `address`, where it also listens by default.
    pub fn coordinator(
        &self,
        address: &HostPort,
        listen: Option<&HostPort>,
        postgres: Option<&str>,
    ) -> Result<Request> {
        if let Some(url) = postgres {
            service::check_postgres_url(url)?;
        }
        self.create_dir()?;
        let listen = listen.unwrap_or(address);
        service::write_coordinator_config(&self.dir, listen, postgres, None, PublicFiles::Own)?;
        self.write_request(Party::Coordinator { address: address.clone() })
    }

    /// Creates a governor, who signs with the SSH key of this public file or else with a new key.
    pub fn governor(&self, ssh_key: Option<&Path>) -> Result<Request> {
        self.write_request(Party::Governor(self.create_person(ssh_key)?))
    }

    /// Like [`Self::governor`], for an approver whom a policy change adds.
    pub fn approver(&self, ssh_key: Option<&Path>) -> Result<Request> {
        let key = self.create_person(ssh_key)?;
        self.write_policy_entry(&format!(
            "[[person]]\nid = \"{}\"\ngroups = []\n[[person.credential]]\nid = \"{}\"\n{}\n",
            self.name,
            sample::CREDENTIAL,
            key.toml_pairs().join("\n")
        ))?;
        self.write_request(Party::Approver(key))
    }

    /// Creates a backend and its initiator key.
    pub fn backend(&self) -> Result<Request> {
        check_name(self.name.as_str())?;
        self.create_dir()?;
        let layout = Layout::new(&self.dir);
        disk::new_dir(&layout.identity("client"))?;
        let key = CredentialKey::Ed25519(new_key(&layout.initiator_key())?);
        self.write_policy_entry(&format!(
            "[[machine]]\nid = \"{}\"\nkey = \"{key}\"\n",
            self.name
        ))?;
        self.write_request(Party::Backend(key))
    }

    /// Creates an operator.
    pub fn operator(&self) -> Result<Request> {
        check_name(self.name.as_str())?;
        self.create_dir()?;
        self.write_request(Party::Operator)
    }

    /// Creates a person's directory, and returns the signing key.
    fn create_person(&self, ssh_key: Option<&Path>) -> Result<CredentialKey> {
        check_name(self.name.as_str())?;
        let ssh_key = ssh_key.map(read_ssh_key).transpose()?;
        self.create_dir()?;
        match ssh_key {
            Some(key) => Ok(key),
            None => {
                new_key(&self.dir.join(format!("{}.key", self.name))).map(CredentialKey::Ed25519)
            }
        }
    }

    fn write_policy_entry(&self, entry: &str) -> Result<()> {
        Ok(disk::write_new(&self.dir.join(Self::POLICY_ENTRY), entry.as_bytes())?)
    }

    /// Creates the private directory for the party's keys.
    pub fn create_dir(&self) -> Result<()> {
        // An existing file may be another party's only request.
        if self.out.symlink_metadata().is_ok() {
            return Err(Error::already_exists(&self.out));
        }
        disk::private_dir(&self.dir)
    }

    /// Creates the party's TLS key, and writes its signed request to its directory and to
    /// [`Self::out`].
    pub fn write_request(&self, party: Party) -> Result<Request> {
        let dir = HostDir::create(&self.dir, &party)?;
        disk::write_secret(&dir.key(), TlsKey::generate()?.as_bytes())?;
        let key = TlsKey::open(&dir.key())?;

        let request = Request::sign(self.cluster_id.clone(), self.name.clone(), party, &key)?;
        request.write(&dir.request())?;
        request.write(&self.out).map_err(|error| {
            error.hint(format_args!(
                "the keys were created; send {} instead",
                dir.request().display()
            ))
        })?;
        Ok(request)
    }
}

fn read_ssh_key(path: &Path) -> Result<CredentialKey> {
    CredentialKey::parse("ssh", read_text(path)?.trim()).map_err(|error| {
        Error::invalid_file(path, error).hint("--ssh-key takes the .pub file of an SSH key")
    })
}
