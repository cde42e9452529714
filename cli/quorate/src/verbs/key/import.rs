//! `quorate key import`, in which this process is the dealer.
//!
//! The secret is read, dealt and wiped. It never leaves this process in the clear: each share is
//! encrypted to its member. The command succeeds only if every member has signed that it holds a
//! share of exactly this key.

mod address;
mod address_type;
mod descriptor;
mod extended;
mod format;
mod keystore;
mod mnemonic;
mod secret;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::import::Import;
use quorate_client::{Error, Fix, PublicKey};
use quorate_core::dkg::{DkgCertificate, Setup};
use quorate_core::envelope::Envelope;
use quorate_core::group::{Ed25519, Group, Point, Scalar, Secp256k1};
use quorate_core::id::{Attempt, KeyId, Params, PartyIndex, Purpose, RequestId, Suite};
use quorate_core::identity::IdentityKey;
use quorate_core::import::{Announcement, Dealer};
use quorate_core::roster::{Member, Roster};
use quorate_core::secret::SecretBytes;
use quorate_core::session::{Inbound, Ready, Session as _, Step};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::convert::reshare::roster_of;
use quorate_proto::states::{CeremonyStage, Stateful as _};
use quorate_proto::v1;
use rand_core::UnwrapErr;
use serde_json::json;

use self::address::{ImportedKey, KeyAddress};
use self::secret::{Form, ImportedSecret};
use super::{new_key_chains, wait_for_confirmations, withheld_line};
use crate::{
    args::KeyImportArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply},
    verbs::cluster::funding::withheld,
};

/// The timeout of each round.
const ROUND_MS: u64 = 60_000;
/// The interval at which deadlines are checked.
const TICK: Duration = Duration::from_millis(200);

/// The warning shown at every import.
const WARNING: &str = "WARNING: this key has been in one place. Every remaining copy - files, backups, the machine it was created on, this terminal's history - can still sign alone, whatever the policy says. Move the funds to a generated key as soon as you can.";

/// A note for someone who imports a seed.
const SCALAR: &str = "The nodes share the scalar that SHA-512 derives from the seed, not the seed itself: an export yields this scalar, which most wallets do not accept.";

