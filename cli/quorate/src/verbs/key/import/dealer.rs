//! Deals a secret to the nodes of a new key, through the coordinator.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_client::{Client, Error, Fix, PublicKey, import::Import};
use quorate_core::{
    dkg::{DkgCertificate, Setup},
    envelope::Envelope,
    id::{Attempt, KeyId, Params, PartyIndex, RequestId},
    identity::IdentityKey,
    import::{Announcement, Dealer},
    roster::{Member, Roster},
    secret::SecretBytes,
    session::{Inbound, Ready, Session as _, Step},
};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::{
    convert::reshare::roster_of,
    states::{CeremonyStage, Stateful as _},
    v1,
};
use quorate_recover::import::ImportedKey;
use rand_core::UnwrapErr;

use crate::{
    args::KeyImportArgs,
    fail::{Exit, Fail},
    output::Progress,
};

/// The timeout of each round.
const ROUND_MS: u64 = 60_000;
/// The interval at which deadlines are checked.
const TICK: Duration = Duration::from_millis(200);

/// The nodes that get shares, and their threshold.
pub(super) struct Committee {
    roster: Roster,
    pub(super) params: Params,
}

impl Committee {
    pub(super) fn new(cluster: &ClusterFile, args: &KeyImportArgs) -> Result<Self, Fail> {
        let roster = select_nodes(cluster, &args.key.nodes)?;
        let threshold = match args.key.threshold {
            Some(threshold) => u16::try_from(threshold).unwrap_or(u16::MAX),
            None => cluster.threshold,
        };
        let parties = u16::try_from(roster.len()).unwrap_or(u16::MAX);
        Ok(Self { roster, params: Params::new(threshold, parties).map_err(Fail::invalid)? })
    }
}

/// Deals the secret, and returns the key once every member has certified its share.
pub(super) async fn deal(
    client: &Client,
    args: &KeyImportArgs,
    committee: &Committee,
    key: &ImportedKey<'_>,
    secret: SecretBytes<32>,
    progress: &Progress,
) -> Result<PublicKey, Fail> {
    let identity = Arc::new(IdentityKey::generate(&mut UnwrapErr(getrandom::SysRng)));
    let announcement = Announcement {
        dealer: identity.public(),
        public_key: key.public_key.to_vec(),
        chain_code: key.chain_code,
    };
    let request = v1::CreateKeyRequest {
        name: args.key.name.clone(),
        scheme: args.key.scheme.clone(),
        threshold: u32::from(committee.params.threshold()),
        nodes: args.key.nodes.clone(),
        import: Some(v1::Import {
            dealer: announcement.dealer.as_bytes().to_vec().into(),
            public_key: announcement.public_key.clone().into(),
            chain_code: announcement.chain_code.to_vec().into(),
        }),
    };
    let mut import = client.begin_import(request).await?;

    let setup = Setup {
        roster: committee.roster.clone(),
        me: identity.public().node_id(),
        purpose: key.purpose,
        params: committee.params,
        request_id: RequestId::from_bytes(import.request_id()).named(&args.key.name),
        attempt: Attempt(0),
        pairs: BTreeMap::new(),
    };
    let rng = &mut UnwrapErr(getrandom::SysRng);
    let begun = Instant::now();
    let started = Dealer::start(setup, announcement.clone(), secret, identity, rng, 0, ROUND_MS);
    let (mut dealer, step) = started.map_err(Fail::invalid)?;
    let mut certificate = send_step(&import, step).await?;

    loop {
        let elapsed_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let is_due = dealer.deadline_ms().is_some_and(|deadline| deadline <= elapsed_ms);
        if certificate.is_none() && is_due {
            let step = dealer.tick(elapsed_ms).map_err(|error| import_failed(&error))?;
            certificate = send_step(&import, step).await?;
        }

        let Ok(update) = tokio::time::timeout(TICK, import.next()).await else { continue };
        let update = update?.ok_or_else(|| {
            Fail::new(
                Exit::Unavailable,
                "the import ended before every node had confirmed its share",
            )
        })?;

        // An update carries either a member's broadcast, in `said`, or a new stage.
        if !update.said.is_empty() {
            let broadcast = update.said.to_vec();
            if let Some(step) =
                handle_broadcast(&mut dealer, &committee.roster, broadcast, elapsed_ms)?
            {
                certificate = send_step(&import, step).await?.or(certificate);
            }
        } else if update.is(CeremonyStage::Active) {
            return verify_outcome(&update, certificate.as_ref(), &announcement);
        } else {
            progress.message(&format!("import: {}", update.stage));
        }
    }
}

