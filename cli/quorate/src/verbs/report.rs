//! `quorate audit report`.

use quorate_node_cli::clock::now_ms;
use quorate_policy::{document::Document, time::format_utc};
use quorate_proto::states::{KeyStatus, Stateful as _};
use serde_json::json;

use crate::{
    args::incident::ReportCommand,
    ccss::{self, Facts, Row, STANDARD},
    configuration::Configuration,
    context::Context,
    fail::Fail,
    output::Reply,
    receipt::gather::open_log,
};

const NOTICE: &str = "This report lists evidence and does not certify any requirement: only a certified auditor awards a level, and for your whole system.\nThe cluster's state is as its coordinator reports it.";

pub(super) async fn run(context: &Context, command: ReportCommand) -> Result<Reply, Fail> {
    let ReportCommand::Ccss(hosts) = command;
    let (mut facts, mut unseen) = (Facts::default(), Vec::new());
    for path in &hosts.configs {
        facts.configurations.push(Configuration::read(path)?);
    }
    for dir in &hosts.logs {
        facts.logs.push(open_log(dir)?);
    }
    let named = facts.configurations.iter().filter_map(|one| one.log.as_deref());
    // A configuration may have been copied without its log.
    facts.logs.extend(named.filter_map(|dir| open_log(dir).ok()));
    facts.logs.sort_by(|one, other| one.origin().cmp(other.origin()));
    facts.logs.dedup_by(|one, other| one.origin() == other.origin());

    let client = context.connect("operator").await?;
    let cluster_id = client.cluster_id();
    if let Some(log) = facts.logs.iter().find(|log| log.origin().cluster() != cluster_id) {
        return Err(Fail::invalid(format_args!(
            "{} is a log of another cluster than {cluster_id}",
            log.origin()
        )));
    }
    facts.now_ms = now_ms()?;
    facts.cluster = client.cluster_info().await?;
    facts.keys = client.keys().await?;
    facts.keys.retain(|key| key.is(KeyStatus::Active));
    let policy = client.policy(0).await.map_err(|e| e.to_string());
    match policy.and_then(|info| Document::parse(&info.document).map_err(|e| e.to_string())) {
        Ok(document) => facts.policy = Some(document),
        Err(why) => unseen.push(format!("the policy: {why}")),
    }
    match client.logs().await {
        Ok(list) => facts.listed_logs = list.logs,
        Err(error) => unseen.push(format!("the list of logs: {error}")),
    }
    let nodes = client.cluster().nodes.iter().map(|node| format!("node-{}", node.index));
    for party in nodes.chain(["coordinator".to_owned()]) {
        if facts.configurations.iter().all(|one| one.party != party) {
            unseen.push(format!("the configuration of {party}: pass it with --config"));
        }
        if facts.logs.iter().all(|log| log.origin().party().to_string() != party) {
            unseen.push(format!("the log of {party}: pass a copy with --log"));
        }
    }

    let rows = ccss::rows(&facts);
    let mut human = format!(
        "Evidence for {STANDARD} from cluster {cluster_id} at {}\n{NOTICE}\n",
        format_utc(facts.now_ms)
    );
    human.extend(unseen.iter().map(|what| format!("not seen: {what}\n")));
    for same in rows.chunk_by(|one, next| one.aspect == next.aspect) {
        human.extend(same.first().map(|row| format!("\n{}\n", row.aspect)));
        human.extend(same.iter().map(format_row));
    }
    let json = json!({
        "standard": STANDARD, "cluster_id": cluster_id, "at_ms": facts.now_ms, "notice": NOTICE, "not_seen": unseen, "requirements": rows,
    });
    Ok(Reply::new(human, json))
}

fn format_row(row: &Row) -> String {
    let mut text =
        format!("\n  {} (required from level {})  {}\n", row.id, row.asked_from, row.asks);
    let mut add = |label: &str, line: &str| text.push_str(&format!("    {label:<9}{line}\n"));
    row.built_in.iter().for_each(|line| add("built in", line));
    row.seen.iter().for_each(|line| add("seen", line));
    row.concerns.iter().for_each(|line| add("CONCERN", line));
    add("you add", row.operator_adds);
    text
}
