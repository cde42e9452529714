//! `quorate relayer init`: creates the directory of a relayer, observer, watcher or sweeper.
//!
//! The directory has a backend's layout, so `quorate setup` and `quorate cert` serve it too.

use std::path::{Path, PathBuf};

use quorate_founding::{
    authority::{ClusterDir, Grant, check_name},
    disk::private_dir,
    enrollment::{Party, PolicyFragment, ServiceKey, ServiceRole},
    layout::HolderKind,
};
use quorate_http::Target;
use quorate_policy::{
    credential::CredentialKey,
    id::{ClusterId, MachineId, PrincipalId},
};
use quorate_service::sinks::webhook::Key;
use serde_json::{Value, json};
use toml_edit::Value as TomlValue;

use super::{endpoints::Endpoints, sweeper};
use crate::{
    args::{
        relayer::{RelayerInitArgs, SecretArg},
        setup::PartyArgs,
    },
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    people,
    verbs::setup::keys,
};

const TOP_UP_KEY_FILE: &str = "top-up.key";
const WEBHOOK_KEY_FILE: &str = "webhook.key";
const WEBHOOK_ENDPOINT_ID: &str = "backend";
const CERTIFICATE_DAYS: u16 = 90;
const TLS_TABLE: &str = "\n[tls]\nca = \"ca/ca.pem\"\ncrl = \"ca/crl.pem\"\ncert = \"client/tls.pem\"\nkey = \"client/tls.key\"\n";

/// A service whose arguments are valid.
struct NewService<'a> {
    args: &'a RelayerInitArgs,
    id: MachineId,
    top_up_id: Option<MachineId>,
    endpoints: Endpoints,
}

/// The public results of [`NewService::write`].
struct ServiceDir {
    dir: PathBuf,
    fragment: PolicyFragment,
    webhook_key: Option<String>,
}

pub(super) fn run(args: &RelayerInitArgs) -> Result<Reply, Fail> {
    let service = NewService::check(args)?;
    let warnings = Vec::from_iter(service.endpoints.warnings());
    match (&args.ca, &args.cluster_id) {
        (Some(ca), _) => Ok(service.with_certificate(ca)?.reply(None, &warnings)),
        (None, Some(cluster_id)) => {
            let (written, request) = service.with_request(cluster_id)?;
            Ok(written.reply(Some(&request), &warnings))
        }
        (None, None) => Err(Fail::new(Exit::Usage, "pass --cluster-id or --ca")),
    }
}

/// Creates the relayer of `quorate setup host`. Returns its fragment and its request's JSON.
pub(in crate::verbs) fn create_relayer(
    party: &PartyArgs,
    endpoints: &[SecretArg],
) -> Result<(PolicyFragment, Value), Fail> {
    let args = RelayerInitArgs {
        name: Some(party.name.clone()),
        dir: party.dir.clone(),
        endpoints: endpoints.to_vec(),
        ..RelayerInitArgs::default()
    };
    let service = NewService::check(&args)?;
    let (written, request) = service.with_request(&party.cluster_id)?;
    let request = Reply::new("", request)
        .field("party", json!(args.role.as_str()))
        .field("warnings", Value::from_iter(service.endpoints.warnings()));
    Ok((written.fragment, request.into_json()))
}

/// Refuses a flag that the role would ignore, and the lack of one that it needs.
fn check_flags(args: &RelayerInitArgs) -> Result<(), Fail> {
    use ServiceRole::{Observer, Relayer, Sweeper, Watcher};
    // Each flag, whether it is given, and the roles that take it.
    let flags: [(&str, bool, &[ServiceRole]); 10] = [
        ("--endpoint", !args.endpoints.is_empty(), &[Relayer, Observer, Watcher]),
        ("--journal", args.journal.is_some(), &[Relayer, Watcher]),
        ("--start-block", args.start_block.is_some(), &[Watcher]),
        ("--lookahead", args.lookahead.is_some(), &[Watcher]),
        ("--freeze", args.freeze, &[Watcher]),
        ("--webhook", args.webhook.is_some(), &[Watcher]),
        ("--over", !args.thresholds.is_empty(), &[Sweeper]),
        ("--ceiling", !args.ceilings.is_empty(), &[Sweeper]),
        ("--every", args.every.is_some(), &[Sweeper]),
        ("--wallet", !args.wallets.is_empty(), &[Sweeper]),
    ];

    for (flag, is_given, roles) in flags {
        let is_required = flag == "--endpoint" || (flag == "--over" && args.ceilings.is_empty());
        let problem = match (is_given, roles.contains(&args.role)) {
            (true, false) => "takes no",
            (false, true) if is_required => "needs",
            _ => continue,
        };
        return Err(Fail::new(
            Exit::Usage,
            format_args!("the {} {problem} {flag}", args.role.as_str()),
        )
        .hint("`quorate help relayer init` has an example for each role"));
    }
    Ok(())
}

