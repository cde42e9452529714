//! Writes a trial cluster, with every party's secrets, into one directory.
//!
//! Its operator alone controls the cluster, so no party sends a request or checks the result.

mod backups;

use std::{fmt, net::SocketAddr, path::PathBuf};

use quorate_node_cli::commands::init::{StoreKind, make_store};
use quorate_policy::{cluster::ClusterFile, credential::CredentialKey, id::PersonId};
use quorate_tls::{identity::Role, pki::Validity};

pub(crate) use self::backups::configure_backups;
pub use crate::service::PublicFiles;
use crate::{
    Error, HostPort, Result,
    authority::{Issuer, fresh_cluster_id, now, write_new_identity},
    disk,
    founders::{Founders, Quorums, check_genesis_min, check_threshold},
    layout::Layout,
    people::new_key,
    sample::{self, Sample},
    service,
};

/// The line with which the demo and `cluster run` say that they are trials.
pub const TRIAL_NOTICE: &str =
    "This is a trial: one directory holds every party's secrets. Send it no real funds.";

/// The parameters of a trial cluster.
#[derive(Clone, Debug)]
pub struct TrialOptions {
    /// Its directory, which must be empty or absent.
    pub dir: PathBuf,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of nodes needed to sign.
    pub threshold: u16,
    /// Whether that may be half of the nodes or fewer.
    pub minority_threshold: bool,
    /// The address on which the first coordinator listens.
    pub listen: HostPort,
    /// The address at which nodes and clients reach it, if that is another address.
    pub address: Option<HostPort>,
    /// The governors' names. Without any, they are alice, bob and carol.
    pub people: Vec<String>,
    /// The number of governors who must sign the first policy.
    pub genesis_min: u16,
    /// The validity of the certificates.
    pub days: u16,
    /// The delay before a loosening takes effect, in the first policy.
    pub loosen_delay: String,
    /// The loopback port of the console.
    pub console_port: Option<u16>,
    /// The coordinators.
    pub coordinators: Coordinators,
}

/// The coordinators of a trial cluster, which listen on consecutive ports.
#[derive(Clone)]
pub struct Coordinators {
    /// Their number.
    pub count: u16,
    /// The URL of the database that they share.
    pub postgres: Option<String>,
}

/// Omits the URL, which contains a password.
impl fmt::Debug for Coordinators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Coordinators").field("count", &self.count).finish_non_exhaustive()
    }
}

impl Coordinators {
    fn check_database(&self) -> Result<()> {
        match &self.postgres {
            Some(url) => service::check_postgres_url(url),
            None if self.count > 1 => {
                let message = format!("{} coordinators need a shared database", self.count);
                Err(Error::usage(message).hint("pass --postgres URL"))
            }
            None => Ok(()),
        }
    }

    fn addresses(&self, first: &HostPort) -> Result<Vec<HostPort>> {
        let count = self.count;
        let all: Option<Vec<_>> = (0..count).map(|offset| first.with_port_offset(offset)).collect();
        all.ok_or_else(|| {
            let port = first.port();
            Error::usage(format_args!(
                "{count} consecutive ports starting at {port} are out of range"
            ))
            .hint("choose a lower port with --listen")
        })
    }
}

impl TrialOptions {
    /// A 2-of-3 cluster with one coordinator, whose certificates last a week.
    #[must_use]
    pub fn local(dir: PathBuf, listen: SocketAddr) -> Self {
        Self {
            dir,
            nodes: 3,
            threshold: 2,
            minority_threshold: false,
            listen: listen.into(),
            address: None,
            people: Vec::new(),
            genesis_min: 2,
            days: 7,
            loosen_delay: sample::LOOSEN_DELAY.to_owned(),
            console_port: None,
            coordinators: Coordinators { count: 1, postgres: None },
        }
    }

