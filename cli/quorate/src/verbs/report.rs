//! `quorate audit report`.

use quorate_evidence::ccss::{self, Facts, Row, STANDARD};
use quorate_policy::time::format_utc;
use serde_json::json;

use crate::{args::incident::ReportCommand, context::Context, fail::Fail, output::Reply};

const NOTICE: &str = "This report lists evidence and does not certify any requirement: only a certified auditor awards a level, and for your whole system.\nThe cluster's state is as its coordinator reports it.";

pub(super) async fn run(context: &Context, command: ReportCommand) -> Result<Reply, Fail> {
    let ReportCommand::Ccss(hosts) = command;
    let mut facts = Facts::read(&hosts.configs, &hosts.logs)?;
    let client = context.connect("operator").await?;
    facts.add_cluster(&client).await?;

    let cluster_id = client.cluster_id();
    let rows = ccss::rows(&facts);
    let mut human = format!(
        "Evidence for {STANDARD} from cluster {cluster_id} at {}\n{NOTICE}\n",
        format_utc(facts.now_ms)
    );
    human.extend(facts.unseen.iter().map(|what| format!("not seen: {what}\n")));
    for same in rows.chunk_by(|row, next| row.aspect == next.aspect) {
        human.extend(same.first().map(|row| format!("\n{}\n", row.aspect)));
        human.extend(same.iter().map(format_row));
    }
    let json = json!({
        "standard": STANDARD, "cluster_id": cluster_id, "at_ms": facts.now_ms, "notice": NOTICE, "not_seen": facts.unseen, "requirements": rows,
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
