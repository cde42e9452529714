//! `quorate audit reserves`: creates and verifies proofs of reserves.

use std::{io, path::Path, time::Duration};

use quorate_chain_common::initiator::Initiator;
use quorate_client::{Client, RequestId};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{
        Document,
        units::{
            Units,
            format::{format_amount, network_unit},
        },
    },
};
use quorate_watcher::{
    ChainReserves, FundedAddresses, PendingSignature, ProofOutcome, RESERVES_STATEMENT,
    ReserveProof, ReserveReport, is_provable,
};
use serde_json::{Value, json};

use super::{
    decide::names::confirmed_policy,
    transfer::{active_policy, open_initiator},
};
use crate::{
    args::reserves::{ReservesCommand, ReservesProveArgs, ReservesVerifyArgs},
    bounded,
    context::Context,
    disk, endpoints,
    fail::{Exit, Fail},
    output::{Progress, Reply, printable},
};

/// The size limit of a proof.
const PROOF_FILE: u64 = 256 << 20;
/// The most problems or requests in the text output. The JSON output has all.
const MAX_LISTED: usize = 20;

pub(super) async fn run(context: &Context, command: ReservesCommand) -> Result<Reply, Fail> {
    match command {
        ReservesCommand::Prove(args) => prove(context, &args).await,
        ReservesCommand::Verify(args) => verify(context, &args).await,
    }
}

async fn prove(context: &Context, args: &ReservesProveArgs) -> Result<Reply, Fail> {
    if args.out.symlink_metadata().is_ok() {
        return Err(Fail::write(&args.out, &io::ErrorKind::AlreadyExists.into()));
    }

    let (id, key) = open_initiator(context, &args.initiator)?;
    let initiator = Initiator { id, key };
    let client = context.connect("client").await?;
    let funded = find_funded(context, &client, args).await?;

    let steps = u64::try_from(funded.count()).unwrap_or(u64::MAX).saturating_mul(2);
    let bar = Progress::bar(context.output, steps, "signing");
    let request = (args.challenge.as_str(), Duration::from_secs(args.wait));
    let outcome = funded.sign(&client, &initiator, request, &|| bar.step()).await?;
    drop(bar);

    let reply = match outcome {
        ProofOutcome::Complete(proof, request) => {
            save(&proof, signing_policy(&client, request).await.as_ref(), args)?
        }
        ProofOutcome::Pending(pending) => waiting(&pending, funded.count()),
        ProofOutcome::Denied(wallet, error) => {
            let message = format!("the ownership message of {wallet} was not signed: {error}");
            return Err(Fail::new(Exit::Denied, message).hint(
                "the wallet needs `message` in its `kinds` and a rule that allows that kind; or select other wallets with --wallet",
            ));
        }
    };

    let notes = omissions(&funded, args);
    let left_out = funded.left_out.iter().map(|(id, why)| json!({"wallet": id, "reason": why}));
    let reply = reply.field("left_out", left_out.collect());
    let reply = reply.field("partly_read", json!(funded.partly_read));
    Ok(notes.iter().fold(reply, |reply, note| reply.line(note)))
}

/// Returns the policy if the nodes confirm it in their summaries of an ownership message.
async fn signing_policy(client: &Client, request: Option<RequestId>) -> Option<Document> {
    confirmed_policy(client, &client.review_with_readings(request?).await.ok()?).await
}