impl<'a> NewService<'a> {
    /// Checks everything that can be checked before the first file is written.
    fn check(args: &'a RelayerInitArgs) -> Result<Self, Fail> {
        check_flags(args)?;
        let usage = |flag: &str, why: &dyn std::fmt::Display| {
            Fail::new(Exit::Usage, format_args!("{flag}: {why}"))
        };

        let name = args.name.as_ref().map_or_else(|| args.role.as_str(), PrincipalId::as_str);
        check_name(name)?;
        let id = |name: &str| MachineId::parse(name).map_err(|error| usage("--name", &error));
        let top_up_id = (args.role == ServiceRole::Relayer).then(|| id(&format!("{name}-gas")));

        let endpoints = Endpoints::parse(&args.endpoints)?;
        if args.start_block.is_some() && endpoints.chains().len() > 1 {
            let why = "it applies to one chain; set start_block for each in the configuration";
            return Err(usage("--start-block", &why));
        }
        if let Some(url) = &args.webhook {
            Target::new(url.expose(), None).map_err(|error| usage("--webhook", &error))?;
        }
        for (flag, amounts) in [("--over", &args.thresholds), ("--ceiling", &args.ceilings)] {
            if let Some(amount) = amounts.iter().find(|amount| amount.symbol().is_none()) {
                let problem = format!("write {amount} with its unit, as in \"0.1 ETH\"");
                return Err(usage(flag, &problem));
            }
        }
        if args.every.is_some_and(|every| every.as_ms() == 0) {
            return Err(usage("--every", &"the interval must be longer than zero"));
        }

        Ok(Self { args, id: id(name)?, top_up_id: top_up_id.transpose()?, endpoints })
    }

    /// Creates the directory among the CA's clients, where it also gets new revocation lists.
    fn with_certificate(&self, ca: &Path) -> Result<ServiceDir, Fail> {
        let cluster = ClusterDir::open(ca).map_err(|fail| {
            fail.hint("--ca takes the directory that `quorate cluster init` wrote")
        })?;
        cluster.issuer()?;
        let dir = cluster.layout.holders(HolderKind::Client).join(self.id.as_str());
        private_dir(&dir).map_err(|fail| {
            fail.hint("keys are never overwritten; for another service, choose another --name")
        })?;
        cluster.issue(&Grant::named(HolderKind::Client, self.id.as_str())?, CERTIFICATE_DAYS)?;
        self.write(&dir, &cluster.cluster.cluster_id)
    }

    /// Creates the directory with a certificate request, and also returns that step's JSON.
    fn with_request(&self, cluster_id: &ClusterId) -> Result<(ServiceDir, Value), Fail> {
        let party = keys::new_party(&PartyArgs {
            name: PrincipalId::parse(self.id.as_str()).map_err(Fail::invalid)?,
            cluster_id: cluster_id.clone(),
            dir: self.args.dir.clone(),
            out: self.args.out.clone(),
        });
        party.create_dir()?;
        let written = self.write(&party.dir, cluster_id)?;
        let key = CredentialKey::Ed25519(written.fragment.service.key);
        let request = party.write_request(Party::Backend(key))?;
        Ok((written, keys::reply(&party, &request).into_json()))
    }

