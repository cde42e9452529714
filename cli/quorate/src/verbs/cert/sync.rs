//! `quorate cert renew`: sends this host's renewal requests through the coordinator, and installs
//! the certificates and the revocation list that come back.
//!
//! The coordinator is not trusted. A file is installed only if the installed CA has signed it and it
//! is newer than the one that it replaces; a certificate must also be for this holder's key and role.
//! The command can be interrupted and repeated at any point.

use std::{path::Path, time::Duration};

use quorate_client::{Client, Options};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::{CertificateQuery, RenewalSlot};
use quorate_tls::{
    config::{self, Trust},
    identity::{Leaf, Role, SpkiPin},
    pki::Revocations,
    renewals::list_validity,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{day, exchange::call, now, renew};
use crate::{
    args::setup::CertRenewArgs,
    context::Context,
    enrollment::{self, Bundle, HostDir, Renewal, TlsKey},
    fail::{Exit, Fail},
    output::{Progress, Reply},
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Neither the certificate nor the revocation list is due.
    Current,
    /// The request is with the coordinator.
    Requested,
    Renewed,
}

/// One directory of this host.
struct Member {
    dir: HostDir,
    cluster: ClusterFile,
    /// The installed certificate.
    leaf: Leaf,
    state: Result<State, Fail>,
}

/// Returns whether at most a third of a validity period is left.
fn ends_soon((start, end): (u64, u64), now: u64) -> bool {
    end.saturating_sub(now) <= end.saturating_sub(start) / 3
}

impl Member {
    fn open(root: &Path) -> Result<Self, Fail> {
        let dir = HostDir::open_trusted(root)?;
        let cluster = dir.trust_root()?.cluster;
        let leaf = dir.leaf(&cluster)?;
        Ok(Self { dir, cluster, leaf, state: Ok(State::Current) })
    }

    fn is_coordinator(&self) -> bool {
        self.leaf.role == Role::Coordinator
    }

    /// A holder that joined later has a newer certificate than the others, but the same list. It
    /// renews with them, because it could not fetch a list once its own has expired.
    fn is_due(&self) -> Result<bool, Fail> {
        let (list, now) = (list_validity(&enrollment::read_text(&self.dir.crl())?), now()?);
        let certificate = (self.leaf.not_before, self.leaf.not_after);
        Ok(ends_soon(certificate, now) || list.is_some_and(|list| ends_soon(list, now)))
    }

    async fn connect(&self) -> Result<Client, Fail> {
        let options = Options::new(&self.dir.cluster(), self.dir.tls_files());
        Client::connect(&options).await.map_err(|error| {
            Fail::from(error).hint(
                "check that the coordinator runs; if this certificate or revocation list has expired, renew with `quorate cert request`",
            )
        })
    }

    /// Returns the pin of the key whose certificate is awaited.
    fn awaited_pin(&self) -> Result<SpkiPin, Fail> {
        let _alone = self.dir.lock()?;
        self.dir.finish_key_change(&self.cluster)?;
        let next = self.dir.next_key();
        if !self.is_coordinator() && next.exists() {
            return TlsKey::pin_of(&next);
        }
        Ok(self.dir.leaf(&self.cluster)?.pin)
    }

    fn sign_request(&self) -> Result<String, Fail> {
        let _alone = self.dir.lock()?;
        let (id, serial) = (&self.cluster.cluster_id, self.dir.leaf(&self.cluster)?.serial);
        let current = TlsKey::open(&self.dir.key())?;
        if self.is_coordinator() {
            return Renewal::sign(id, &serial, &current, &current);
        }
        Renewal::sign(id, &serial, &current, &TlsKey::open(&renew::next_key(&self.dir)?)?)
    }

    /// Stores a request at the coordinator, or withdraws it if it is empty.
    async fn put(&self, client: &Client, request: String) -> Result<(), Fail> {
        let mut pins = self.cluster.coordinator.pins.iter().zip(1..);
        let own = pins.find(|(pin, _)| *pin == self.leaf.pin.as_bytes());
        let slot = RenewalSlot { slot: own.map_or(0, |(_, slot)| slot), request };
        let mut service = client.renewals_api();
        call(client, service.put_renewal(slot)).await.map(drop)
    }

    /// Installs whatever is newer, and returns whether the certificate changed.
    fn install(&mut self, certificate: &str, crl: &str) -> Result<bool, Fail> {
        let _alone = self.dir.lock()?;
        let (root, installed) = (self.dir.trust_root()?, enrollment::read_text(&self.dir.crl())?);
        let offered = enrollment::revocation_lists(crl).unwrap_or_default();
        let crl = renew::newer_list(installed.clone(), &offered);

        // The list goes first, so that a bad certificate cannot hold back a revocation.
        if crl != installed {
            Trust::parse(root.ca_pem().as_bytes(), crl.as_bytes(), config::now()).map_err(|why| {
                Fail::new(Exit::Security, format_args!("the published list is invalid: {why}"))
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
                present = renew::install(Path::new("the published file"), &bundle, &self.dir)?.new;
            }
        }

        Ok(std::mem::replace(&mut self.leaf, present) != self.leaf)
    }

    /// Installs what has been published. If that brings no certificate and one is due or `force` is
    /// set, sends a request, once.
    async fn step(&mut self, client: &Client, force: bool) -> Result<State, Fail> {
        let query = CertificateQuery { pin: self.awaited_pin()?.as_bytes().to_vec().into() };
        let mut service = client.renewals_api();
        let published = call(client, service.get_certificate(query)).await?;
        if self.install(&published.certificate, &published.crl)? {
            // The CA recognises a request that it has signed, so one that stays does no harm.
            let _harmless = self.put(client, String::new()).await;
            return Ok(State::Renewed);
        }

        if !force && !self.is_due()? {
            return Ok(State::Current);
        }
        if self.state != Ok(State::Requested) {
            self.put(client, self.sign_request()?).await?;
        }
        Ok(State::Requested)
    }

    fn report(&self) -> (String, Value) {
        let (dir, Leaf { role, serial, not_after, .. }) = (self.dir.root(), &self.leaf);
        let list = enrollment::read_text(&self.dir.crl()).ok();
        let list = list.and_then(|text| Revocations::read(&text).ok());
        let state = match self.state {
            Ok(State::Current) => "current",
            Ok(State::Requested) => "requested",
            Ok(State::Renewed) => "renewed",
            Err(_) => "failed",
        };

        let mut line = format!("{state:<9} {}: {role} until {}", dir.display(), day(*not_after));
        if let Some(Revocations { number, next_update, .. }) = &list {
            line.push_str(&format!(", revocation list {number} until {}", day(*next_update)));
        }
        let fail = self.state.as_ref().err();
        if let Some(Fail { message, hint, .. }) = fail {
            line.push_str(&format!("\n  error: {message}"));
            line.extend(hint.iter().map(|hint| format!("\n  hint: {hint}")));
        }

        let json = json!({
            "dir": dir.to_string_lossy(), "role": role.to_string(), "state": state,
            "serial": serial.to_string(), "not_after": not_after,
            "number": list.as_ref().map(|it| it.number), "next_update": list.map(|it| it.next_update),
            "error": fail.map(|fail| &fail.message),
        });
        (line, json)
    }
}

/// Returns each member's connection. A coordinator's certificate is only for servers, so it shares
/// that of another member of its cluster.
async fn connect_all(members: &[Member]) -> Vec<Result<Client, Fail>> {
    let mut own = Vec::new();
    for member in members {
        own.push(if member.is_coordinator() { None } else { Some(member.connect().await) });
    }
    let shared = |member: &Member| {
        let id = member.cluster.cluster_id.as_str();
        let found = own.iter().flatten().flatten().find(|client| client.cluster_id() == id);
        found.cloned().ok_or_else(|| {
            Fail::new(Exit::Usage, "a coordinator's certificate cannot open a connection")
                .hint("also pass the directory of a node, an operator or a client that can connect")
        })
    };
    own.iter()
        .zip(members)
        .map(|(it, member)| it.clone().unwrap_or_else(|| shared(member)))
        .collect()
}

pub(super) async fn run(context: &Context, args: &CertRenewArgs) -> Result<Reply, Fail> {
    let mut members =
        args.dirs.iter().map(|dir| Member::open(dir)).collect::<Result<Vec<_>, _>>()?;
    let clients = connect_all(&members).await;
    for (member, client) in members.iter_mut().zip(&clients) {
        member.state = match client {
            Ok(client) => member.step(client, args.force).await,
            Err(fail) => Err(fail.clone()),
        };
    }
    let is_waiting = |member: &Member| member.state == Ok(State::Requested);
    if let Some(seconds) = args.wait.filter(|_| members.iter().any(is_waiting)) {
        context.output.note(
            "the requests are sent; waiting for the CA's operator to publish the certificates",
        );
        let (_spinner, started) = (Progress::spinner(context.output, "waiting"), Instant::now());
        while members.iter().any(is_waiting) && started.elapsed().as_secs() < seconds {
            sleep(POLL_INTERVAL).await;
            for (member, client) in members.iter_mut().zip(&clients) {
                let (true, Ok(client)) = (is_waiting(member), client) else { continue };
                match member.step(client, args.force).await {
                    // The request outlasts a restart of the coordinator.
                    Err(fail) if fail.exit == Exit::Unavailable => {}
                    state => member.state = state,
                }
            }
        }
    }

    let (mut lines, rows): (Vec<String>, Vec<Value>) = members.iter().map(Member::report).unzip();
    let mut exit = Exit::Done;
    if members.iter().any(is_waiting) {
        lines.push("Run this command again once the CA's operator has run `quorate cert fetch`, `sign` and `publish`.".to_owned());
        exit = args.wait.map_or(exit, |_| Exit::Waiting);
    }
    let failed = members.iter().find_map(|member| member.state.as_ref().err());
    let reply = Reply::new(lines.join("\n"), json!({"holders": rows}));
    Ok(reply.exit(failed.map_or(exit, |fail| fail.exit)))
}