    /// Returns the governors, sorted by name.
    fn governors(&self) -> Result<Vec<PersonId>> {
        let usual = ["alice", "bob", "carol"].map(str::to_owned);
        let names = if self.people.is_empty() { &usual[..] } else { &self.people };

        let mut governors = Vec::new();
        for name in names {
            let invalid = |error| Error::usage(format_args!("--person {name}: {error}"));
            governors.push(PersonId::parse(name).map_err(invalid)?);
        }
        governors.sort();
        governors.dedup();
        if governors.len() < names.len() {
            return Err(Error::usage("the same --person is given twice"));
        }
        Ok(governors)
    }
}

/// A newly created trial cluster.
#[derive(Debug)]
pub struct Trial {
    /// The locations of its files.
    pub layout: Layout,
    /// Its cluster file.
    pub cluster: ClusterFile,
    /// Its sample policy.
    pub sample: Sample,
}

impl Trial {
    /// Writes a new cluster. It checks the options before it writes the first file.
    pub fn create(options: &TrialOptions, public: PublicFiles) -> Result<Self> {
        let governors = options.governors()?;
        check_threshold(options.threshold, options.nodes.into(), options.minority_threshold)?;
        check_genesis_min(options.genesis_min, governors.len())?;
        options.coordinators.check_database()?;
        let listens = options.coordinators.addresses(&options.listen)?;
        if listens.iter().any(|listen| Some(listen.port()) == options.console_port) {
            return Err(Error::usage("--console-port is the port of a coordinator")
                .hint("choose another port, such as 8080"));
        }
        let first = options.address.clone().unwrap_or_else(|| options.listen.local_address());
        let addresses = options.coordinators.addresses(&first)?;

        let layout = Layout::new(&options.dir);
        disk::new_dir(layout.root())?;
        let now = now()?;
        let validity = Validity::days(now, options.days.into());
        let cluster_id = fresh_cluster_id()?;
        let issuer = Issuer::create(&layout, &cluster_id, validity)?;

        let mut founders = Founders::default();
        for index in 1..=options.nodes {
            let dir = layout.node(index);
            write_new_identity(&dir, &issuer.issue(Role::Node(index), validity)?)?;
            service::write_node_config(&dir, index, public)?;
            let keys = make_store(&dir, &cluster_id, StoreKind::Founding)?;
            founders.add_node(keys.identity, keys.exchange);
        }

        for (listen, address) in listens.iter().zip(addresses) {
            let issued = issuer.issue(Role::Coordinator, validity)?;
            let number = founders.add_coordinator(address, issued.leaf.pin);
            let dir = layout.coordinator_at(number);
            write_new_identity(&dir, &issued)?;

            // Sessions are in one coordinator's memory.
            let console_port = if number == 1 { options.console_port } else { None };
            let postgres = options.coordinators.postgres.as_deref();
            service::write_coordinator_config(&dir, listen, postgres, console_port, public)?;
        }

        for (name, role) in [("operator", Role::Operator), ("client", Role::Client)] {
            write_new_identity(&layout.identity(name), &issuer.issue(role, validity)?)?;
        }
        let initiator = new_key(&layout.initiator_key())?;

        disk::new_dir(&layout.people())?;
        for person in governors {
            let key = new_key(&layout.person_key(person.as_str()))?;
            founders.add_governor(person, CredentialKey::Ed25519(key))?;
        }

        let quorums = Quorums {
            threshold: Some(options.threshold),
            minority_threshold: options.minority_threshold,
            genesis_min: Some(options.genesis_min),
        };
        let cluster = founders.cluster(cluster_id, quorums).map_err(|error| {
            error.hint(format_args!("delete {}, which has the new keys", layout.root().display()))
        })?;
        disk::write_new(&layout.cluster(), cluster.render().as_bytes())?;
        layout.distribute(&cluster)?;

        let sample = Sample {
            loosen_delay: options.loosen_delay.clone(),
            initiator,
            ..Sample::of_cluster(&cluster, now.saturating_mul(1000))
        };
        disk::write_new(&layout.policy(), sample.render().as_bytes())?;
        Ok(Self { layout, cluster, sample })
    }
}
