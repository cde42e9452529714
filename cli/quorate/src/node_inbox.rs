//! Submits governance records to the node on this host, without a coordinator.

use std::path::Path;

use quorate_node_cli::inbox::deliver;
use quorate_proto::v1::Records;
use quorate_signer_node::engine::host::answer::{RecordAnswer, decode_answer};

use crate::{
    context::Context,
    fail::{Exit, Fail},
};

/// Submits records page by page, and returns the node's answer for each record.
pub(crate) async fn deliver_records(
    context: &Context,
    config: &Path,
    ending: &str,
    records: &Records,
) -> Result<Vec<RecordAnswer>, Fail> {
    let pages = quorate_proto::limits::record_pages(records);
    let mut answers = vec![Vec::<RecordAnswer>::new(); pages.len()];

    // A record may depend on one in a later page, so a page with a refusal gets a second try.
    for _pass in 0..pages.len().min(2) {
        for (page, answer) in pages.iter().zip(&mut answers) {
            if !answer.is_empty() && !answer.iter().any(|record| record.outcome.is_failure()) {
                continue;
            }
            let delivered =
                deliver(context.spinner(), config, ending, &prost::Message::encode_to_vec(page))
                    .await
                    .map(|text| decode_answer(&text))
                    .map_err(Fail::from);
            *answer = delivered.map_err(|fail| match (pages.len(), fail.exit) {
                (2.., Exit::Unavailable) => fail.hint(
                    "the node may have received only the older records: run the same command again once it answers",
                ),
                _ => fail,
            })?;
        }
    }

    Ok(answers.concat())
}