pub(super) async fn run(context: &Context, args: &KeyImportArgs) -> Result<Reply, Fail> {
    let purpose = Purpose::parse(&args.key.scheme)
        .ok_or_else(|| Fail::invalid("the scheme must be ed25519, ecdsa or bip340"))?;
    let imported = secret::read(args, purpose)?;
    let public_key = match purpose.suite() {
        Suite::Ed25519 => public_key::<Ed25519>(&imported.secret)?,
        Suite::Secp256k1 => public_key::<Secp256k1>(&imported.secret)?,
    };

    let known = ImportedKey {
        purpose,
        public_key: &public_key,
        chain_code: imported.chain_code,
        wallet: &imported.wallet,
    };
    let matched = expected(args, &known, imported.form)?;
    if let Some(note) = &imported.wallet.note {
        context.output.must_see(&format!("note: {note}"));
    }
    if args.dry_run {
        return Ok(dry_run(args, &known, imported.form, matched.as_ref()));
    }

    let cluster =
        ClusterFile::parse(&bounded::read(&context.common.cluster, bounded::CONFIG_FILE)?)
            .map_err(Fail::invalid)?;
    let roster = committee(&cluster, &args.key.nodes)?;
    let threshold = args
        .key
        .threshold
        .map_or(cluster.threshold, |threshold| u16::try_from(threshold).unwrap_or(u16::MAX));
    let parties = u16::try_from(roster.len()).unwrap_or(u16::MAX);
    let params = Params::new(threshold, parties).map_err(Fail::invalid)?;

    context.output.must_see(WARNING);
    let from_stdin =
        [&args.secret_file, &args.seed_file, &args.mnemonic_file, &args.passphrase_file]
            .into_iter()
            .flatten()
            .any(|file| file == Path::new("-"));
    if args.expect_address.is_none() && !from_stdin && address::is_interactive() {
        known.confirm()?;
    }

    let client = context.connect("operator").await?;
    let identity = Arc::new(IdentityKey::generate(&mut UnwrapErr(getrandom::SysRng)));
    let announcement = Announcement {
        dealer: identity.public(),
        public_key: public_key.clone(),
        chain_code: imported.chain_code,
    };
    let request = v1::CreateKeyRequest {
        name: args.key.name.clone(),
        scheme: args.key.scheme.clone(),
        threshold: u32::from(threshold),
        nodes: args.key.nodes.clone(),
        import: Some(v1::Import {
            dealer: announcement.dealer.as_bytes().to_vec().into(),
            public_key: announcement.public_key.clone().into(),
            chain_code: announcement.chain_code.to_vec().into(),
        }),
    };

    let progress = Progress::spinner(context.output, "dealing the key to its nodes");
    let mut import = client.begin_import(request).await?;
    let setup = Setup {
        roster: roster.clone(),
        me: identity.public().node_id(),
        purpose,
        params,
        request_id: RequestId::from_bytes(import.request_id()).named(&args.key.name),
        attempt: Attempt(0),
        pairs: std::collections::BTreeMap::new(),
    };

    let rng = &mut UnwrapErr(getrandom::SysRng);
    let ImportedSecret { secret, form, .. } = imported;
    let now = std::time::Instant::now();
    let started = Dealer::start(setup, announcement.clone(), secret, identity, rng, 0, ROUND_MS);
    let (mut dealer, step) = started.map_err(|error| Fail::invalid(error.to_string()))?;
    let mut certificate = send_step(&import, step).await?;

    let end = loop {
        let elapsed = u64::try_from(now.elapsed().as_millis()).unwrap_or(u64::MAX);
        let due = dealer.deadline_ms().is_some_and(|deadline| deadline <= elapsed);
        if certificate.is_none() && due {
            let step = dealer.tick(elapsed).map_err(|error| broken(&error))?;
            certificate = send_step(&import, step).await?;
        }

        let Ok(told) = tokio::time::timeout(TICK, import.next()).await else {
            continue;
        };
        let told = told?.ok_or_else(|| {
            Fail::new(
                Exit::Unavailable,
                "the import ended before every node had confirmed its share",
            )
        })?;

        if !told.said.is_empty() {
            let step = handle_broadcast(&mut dealer, &roster, told.said.to_vec(), elapsed)?;
            if let Some(step) = step {
                certificate = send_step(&import, step).await?.or(certificate);
            }
        } else if told.is(CeremonyStage::Active) {
            break told;
        } else {
            progress.message(&format!("import: {}", told.stage));
        }
    };

    let key = verify_outcome(&end, certificate.as_ref(), &announcement)?;
    progress.message("import: the nodes are replacing the shares that the dealer knows");
    let refreshed = refreshed(&client, &args.key.name).await?;
    let info = wait_for_confirmations(&client, &args.key.name).await?;
    drop(progress);

    let (is_fit, chains) = new_key_chains(context, &client, &info, &key).await;
    let refusal = chains.as_ref().err().map(withheld);
    let address_lines =
        if chains.is_ok() { known.lines() } else { withheld_line(refusal.as_deref()) };
    let addresses = if chains.is_ok() { known.json() } else { json!([]) };
    let chain_code = chains.is_ok().then(|| hex::encode(key.chain_code()));

    let next = if refreshed {
        "The dealt shares have been replaced. Next, sign a small payment with the key. Keep the secret until that payment is confirmed on chain, then destroy every copy."
            .to_owned()
    } else {
        format!(
            "The shares have not been replaced yet; the cluster keeps trying. See: quorate key show {}",
            args.key.name
        )
    };

    let key_id = hex::encode(key.id());
    let mut human = format!(
        "key         {}\nkey id      {key_id}\nscheme      {}\nthreshold   {threshold}\npublic key  {}\n{address_lines}\n{WARNING}\n\n{next}",
        args.key.name,
        args.key.scheme,
        hex::encode(key.bytes()),
    );
    if purpose == Purpose::Ed25519 && form != Form::Scalar {
        human.push_str(&format!("\n\n{SCALAR}"));
    }

    let json = json!({
        "name": args.key.name, "key_id": key_id, "scheme": args.key.scheme, "threshold": threshold, "imported": true, "refreshed": refreshed,
        "public_key": hex::encode(key.bytes()), "chain_code": chain_code, "warning": WARNING,
        "addresses": addresses, "addresses_withheld": refusal, "read_as": form.as_str(), "fit_for_funds": is_fit,
    });
    Ok(Reply::new(human, json))
}