async fn find_funded(
    context: &Context,
    client: &Client,
    args: &ReservesProveArgs,
) -> Result<FundedAddresses, Fail> {
    let policy = active_policy(client).await?;
    let mut wallets = Vec::new();
    for id in &args.wallets {
        wallets.push(client.reported_wallet(id).await?);
    }
    if wallets.is_empty() {
        wallets = client.reported_wallets().await?;
    }

    let chains = wallets.iter().filter_map(|wallet| Chain::parse(&wallet.chain).ok());
    let access =
        endpoints::open(&args.endpoints, &chains.filter(|chain| is_provable(*chain)).collect())?;

    let spinner = Progress::spinner(context.output, "deriving addresses");
    let on_chain = |chain, count| spinner.message(&format!("reading {count} addresses on {chain}"));
    let selection =
        (wallets.as_slice(), usize::try_from(args.deposit_addresses).unwrap_or(usize::MAX));
    let funded = FundedAddresses::read(client, &policy, &access, selection, &on_chain).await;
    let funded = funded.map_err(endpoints::failure)?;

    if funded.count() == 0 {
        let mut causes = omissions(&funded, args);
        causes.push("on EVM chains and Solana, funds count once their block is final".to_owned());
        return Err(Fail::invalid("no funded address found").hint(causes.join("; ")));
    }
    Ok(funded)
}

fn omissions(funded: &FundedAddresses, args: &ReservesProveArgs) -> Vec<String> {
    let left_out = funded.left_out.iter().map(|(id, why)| format!("left out wallet {id}: {why}"));
    let count = args.deposit_addresses;
    let partly_read = funded.partly_read.iter().map(|id| {
        format!("read only the first {count} deposit addresses of {id} (--deposit-addresses)")
    });
    left_out.chain(partly_read).collect()
}

fn save(
    proof: &ReserveProof,
    policy: Option<&Document>,
    args: &ReservesProveArgs,
) -> Result<Reply, Fail> {
    let report = ReserveReport::offline(proof, Some(&args.challenge));
    if let Some(problem) = report.problems.first() {
        return Err(Fail::new(
            Exit::CheckFailed,
            format_args!("the new proof is invalid: {problem}"),
        )
        .hint("check that the RPC endpoints are in sync, then try again"));
    }

    let mut bytes = serde_json::to_vec_pretty(proof).map_err(Fail::failed)?;
    bytes.push(b'\n');
    if !u64::try_from(bytes.len()).is_ok_and(|size| size <= PROOF_FILE) {
        return Err(Fail::invalid("the proof is larger than a verifier accepts")
            .hint("select fewer wallets with --wallet"));
    }
    disk::write_new(&args.out, &bytes)?;

    let file = args.out.display().to_string();
    let reply = summary(format!("wrote {file}"), proof, &report, policy).field("file", file.into());
    Ok(reply.field("complete", true.into()))
}

fn waiting(pending: &[PendingSignature], total: usize) -> Reply {
    let lines: Vec<_> = pending
        .iter()
        .map(|signature| format!("{}  {}", signature.request, signature.wallet))
        .collect();
    let human = format!(
        "{} of {total} messages are not signed yet:\n{}\nno file was written; once they are approved, run the same command again to continue",
        pending.len(),
        listed(&lines)
    );
    let object = |signature: &PendingSignature| json!({"request_id": signature.request.to_string(), "wallet": signature.wallet});
    let pending: Value = pending.iter().map(object).collect();
    Reply::new(human, json!({"complete": false, "pending": pending})).exit(Exit::Waiting)
}

async fn verify(context: &Context, args: &ReservesVerifyArgs) -> Result<Reply, Fail> {
    let text = quorate_client::input::text(&bounded::read(&args.file, PROOF_FILE)?);
    let proof =
        text.ok_or_else(|| "it is not text".to_owned()).and_then(|text| ReserveProof::parse(&text));
    let proof = proof.map_err(|cause| {
        let file = args.file.display();
        let cause = printable(&cause);
        Fail::invalid(format_args!("{file} is not a proof of reserves: {cause}"))
            .hint("pass the file that `quorate audit reserves prove` wrote")
    })?;
    let policy = args.policy.as_deref().map(read_policy).transpose()?;

    let spinner = Progress::spinner(context.output, "verifying signatures");
    let mut report = ReserveReport::offline(&proof, Some(&args.challenge));
    let checks_balances = report.problems.is_empty() && !args.signatures_only;
    if checks_balances {
        let access = endpoints::open(&args.endpoints, &report.chains.keys().copied().collect())?;
        let on_chain = |chain| spinner.message(&format!("verifying balances on {chain}"));
        report.compare(&access, &on_chain).await.map_err(endpoints::failure)?;
    }

    let reply = if !report.problems.is_empty() {
        let human = format!("the proof is NOT valid:\n{}", listed(&report.problems));
        Reply::new(human, json!({"challenge": proof.challenge()})).exit(Exit::CheckFailed)
    } else if checks_balances {
        summary(
            "the signatures and balances are valid".to_owned(),
            &proof,
            &report,
            policy.as_ref(),
        )
    } else {
        let headline =
            "the signatures are valid; the balances below are claims and were NOT verified";
        summary(headline.to_owned(), &proof, &report, policy.as_ref())
    };

    Ok(reply
        .field("valid", report.problems.is_empty().into())
        .field("balances_checked", checks_balances.into())
        .field("challenge_checked", true.into())
        .field("problems", json!(report.problems)))
}

