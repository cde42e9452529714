//! `quorate audit evidence`.

use quorate_core::{
    evidence,
    id::PartyIndex,
    identity::IdentityPublic,
    roster::{Member, Roster},
};
use quorate_policy::cluster::ClusterFile;
use serde_json::json;

use crate::{
    args::EvidenceCommand,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

pub(crate) fn run(context: &Context, command: &EvidenceCommand) -> Result<Reply, Fail> {
    let EvidenceCommand::Verify(args) = command;
    let path = &context.common.cluster;
    let cluster = ClusterFile::parse(&bounded::read(path, bounded::CONFIG_FILE)?)
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
    let roster = roster(&cluster)?;
    let bytes = bounded::read(&args.file, bounded::EVIDENCE_FILE)?;
    let text = quorate_client::input::text(&bytes).unwrap_or_default();
    let bytes = hex::decode(text.trim()).ok().filter(|b| !b.is_empty()).unwrap_or(bytes);
    let (node, fault) = evidence::verify(&roster, &bytes).map_err(|e| {
        Fail::new(
            Exit::CheckFailed,
            format_args!("{}: the evidence is invalid: {e}", args.file.display()),
        )
        .hint("do not blame any node on the basis of it")
    })?;
    let index = roster.get(&node).map(|member| member.index.get());
    let human = format!(
        "the evidence is valid\nnode   {} ({node})\nfault  {fault:?}",
        index.map_or_else(|| "?".to_owned(), |i| i.to_string())
    );
    let json = json!({"holds": true, "node": index, "node_id": node.to_string(), "fault": format!("{fault:?}")});
    Ok(Reply::new(human, json))
}

fn roster(cluster: &ClusterFile) -> Result<Roster, Fail> {
    let mut members = Vec::new();
    for node in &cluster.nodes {
        let wrong = |what: &dyn std::fmt::Debug| {
            Fail::invalid(format_args!("node {}: {what:?}", node.index))
        };
        members.push(Member {
            index: PartyIndex::new(node.index).map_err(|e| wrong(&e))?,
            identity: IdentityPublic::from_bytes(&node.identity).map_err(|e| wrong(&e))?,
            exchange: node.exchange,
        });
    }
    Roster::new(members).map_err(|e| Fail::invalid(format_args!("invalid roster: {e:?}")))
}
