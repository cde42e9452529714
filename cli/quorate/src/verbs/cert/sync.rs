//! `quorate cert renew`: sends this host's renewal requests through the coordinator, and installs
//! the certificates and the revocation list that come back.

use std::time::Duration;

use quorate_client::{Client, Options};
use quorate_founding::{authority::format_time, enrollment, host::RenewingHolder};
use quorate_proto::v1::{CertificateQuery, RenewalSlot};
use quorate_tls::{identity::Leaf, pki::Revocations};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::exchange::call;
use crate::{
    args::setup::CertRenewArgs,
    context::Context,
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

/// The renewal of the certificate in one directory of this host.
struct Renewal {
    holder: RenewingHolder,
    client: Result<Client, Fail>,
    state: Result<State, Fail>,
}

pub(super) async fn run(context: &Context, args: &CertRenewArgs) -> Result<Reply, Fail> {
    let holders = args.dirs.iter().map(|dir| RenewingHolder::open(dir));
    let mut renewals = connect_all(holders.collect::<Result<_, _>>()?).await;
    for renewal in &mut renewals {
        renewal.state = renewal.step(args.force).await;
    }

    if let Some(seconds) = args.wait
        && renewals.iter().any(Renewal::is_waiting)
    {
        context.output.note(
            "the requests are sent; waiting for the CA's operator to publish the certificates",
        );
        let _spinner = Progress::spinner(context.output, "waiting");
        wait(&mut renewals, seconds, args.force).await;
    }

    let (mut lines, rows): (Vec<String>, Vec<Value>) = renewals.iter().map(Renewal::report).unzip();
    let is_waiting = renewals.iter().any(Renewal::is_waiting);
    if is_waiting {
        lines.push("Run this command again once the CA's operator has run `quorate cert fetch`, `sign` and `publish`.".to_owned());
    }
    let exit = match renewals.iter().find_map(|renewal| renewal.state.as_ref().err()) {
        Some(fail) => fail.exit,
        None if is_waiting && args.wait.is_some() => Exit::Waiting,
        None => Exit::Done,
    };
    Ok(Reply::new(lines.join("\n"), json!({"holders": rows})).exit(exit))
}

async fn wait(renewals: &mut [Renewal], seconds: u64, force: bool) {
    let started = Instant::now();
    while renewals.iter().any(Renewal::is_waiting) && started.elapsed().as_secs() < seconds {
        sleep(POLL_INTERVAL).await;
        for renewal in renewals.iter_mut().filter(|renewal| renewal.is_waiting()) {
            match renewal.step(force).await {
                // The request outlasts a restart of the coordinator.
                Err(fail) if fail.exit == Exit::Unavailable => {}
                state => renewal.state = state,
            }
        }
    }
}

/// Connects each holder. A coordinator's certificate is only for servers, so it shares the
/// connection of another holder of its cluster.
async fn connect_all(holders: Vec<RenewingHolder>) -> Vec<Renewal> {
    let mut renewals = Vec::new();
    for holder in holders {
        let client = connect(&holder).await;
        renewals.push(Renewal { holder, client, state: Ok(State::Current) });
    }

    let clients: Vec<Client> =
        renewals.iter().filter_map(|renewal| renewal.client.clone().ok()).collect();
    for renewal in renewals.iter_mut().filter(|renewal| renewal.holder.is_coordinator()) {
        let cluster_id = renewal.holder.cluster.cluster_id.as_str();
        if let Some(shared) = clients.iter().find(|client| client.cluster_id() == cluster_id) {
            renewal.client = Ok(shared.clone());
        }
    }
    renewals
}

async fn connect(holder: &RenewingHolder) -> Result<Client, Fail> {
    if holder.is_coordinator() {
        return Err(Fail::new(Exit::Usage, "a coordinator's certificate cannot open a connection")
            .hint("also pass the directory of a node, an operator or a client that can connect"));
    }
    let options = Options::new(&holder.dir.cluster(), holder.dir.tls_files());
    Client::connect(&options).await.map_err(|error| {
        Fail::from(error).hint(
            "check that the coordinator runs; if this certificate or revocation list has expired, renew with `quorate cert request`",
        )
    })
}

impl Renewal {
    fn is_waiting(&self) -> bool {
        self.state == Ok(State::Requested)
    }

    /// Stores a request at the coordinator, or withdraws it for `None`.
    async fn put(&self, client: &Client, request: Option<String>) -> Result<(), Fail> {
        // A coordinator's slot is the position of its pin, from 1. Any other holder has slot 0.
        let mut pins = self.holder.cluster.coordinator.pins.iter().zip(1..);
        let own = pins.find(|(pin, _)| *pin == self.holder.leaf.pin.as_bytes());
        let request = request.unwrap_or_default();
        let slot = RenewalSlot { slot: own.map_or(0, |(_, slot)| slot), request };
        let mut service = client.renewals_api();
        call(client, service.put_renewal(slot)).await.map(drop)
    }

    /// Installs what has been published. If that brings no certificate and one is due or `force` is
    /// set, sends a request, once.
    async fn step(&mut self, force: bool) -> Result<State, Fail> {
        let client = &self.client.clone()?;
        let query = CertificateQuery { pin: self.holder.awaited_pin()?.as_bytes().to_vec().into() };
        let mut service = client.renewals_api();
        let published = call(client, service.get_certificate(query)).await?;
        if self.holder.install(&published.certificate, &published.crl)? {
            // The CA recognises a request that it has signed, so one that stays does no harm.
            let _harmless = self.put(client, None).await;
            return Ok(State::Renewed);
        }

        if !force && !self.holder.is_due()? {
            return Ok(State::Current);
        }
        if !self.is_waiting() {
            self.put(client, Some(self.holder.sign_request()?)).await?;
        }
        Ok(State::Requested)
    }

    fn report(&self) -> (String, Value) {
        let dir = self.holder.dir.root();
        let Leaf { role, serial, not_after, .. } = &self.holder.leaf;
        let list = enrollment::read_text(&self.holder.dir.crl()).ok();
        let list = list.and_then(|text| Revocations::read(&text).ok());
        let state = match self.state {
            Ok(State::Current) => "current",
            Ok(State::Requested) => "requested",
            Ok(State::Renewed) => "renewed",
            Err(_) => "failed",
        };

        let mut line =
            format!("{state:<9} {}: {role} until {}", dir.display(), format_time(*not_after));
        if let Some(Revocations { number, next_update, .. }) = &list {
            line.push_str(&format!(
                ", revocation list {number} until {}",
                format_time(*next_update)
            ));
        }
        let fail = self.state.as_ref().err();
        if let Some(Fail { message, hint, .. }) = fail {
            line.push_str(&format!("\n  error: {message}"));
            if let Some(hint) = hint {
                line.push_str(&format!("\n  hint: {hint}"));
            }
        }

        let json = json!({
            "dir": dir.to_string_lossy(), "role": role.to_string(), "state": state,
            "serial": serial.to_string(), "not_after": not_after,
            "number": list.as_ref().map(|list| list.number), "next_update": list.map(|list| list.next_update),
            "error": fail.map(|fail| &fail.message),
        });
        (line, json)
    }
}
