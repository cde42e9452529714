//! `quorate key import`, in which this process is the dealer.
//!
//! The secret is read, dealt and wiped. It never leaves this process in the clear: each share is
//! encrypted to its member. The command succeeds only if every member has signed that it holds a
//! share of exactly this key.

mod dealer;
mod secret;

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use quorate_core::{hd::chain_code_from_secret, id::Purpose};
use quorate_policy::cluster::ClusterFile;
use quorate_recover::import::{CHECK_HINT, Form, ImportedKey, ImportedSecret, KeyAddress};
use serde_json::{Value, json};

use self::dealer::Committee;
use super::{NewKeyFunding, check_new_key, wait_for_confirmations, withheld_line};
use crate::{
    args::KeyImportArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply},
    verbs::cluster::funding::withheld,
};

/// The warning shown at every import.
const WARNING: &str = "WARNING: this key has been in one place. Every remaining copy - files, backups, the machine it was created on, this terminal's history - can still sign alone, whatever the policy says. Move the funds to a generated key as soon as you can.";

/// A note for someone who imports a seed.
const SCALAR: &str = "The nodes share the scalar that SHA-512 derives from the seed, not the seed itself: an export yields this scalar, which most wallets do not accept.";

/// A note for someone who imports a key without a chain code.
const NEW_CHILDREN: &str = "note: if Quorate 0.2.0 or earlier has imported this key, its deposit and change addresses stay the same only with --zero-chain-code";

pub(super) async fn run(context: &Context, args: &KeyImportArgs) -> Result<Reply, Fail> {
    let purpose = Purpose::parse(&args.key.scheme)
        .ok_or_else(|| Fail::invalid("the scheme must be ed25519, ecdsa or bip340"))?;
    let imported = secret::read(args, purpose)?;
    let public_key = imported.public_key(purpose)?;
    let chain_code = choose_chain_code(context, args, &imported)?;
    let ImportedSecret { secret, form, wallet, .. } = imported;
    let known = ImportedKey { purpose, public_key: &public_key, chain_code, wallet: &wallet };

    let matched = find_expected_address(args, &known, form)?;
    if let Some(note) = &wallet.note {
        context.output.must_see(&format!("note: {note}"));
    }
    if args.dry_run {
        return Ok(dry_run(args, &known, form, matched.as_ref()));
    }

    let cluster = bounded::read(&context.common.cluster, bounded::CONFIG_FILE)?;
    let committee = Committee::new(&ClusterFile::parse(&cluster).map_err(Fail::invalid)?, args)?;
    context.output.must_see(WARNING);
    let can_prompt =
        !secret::reads_stdin(args) && io::stdin().is_terminal() && io::stderr().is_terminal();
    if args.expect_address.is_none() && can_prompt {
        confirm_address(&known)?;
    }

    let client = context.connect("operator").await?;
    let progress = Progress::spinner(context.output, "dealing the key to its nodes");
    let key = dealer::deal(&client, args, &committee, &known, secret, &progress).await?;
    progress.message("import: the nodes are replacing the shares that the dealer knows");
    let refreshed = dealer::wait_for_refresh(&client, &args.key.name).await?;
    let info = wait_for_confirmations(&client, &args.key.name).await?;
    drop(progress);

    let NewKeyFunding { is_fit, chains } = check_new_key(context, &client, &info, &key).await;
    let refusal = chains.as_ref().err().map(withheld);
    let (lines, addresses) = match &refusal {
        None => (address_lines(&known), address_objects(&known)),
        Some(cause) => (withheld_line(Some(cause.as_str())), json!([])),
    };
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

    let threshold = committee.params.threshold();
    let key_id = hex::encode(key.id());
    let mut human = format!(
        "key         {}\nkey id      {key_id}\nscheme      {}\nthreshold   {threshold}\npublic key  {}\n{lines}\n{WARNING}\n\n{next}",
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

fn choose_chain_code(
    context: &Context,
    args: &KeyImportArgs,
    imported: &ImportedSecret,
) -> Result<[u8; 32], Fail> {
    match (imported.chain_code, args.zero_chain_code) {
        (Some(own), false) => Ok(own),
        (Some(_), true) => {
            Err(Fail::invalid("--zero-chain-code applies only to a key without a chain code")
                .hint("leave it out; this file determines its child keys"))
        }
        (None, false) => {
            context.output.note(NEW_CHILDREN);
            Ok(chain_code_from_secret(imported.secret.expose_secret()))
        }
        (None, true) => Ok([0; 32]),
    }
}

/// Asks the user to compare the address, when no expected address was given.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn confirm_address(key: &ImportedKey<'_>) -> Result<(), Fail> {
    let failed = |error: io::Error| Fail::failed(format_args!("failed to prompt: {error}"));
    let prompt = format!(
        "{}Compare with the wallet that the key comes from. Type `yes` if it shows one of these: ",
        address_lines(key)
    );
    io::stderr().write_all(prompt.as_bytes()).map_err(failed)?;

    let mut answer = String::new();
    io::stdin().lock().take(1024).read_line(&mut answer).map_err(failed)?;
    if answer.trim() == "yes" {
        return Ok(());
    }
    Err(Fail::new(Exit::Interrupted, "nothing was imported")
        .hint(format_args!("{CHECK_HINT}; --dry-run shows the address")))
}

/// A line for each of the old wallet's first addresses, and for each address of the key itself.
fn address_lines(key: &ImportedKey<'_>) -> String {
    let mut lines: String =
        key.first_addresses().iter().map(|first| address_line("first", first)).collect();
    for own in key.own_addresses() {
        lines.push_str(&format!("address     {} ({})\n", own.address, own.chain));
    }
    lines
}

fn address_line(label: &str, KeyAddress { chain, address, path }: &KeyAddress) -> String {
    format!("{label:<12}{address} ({chain}, {path})\n")
}

fn address_objects(key: &ImportedKey<'_>) -> Value {
    let object = |own: KeyAddress| json!({"chain": own.chain, "address": own.address});
    key.own_addresses().into_iter().map(object).collect()
}

/// Finds the address of `--expect-address`, if that was given.
fn find_expected_address(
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

    let fail = Fail::from(known.mismatch(expected));
    if (ImportedKey { chain_code: [0; 32], ..*known }).find(expected).is_some() {
        return Err(
            fail.hint("an earlier import gave the key this address: pass --zero-chain-code")
        );
    }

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
        matched.map(|matched| address_line("matched", matched)).unwrap_or_default(),
        address_lines(known),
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
        "public_key": public_key, "dry_run": true, "addresses": address_objects(known), "read_as": form.as_str(),
        "first_addresses": first_addresses, "matched_address": matched,
    });
    Reply::new(human, json)
}
