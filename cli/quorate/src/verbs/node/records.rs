//! `quorate node order` and `accept`: deliver governance records to the node on this host,
//! bypassing the coordinator.

use quorate_policy::records::GovernanceRecord;
use quorate_proto::v1::{self, Records};
use quorate_recover::records::read;
use quorate_signer_node::host;
use serde_json::json;

use crate::{
    args::NodeRecordArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    node_inbox::deliver_records,
    output::Reply,
    people, terminal,
};

pub(super) async fn order(context: &Context, args: &NodeRecordArgs) -> Result<Reply, Fail> {
    deliver(context, args, host::JUDGED).await
}

pub(super) async fn order_despite_suspension(
    context: &Context,
    args: &NodeRecordArgs,
) -> Result<Reply, Fail> {
    for record in &gather(args)?.records {
        let record = governance_record(record)?;
        let signers: Vec<&str> =
            record.statements().iter().map(|statement| statement.person()).collect();
        let kind = record.kind().first_line();
        let id = record.id();
        let signers = signers.join(", ");
        context.output.must_see(&format!("{kind} {id}, signed by {signers}"));
    }
    context.output.must_see("This node will count suspended keys. Confirm with each signer, over another channel, that they signed this record.");
    deliver(context, args, host::DESPITE_SUSPENSION).await
}

pub(super) async fn accept(context: &Context, args: &NodeRecordArgs) -> Result<Reply, Fail> {
    for record in governance_records(&gather(args)?)? {
        context.output.must_see(&format!("{} {}", record.kind().first_line(), record.id()));
    }
    context.output.must_see("This node will apply these records as if it had verified them itself. Compare them with those of another node, and have the `loosen` quorum confirm the hash of each policy version.");
    terminal::confirm(args.yes, "accept")?;
    deliver(context, args, host::VOUCHED).await
}

fn gather(args: &NodeRecordArgs) -> Result<Records, Fail> {
    let statements = args.statements.iter().map(|path| people::read_statement(path));
    let statements = statements.map(|signed| signed.map(|signed| signed.encode().into()));
    let statements = statements.collect::<Result<Vec<_>, Fail>>()?;
    let document = match &args.file {
        Some(file) if statements.is_empty() => return Ok(read(file)?),
        Some(file) => bounded::read(file, bounded::POLICY_FILE)?,
        None => Vec::new(),
    };
    Ok(Records {
        records: vec![v1::Record { document: document.into(), statements }],
        testimonies: Vec::new(),
    })
}

fn governance_records(records: &Records) -> Result<Vec<GovernanceRecord>, Fail> {
    records.records.iter().map(governance_record).collect()
}

fn governance_record(record: &v1::Record) -> Result<GovernanceRecord, Fail> {
    GovernanceRecord::try_from(record).map_err(|failure| Fail::invalid(failure.message))
}

/// The `suffix` of the file's name tells the node how to check the records.
async fn deliver(context: &Context, args: &NodeRecordArgs, suffix: &str) -> Result<Reply, Fail> {
    let records = gather(args)?;
    // Nothing is delivered if one record is malformed.
    governance_records(&records)?;
    let answers = deliver_records(context, &args.config, suffix, &records).await?;
    let lines: Vec<&str> = answers.iter().map(|answer| answer.line.as_str()).collect();
    let outcomes: Vec<&str> = answers.iter().map(|answer| answer.outcome.as_str()).collect();
    let reply = Reply::new(lines.join("\n"), json!({"records": lines, "outcomes": outcomes}));
    if answers.iter().any(|answer| answer.outcome.is_failure()) {
        return Ok(reply.exit(Exit::Denied));
    }
    Ok(reply)
}
