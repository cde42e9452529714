//! `quorate risk`.

use std::{path::Path, time::Duration};

use quorate_client::TransferState;
use quorate_node_cli::{clock::now_ms, config::ConfigFile, service};
use quorate_policy::time::format_utc;
use quorate_risk::{
    AnomalyRule, FlaggedRequest, RiskGate, RiskGateError, RiskGateSettings, RiskReplay,
    RiskReplayQuery, RiskRules,
};
use serde_json::{Map, Value, json};

use crate::{
    args::risk::{RiskCommand, RiskReplayArgs, RiskServeArgs},
    certificate_metrics,
    context::Context,
    device_key,
    fail::Fail,
    output::{Progress, Reply},
    people,
};

const LOADING: &str = "loading the history";
/// The number of flagged payments that the text output lists.
const MAX_LISTED: usize = 50;

pub(super) async fn run(context: &Context, command: RiskCommand) -> Result<Reply, Fail> {
    match command {
        RiskCommand::Serve(args) => {
            let listen = args.metrics;
            let serving = serve_until_stopped(context, args);
            certificate_metrics::serve_during(context, listen, "risk-gate", serving).await
        }
        RiskCommand::Replay(args) => replay(context, args).await,
    }
}

async fn serve_until_stopped(context: &Context, args: RiskServeArgs) -> Result<Reply, Fail> {
    let stop = service::shutdown_signal(false, Duration::ZERO)?;
    tokio::select! {
        served = serve(context, args) => served?,
        () = stop => {}
    }
    Ok(service::stopped())
}

fn read_rules(path: Option<&Path>) -> Result<RiskRules, Fail> {
    let Some(path) = path else {
        let (defaults, _) = RiskRules::examine_text(Path::new(""), "");
        return defaults.ok_or_else(|| Fail::failed("the default rules are invalid"));
    };
    let rules = ConfigFile::trusted(path).and_then(|file| file.strict(RiskRules::examine_text));
    rules.map_err(Fail::from)
}

async fn serve(context: &Context, args: RiskServeArgs) -> Result<(), Fail> {
    device_key::forbid_core_files()?;
    let rules = read_rules(args.rules.rules.as_deref())?;
    let key = people::read_key(&args.gate_key)?;
    let public = hex::encode(key.verifying_key());
    let settings =
        RiskGateSettings { listen: args.listen, key, rules, history_ms: args.rules.history_ms };

    let client = context.connect("client").await?;
    service::start_logging(if context.common.quiet { "warn" } else { "info" })?;
    let spinner = Progress::spinner(context.output, LOADING);
    let progress = |count| spinner.message(&format!("{LOADING}: {count} requests"));
    let gate = RiskGate::bind(client, settings, &progress).await.map_err(failure)?;
    drop(spinner);

    if !gate.is_in_policy() {
        context.output.must_see(&format!(
            "the active policy does not name this gate; set key = \"{public}\" in its [gate] table"
        ));
    }
    context.output.note(&format!("listening on http://{}", gate.address()));
    gate.serve().await;
    Ok(())
}

fn failure(error: RiskGateError) -> Fail {
    match error {
        RiskGateError::Settings(message) => Fail::invalid(message),
        RiskGateError::Cluster(error) => error.into(),
        RiskGateError::Listen(..) => Fail::failed(error).hint("choose another port with --listen"),
    }
}

async fn replay(context: &Context, args: RiskReplayArgs) -> Result<Reply, Fail> {
    let rules = read_rules(args.rules.rules.as_deref())?;
    let since_ms = args.since.ms(now_ms()?);
    let query =
        RiskReplayQuery { since_ms, history_ms: args.rules.history_ms, wallet: args.wallet };
    let client = context.connect("client").await?;
    let spinner = Progress::spinner(context.output, LOADING);
    let progress = |count| spinner.message(&format!("{LOADING}: {count} requests"));
    let replay = RiskReplay::run(&client, &rules, &query, &progress).await?;
    drop(spinner);

    let counts = AnomalyRule::ALL.map(|rule| (rule.as_str().to_owned(), json!(replay.count(rule))));
    let json = json!({
        "since_ms": since_ms,
        "payments": replay.payments,
        "rules": Map::from_iter(counts),
        "flagged": replay.flagged.iter().map(flagged_json).collect::<Vec<_>>(),
        "skipped": replay.skipped,
        "truncated": replay.is_truncated,
    });
    Ok(Reply::new(report(&replay, since_ms), json))
}

fn flagged_json(request: &FlaggedRequest) -> Value {
    let reasons = request.reasons.iter();
    let reasons = reasons.map(|(rule, reason)| json!({ "rule": rule.as_str(), "reason": reason }));
    json!({
        "request": request.id.to_string(),
        "wallet": request.wallet,
        "created_ms": request.created_ms,
        "state": request.state.as_str(),
        "transfer_state": request.transfer_state.map(TransferState::as_str),
        "amounts": request.amounts,
        "reasons": reasons.collect::<Vec<_>>(),
    })
}

fn report(replay: &RiskReplay, since_ms: u64) -> String {
    let mut lines = Vec::new();
    let flagged = replay.flagged.len();
    for request in replay.flagged.iter().skip(flagged.saturating_sub(MAX_LISTED)) {
        let FlaggedRequest { id, wallet, created_ms, amounts, reasons, .. } = request;
        let state = request.transfer_state.map_or(request.state.as_str(), TransferState::as_str);
        let time = format_utc(*created_ms);
        let amounts = amounts.join(", ");
        lines.push(format!("{time}  {wallet}  {amounts}  {state}  {id}"));
        lines.extend(reasons.iter().map(|(rule, text)| format!("  {}: {text}", rule.as_str())));
    }
    if flagged > MAX_LISTED {
        lines.push(format!("These are the newest {MAX_LISTED}; --json lists all."));
    }

    let since = format_utc(since_ms);
    lines.push(format!("{flagged} of {} payments since {since} are flagged", replay.payments));
    lines.extend(
        AnomalyRule::ALL.map(|rule| format!("  {:<16}{}", rule.as_str(), replay.count(rule))),
    );
    if replay.skipped > 0 {
        lines.push(format!("Skipped, as the active policy cannot decode them: {}", replay.skipped));
    }
    if replay.is_truncated {
        lines.push("The history is too long; its oldest requests were left out.".to_owned());
    }
    lines.join("\n")
}