/// Waits for the nodes' automatic refresh of the shares. Returns false on timeout.
async fn refreshed(client: &quorate_client::Client, name: &str) -> Result<bool, Fail> {
    let until = tokio::time::Instant::now()
        .checked_add(Duration::from_millis(ROUND_MS))
        .unwrap_or_else(tokio::time::Instant::now);
    while tokio::time::Instant::now() < until {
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
    let security = |why: &str| Fail::new(Exit::Security, why.to_owned());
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

fn broken(error: &quorate_core::Error) -> Fail {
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
        Err(error) => Err(broken(&error)),
    }
}

/// The nodes that get shares, in cluster order, with party indexes 1, 2 and so on.
fn committee(cluster: &ClusterFile, nodes: &[u32]) -> Result<Roster, Fail> {
    let all = roster_of(cluster).map_err(|error| Fail::invalid(error.to_string()))?;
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

fn public_key<G: Group>(secret: &SecretBytes<32>) -> Result<Vec<u8>, Fail> {
    let scalar = Scalar::<G>::decode("secret", secret.expose_secret());
    let scalar = scalar.map_err(|_| not_a_scalar())?;
    if scalar.is_zero() {
        return Err(not_a_scalar());
    }
    Ok(Point::mul_base(&scalar).encode().as_slice().to_vec())
}

fn not_a_scalar() -> Fail {
    Fail::invalid("the secret is not a scalar below the order of this curve").hint(
        "Ed25519 wallets store a seed: pass it, or the wallet's whole key file, with --seed-file",
    )
}

/// Finds the address of `--expect-address`, if that was given.
fn expected(
    args: &KeyImportArgs,
    known: &ImportedKey<'_>,
    form: Form,
) -> Result<Option<KeyAddress>, Fail> {
    let Some(expected) = args.expect_address.as_deref().map(str::trim) else {
        return Ok(None);
    };
    if let Some(matched) = known.find(expected) {
        return Ok(Some(matched));
    }

    let fail = known.mismatch(expected);
    let is_seed = form == Form::Scalar
        && known.purpose == Purpose::Ed25519
        && secret::as_seed(args).is_some_and(|public_key| {
            let known = ImportedKey { public_key: &public_key, ..*known };
            known.find(expected).is_some()
        });
    if is_seed {
        return Err(fail.hint(
            "the address matches if these digits are a seed: pass the file with --seed-file",
        ));
    }
    Err(fail)
}

/// Describes the key that would be imported.
fn dry_run(
    args: &KeyImportArgs,
    known: &ImportedKey<'_>,
    form: Form,
    matched: Option<&KeyAddress>,
) -> Reply {
    let public_key = hex::encode(known.public_key);
    let first_addresses = known.first_addresses();
    let mut human = format!(
        "public key  {public_key}\n{}{}read as     {}\n\n",
        matched.map(|matched| matched.line("matched")).unwrap_or_default(),
        known.lines(),
        form.as_str(),
    );
    if matched.is_none() && !first_addresses.is_empty() {
        human.push_str(
            "Compare `first` with the old wallet's first receiving address. `address` is that of the key itself, which most wallets do not show.\n\n",
        );
    }
    human.push_str(&format!(
        "To allow it, write\n  import = \"{} {public_key}\"\ninto node.toml of every node that \
         is to hold it, above the first [section], and restart these nodes.",
        args.key.name,
    ));
    match (form, known.purpose) {
        (Form::Scalar, Purpose::Ed25519) => human.push_str(
            "\n\nIf this is not the address that you expect, the digits are a seed: pass the file with --seed-file.",
        ),
        (_, Purpose::Ed25519) => human.push_str(&format!("\n\n{SCALAR}")),
        _ => {}
    }

    let json = json!({
        "public_key": public_key, "dry_run": true, "addresses": known.json(), "read_as": form.as_str(),
        "first_addresses": first_addresses, "matched_address": matched,
    });
    Reply::new(human, json)
}
