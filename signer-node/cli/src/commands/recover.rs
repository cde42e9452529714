//! `quorate-node recover`: the operator names the policy of a node that is catching up.
//!
//! A restored node signs only once its peers vouch for its policy. If too few of them can, its
//! operator names the policy's hash and supplies the governance records from files. The records go
//! to the running node in pages, through its inbox on this host.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use quorate_policy::{records::RecordId, statement::SignedStatement};
use quorate_proto::v1::{Record, Records};
use quorate_signer_node::engine::recovery::request::{Answer, ENDING, Outcome, Request};
use serde_json::json;

use crate::{
    args::RecoverArgs,
    backup::records,
    disk,
    fail::{Exit, Fail},
    inbox::deliver,
    output::{Output, Reply},
};

/// The time for which the command waits for other nodes to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn run(output: Output, args: &RecoverArgs) -> Result<Reply, Fail> {
    let mut pages = Request::pages(gather(output, args)?).into_iter();
    let mut request = Request {
        id: [0; 16],
        policy: RecordId::from_bytes(*args.policy.as_bytes()),
        without: args.without.iter().copied().collect(),
        page: 0,
        is_last: false,
        records: Records::default(),
    };
    getrandom::fill(&mut request.id).map_err(Fail::failed)?;

    output.note("waiting for the node to compare its records with those of the other nodes");
    let mut waiting_since = None;
    let Answer { outcome, lines } = loop {
        request.records = pages.next().unwrap_or_default();
        request.is_last = pages.len() == 0;
        let no_spinner = Box::new(|_: &str| -> Box<dyn Send> { Box::new(()) });
        let text = deliver(no_spinner, &args.config, ENDING, &request.encode()).await?;
        let answer = Answer::decode(&text).ok_or_else(|| {
            Fail::failed("the node's answer cannot be read").hint("use the same build as the node")
        })?;

        request.page = request.page.saturating_add(1);
        match answer.outcome {
            Outcome::Received => {}
            // Some peers have not reported yet, so the node is asked again.
            Outcome::Incomplete => {
                let since = waiting_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= REPORT_TIMEOUT {
                    break answer;
                }
            }
            _ => break answer,
        }
    };

    let exit = match outcome {
        Outcome::Done => {
            let human =
                lines.join("\n") + "\n`quorate node status` shows what the node still waits for.";
            return Ok(Reply::new(
                human,
                json!({"policy": args.policy.to_string(), "notes": lines}),
            ));
        }
        Outcome::Incomplete => Exit::Unavailable,
        Outcome::Received | Outcome::Refused => Exit::Conflict,
    };
    Err(Fail::new(exit, "the node has not recovered, and nothing was changed")
        .hint(lines.join(". ")))
}

/// Reads the files of the command line as one set of records.
fn gather(output: Output, args: &RecoverArgs) -> Result<Records, Fail> {
    if !args.statements.is_empty() {
        return signed_policy(&args.files, &args.statements);
    }

    let mut all = Records::default();
    for path in &args.files {
        let files = if path.is_dir() { records::newest_in(path) } else { vec![path.clone()] };
        if files.is_empty() {
            output.must_see(&format!("{} has no .records file", path.display()));
        }
        for file in files {
            output.note(&format!("using {}", file.display()));
            let Records { records, testimonies } = records::read(&file)?;
            all.records.extend(records);
            all.testimonies.extend(testimonies);
        }
    }

    // Every node's file has much the same records.
    all.records
        .sort_unstable_by(|a, b| (&a.document, &a.statements).cmp(&(&b.document, &b.statements)));
    all.records.dedup();
    Ok(all)
}

fn signed_policy(files: &[PathBuf], statements: &[PathBuf]) -> Result<Records, Fail> {
    let [document] = files else {
        return Err(Fail::new(Exit::Usage, "--statement takes exactly one policy document")
            .hint("pass records files without --statement"));
    };

    let read = |path: &PathBuf| {
        let bytes = disk::read(path, disk::POLICY_FILE)?;
        let invalid = |error| Fail::invalid(format_args!("{}: {error}", path.display()));
        SignedStatement::decode(&bytes).map_err(invalid).map(|_| bytes.into())
    };
    let record = Record {
        document: disk::read(document, disk::POLICY_FILE)?.into(),
        statements: statements.iter().map(read).collect::<Result<_, _>>()?,
    };
    Ok(Records { records: vec![record], testimonies: Vec::new() })
}
