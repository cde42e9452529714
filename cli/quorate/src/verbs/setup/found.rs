//! `quorate setup found`: the CA writes the founding file.

use std::path::Path;

use quorate_founding::{authority::found, enrollment::FoundingFile, founders::Quorums};
use quorate_node_cli::commands::backup::recipient;

use crate::{
    args::setup::SetupFoundArgs,
    fail::Fail,
    output::{Reply, shell_word},
    verbs::policy::change::acknowledgements::no_spare_warning,
};

pub(super) fn run(args: &SetupFoundArgs) -> Result<Reply, Fail> {
    let recovery_key = recipient(&args.recovery_key)?;
    let quorums = Quorums {
        threshold: Some(args.threshold),
        minority_threshold: args.minority_threshold,
        genesis_min: Some(args.genesis_min),
    };
    let file = found(&args.dir, &args.requests, quorums, recovery_key, args.days, &args.out)?;

    let command = "quorate policy acknowledgements majority --draft policy.toml";
    let warning = no_spare_warning(file.root.cluster.nodes.len(), args.threshold, command);
    Ok(reply(&file, &args.out, warning, "Each host runs"))
}

/// Describes a founding file. `who_runs` introduces the command that accepts it.
pub(super) fn reply(
    file: &FoundingFile,
    out: &Path,
    warning: Option<String>,
    who_runs: &str,
) -> Reply {
    let warning_line =
        warning.as_ref().map(|text| format!("warning      {text}\n")).unwrap_or_default();
    let human = format!(
        "{}\n{warning_line}fingerprint  {}\n\
         Send the public {} to every host. Then meet on one call, with a holder of the\n\
         recovery key's printed pages, and read out the fingerprint. {who_runs}\n  \
         quorate setup accept {}",
        file.host_lines().join("\n"),
        file.fingerprint(),
        out.display(),
        shell_word(out)
    );
    Reply::new(human, file.json())
        .field("file", out.to_string_lossy().into())
        .field("warnings", warning.into_iter().collect())
}