fn read_policy(path: &Path) -> Result<Document, Fail> {
    Document::parse(&bounded::read(path, bounded::POLICY_FILE)?).map_err(|error| {
        Fail::invalid(format_args!("{} is not a policy: {error}", path.display()))
            .hint("pass the cluster's policy, or leave out --policy")
    })
}

/// Formats a total. A token keeps its address, because only that is proven.
fn total(policy: Option<&Document>, chain: Chain, asset: Asset, amount: Amount) -> String {
    match policy.filter(|policy| network_unit(policy, chain, asset).is_some()) {
        None => Units::new(&[], [chain]).format(asset, amount),
        Some(policy) if asset == Asset::Native => format_amount(policy, chain, asset, amount),
        Some(policy) => format!("{} ({asset})", format_amount(policy, chain, asset, amount)),
    }
}

fn summary(
    headline: String,
    proof: &ReserveProof,
    report: &ReserveReport,
    policy: Option<&Document>,
) -> Reply {
    let mut lines = vec![headline, format!("challenge: {}", printable(proof.challenge()))];
    let mut chains = Vec::new();
    for (chain, reserves) in &report.chains {
        lines.push(format!("{chain}: {}", position(reserves)));
        let mut totals = Vec::new();
        for (asset, amount) in &reserves.totals {
            lines.push(format!("  {}", total(policy, *chain, *asset, *amount)));
            totals.push(json!({"asset": asset.to_string(), "amount": amount.to_string()}));
        }
        chains.push(json!({
            "chain": chain.to_string(), "addresses": reserves.addresses(), "block": reserves.block(),
            "block_hash": reserves.block_hash(), "newest_block": reserves.newest_block, "totals": totals,
        }));
    }
    lines.push(RESERVES_STATEMENT.to_owned());
    let object =
        json!({"challenge": proof.challenge(), "statement": RESERVES_STATEMENT, "chains": chains});
    Reply::new(lines.join("\n"), object)
}

/// Describes the addresses and the block of a chain's totals.
fn position(reserves: &ChainReserves) -> String {
    let count = reserves.addresses();
    let block = reserves.block();
    let addresses = if count == 1 { "1 address".to_owned() } else { format!("{count} addresses") };
    match (reserves.block_hash(), reserves.newest_block) {
        (Some(hash), Some(newest)) => {
            format!("{addresses} at block {block} ({hash}); the newest block is {newest}")
        }
        (Some(hash), None) => format!("{addresses} at block {block} ({hash})"),
        (None, Some(newest)) => format!(
            "{addresses} with at least these balances now (slot {newest}); past balances (slot {block}) cannot be verified"
        ),
        (None, None) => format!("{addresses} at slot {block}"),
    }
}

fn listed(items: &[String]) -> String {
    let mut lines: Vec<String> =
        items.iter().take(MAX_LISTED).map(|item| format!("  {item}")).collect();
    if let Some(more @ 1..) = items.len().checked_sub(MAX_LISTED) {
        lines.push(format!("  and {more} more; --json lists all"));
    }
    lines.join("\n")
}
