//! `quorate policy export` and `import`: all governance records as one file.

use std::time::Duration;

use prost::Message as _;
use quorate_policy::records::GovernanceAttestation;
use quorate_recover::records::read;
use serde_json::json;

use super::policy_reply;
use crate::{
    args::{PolicyExportArgs, PolicyImportArgs},
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Progress, Reply},
};

/// The timeout for one page. The coordinator verifies it and waits for every node to do the same.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn export(context: &Context, args: &PolicyExportArgs) -> Result<Reply, Fail> {
    let client = context.dial("operator", PAGE_TIMEOUT).await?;
    let records = client.records().await?;
    disk::write_new(&args.out, &records.encode_to_vec())?;

    let count = records.records.len();
    let attestations =
        records.testimonies.iter().filter_map(|bytes| GovernanceAttestation::decode(bytes).ok());
    let nodes = attestations.filter(|attestation| !attestation.is_page()).count();
    let mut human = format!(
        "wrote {}: {count} records, attested by {nodes} nodes\nIt contains no secret; export again after every change of the policy or the address book.",
        args.out.display()
    );
    let needed = client.cluster_info().await?.threshold;
    if u64::try_from(nodes).is_ok_and(|nodes| nodes < u64::from(needed)) {
        human.push_str(&format!(
            "\nWARNING: {needed} nodes must attest, or the file cannot restore anything later. Export again when that many are connected."
        ));
    }
    let json = json!({"file": args.out, "records": count, "testimonies": nodes});
    Ok(Reply::new(human, json))
}

pub(super) async fn import(context: &Context, args: &PolicyImportArgs) -> Result<Reply, Fail> {
    let records = read(&args.file)?;
    let client = context.dial("operator", PAGE_TIMEOUT).await?;
    let _progress = Progress::spinner(context.output, "importing the records");
    let info = client.import_records(records).await.map_err(|error| {
        let fail = Fail::from(error);
        match fail.exit {
            Exit::Unavailable => fail.hint(
                "the import may be incomplete, with an older policy in force and later freezes missing: \
                 keep the backends stopped and run the same command again",
            ),
            _ => fail,
        }
    })?;
    Ok(policy_reply(&info))
}