    /// Writes the signing keys, the configuration and the fragment.
    fn write(&self, dir: &Path, cluster_id: &ClusterId) -> Result<ServiceDir, Fail> {
        let args = self.args;
        let id = &self.id;
        let role = self.args.role;
        let new_key = |id: &MachineId, file: &str| {
            let key = quorate_founding::people::new_key(&dir.join(file))?;
            Ok::<_, Fail>(ServiceKey { id: id.clone(), key })
        };
        let key_file = format!("{}.key", role.as_str());
        let service = new_key(id, &key_file)?;
        let top_up = self.top_up_id.as_ref().map(|id| new_key(id, TOP_UP_KEY_FILE)).transpose()?;

        let mut config = format!(
            "# Paths are relative to this file. `quorate relayer check` checks it.\n\
             id = \"{id}\"\nkey = \"{key_file}\"\ncluster = \"cluster.toml\"\n"
        );
        if let Some(journal) = &args.journal {
            let journal = std::path::absolute(journal).map_err(|e| Fail::write(journal, &e))?;
            config
                .push_str(&format!("journal = {}\n", TomlValue::from(&*journal.to_string_lossy())));
        }

        config.push_str(&match (role, &top_up) {
            (ServiceRole::Sweeper, _) => sweeper::table(args),
            (ServiceRole::Observer, _) => TLS_TABLE.to_owned(),
            // Only a relayer has a top-up key, which leaves the watcher for the last arm.
            (_, Some(ServiceKey { id, .. })) => {
                format!(
                    "{TLS_TABLE}\n[top_up]\ninitiator = \"{id}\"\nkey = \"{TOP_UP_KEY_FILE}\"\n"
                )
            }
            (_, None) => {
                let lookahead = args.lookahead.map(|count| format!("lookahead = {count}\n"));
                format!(
                    "{TLS_TABLE}\n[watch]\nfreeze = {}\n{}",
                    args.freeze,
                    lookahead.unwrap_or_default()
                )
            }
        });
        config.push_str(&self.endpoints.write(dir, args.start_block)?);

        let mut webhook_key = None;
        if let Some(url) = &args.webhook {
            let key = Key::from_seed(people::generate_key()?.as_bytes());
            people::write_secret(&dir.join(WEBHOOK_KEY_FILE), key.dangerous_to_text().as_bytes())?;
            webhook_key = Some(key.public());
            config.push_str(&format!(
                "\n[sink.backend]\nkind = \"webhook\"\nformat = \"payments\"\nurl = {}\n\
                 key = \"{WEBHOOK_KEY_FILE}\"\nendpoint_id = \"{WEBHOOK_ENDPOINT_ID}\"\n",
                TomlValue::from(url.expose().trim())
            ));
        }

        // Private, because a webhook's URL may hold a token.
        people::write_secret(&dir.join(role.config_file()), config.as_bytes())?;

        let cluster_id = cluster_id.clone();
        let chains = self.endpoints.chains();
        let fragment = PolicyFragment { cluster_id, role, service, chains, top_up };
        // Last, because `cluster run` takes it as the sign of a complete directory.
        fragment.write(&dir.join(PolicyFragment::FILE))?;
        Ok(ServiceDir { dir: dir.to_owned(), fragment, webhook_key })
    }
}

impl ServiceDir {
    /// Describes the directory and the next steps. `request` is `None` if there is a certificate.
    fn reply(&self, request: Option<&Value>, warnings: &[String]) -> Reply {
        let Self { dir, fragment, webhook_key } = self;
        let role = fragment.role;
        let id = &fragment.service.id;
        let config = dir.join(role.config_file());
        let file = dir.join(PolicyFragment::FILE);

        let mut lines = vec![format!(
            "created {} {id} in {}; that directory is secret and must stay on this machine",
            role.as_str(),
            dir.display()
        )];
        lines.extend(
            fragment.keys().map(|key| format!("check code   {} for {}", key.check_code(), key.id)),
        );
        if role == ServiceRole::Watcher {
            lines.push(format!(
                "books        verify them with {}",
                hex::encode(fragment.service.key)
            ));
        }
        lines.extend(webhook_key.iter().map(|key| {
            format!("webhooks     verify them with {key} and the endpoint id {WEBHOOK_ENDPOINT_ID}")
        }));
        lines.extend(warnings.iter().map(|warning| format!("warning      {warning}")));

        let [code, request_file] =
            ["code", "file"].map(|name| request?.get(name).and_then(Value::as_str));
        if let Some((code, request_file)) = code.zip(request_file.map(Path::new)) {
            lines.push(format!(
                "request code {code}\n\
                 Send the public {0} to the CA's operator, who runs\n  quorate cert sign {0} --client {id} --code {code} --dir CA_DIR\n\
                 When the certificate file comes back, run\n  quorate setup review {1} --dir {2}",
                shell_word(request_file),
                shell_word(&request_file.with_extension("certificate")),
                shell_word(dir)
            ));
        }

        lines.push(format!(
            "Give the public fragment to a governor, who compares the check codes and runs\n  quorate relayer add {}",
            shell_word(&file)
        ));

        let start = match code {
            Some(_) => "start the service",
            None => "`quorate cluster run` starts the service; without that, run",
        };
        let subcommand = role.command().join(" ");
        lines.push(format!(
            "Once that change is in force, {start}\n  quorate {subcommand} --config {}",
            shell_word(&config)
        ));

        let keys = fragment.keys().map(|key| {
            json!({"id": key.id.as_str(), "public_key": hex::encode(key.key), "check_code": key.check_code()})
        });
        let json = json!({
            "role": role.as_str(), "name": id.as_str(), "dir": dir.to_string_lossy(),
            "config": config.to_string_lossy(), "fragment": file.to_string_lossy(),
            "keys": Vec::from_iter(keys), "request": request_file, "code": code,
            "webhook_key": webhook_key, "warnings": warnings,
        });
        Reply::new(lines.join("\n"), json)
    }
}