/// Waits for the nodes' automatic refresh of the shares. Returns false on timeout.
pub(super) async fn wait_for_refresh(client: &Client, name: &str) -> Result<bool, Fail> {
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_millis(ROUND_MS) {
        if client.key(name).await?.epoch > 0 {
            return Ok(true);
        }
        tokio::time::sleep(TICK).await;
    }
    Ok(false)
}

/// Checks that every member signed the certificate, and that the coordinator reports the certified
/// key.
fn verify_outcome(
    end: &v1::DkgProgress,
    certificate: Option<&DkgCertificate>,
    announced: &Announcement,
) -> Result<PublicKey, Fail> {
    let security = |why: &str| Fail::new(Exit::Security, why);
    let key = PublicKey::decode(&end.public_package)?;
    let certificate = certificate
        .ok_or_else(|| security("the dealer received no certificate signed by all nodes"))?;
    if certificate.key_id() != KeyId::from_bytes(key.id()) {
        return Err(security("the nodes certified a different key"));
    }
    if key.bytes() != announced.public_key || *key.chain_code() != announced.chain_code {
        return Err(security("the reported public key or chain code does not match the secret"));
    }
    Ok(key)
}

fn import_failed(error: &quorate_core::Error) -> Fail {
    Fail::new(Exit::Unavailable, format!("the import failed: {error}"))
}

/// Sends a step's messages, and returns the certificate once it is complete.
async fn send_step(
    import: &Import,
    step: Step<DkgCertificate>,
) -> Result<Option<DkgCertificate>, Fail> {
    let Ready::Now(effects) = step.split() else {
        return Err(Fail::new(Exit::Failed, "internal error: the dealer asked to persist state"));
    };
    for outbound in effects.send {
        match import.say(outbound.bytes).await {
            // The import has ended meanwhile; the stream reports how.
            Ok(()) | Err(Error::Fix(Fix::Unknown { .. })) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(effects.output)
}

/// Handles a member's broadcast. Its signature identifies the sender.
fn handle_broadcast(
    dealer: &mut Dealer,
    roster: &Roster,
    bytes: Vec<u8>,
    now_ms: u64,
) -> Result<Option<Step<DkgCertificate>>, Fail> {
    let Ok(envelope) = Envelope::open(roster, &bytes) else {
        return Ok(None);
    };
    let from = envelope.header().from;
    match dealer.handle(Inbound { from, bytes }, now_ms) {
        Ok(step) => Ok(Some(step)),
        Err(quorate_core::Error::Rejected(_)) => Ok(None),
        Err(error) => Err(import_failed(&error)),
    }
}

/// The nodes that get shares, in cluster order, with party indexes 1, 2 and so on.
fn select_nodes(cluster: &ClusterFile, nodes: &[u32]) -> Result<Roster, Fail> {
    let all = roster_of(cluster).map_err(Fail::invalid)?;
    let asked = |index: &PartyIndex| nodes.is_empty() || nodes.contains(&u32::from(index.get()));
    let chosen: Vec<_> = all.by_index().filter(|(index, _)| asked(index)).collect();
    if !nodes.is_empty() && chosen.len() != nodes.len() {
        return Err(Fail::invalid("the nodes must be distinct indexes from the cluster file"));
    }

    let member = |(index, (_, node)): (u16, &(PartyIndex, _))| {
        let index = PartyIndex::new(index).ok()?;
        Some(Member { index, ..*all.get(node)? })
    };
    let members: Option<Vec<Member>> = (1..).zip(&chosen).map(member).collect();
    members
        .and_then(|members| Roster::new(members).ok())
        .ok_or_else(|| Fail::invalid("a key needs 2 to 32 nodes"))
}
