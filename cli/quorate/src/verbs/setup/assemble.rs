//! `quorate setup assemble`: writes the cluster file of request files, and shows how to sign them.

use quorate_founding::{
    founders::{Assembly, Quorums, assemble},
    layout::Layout,
};
use serde_json::json;

use crate::{
    args::setup::SetupAssembleArgs,
    fail::Fail,
    output::{Reply, shell_word},
};

pub(super) fn run(args: &SetupAssembleArgs) -> Result<Reply, Fail> {
    let quorums = Quorums {
        threshold: args.threshold,
        minority_threshold: args.minority_threshold,
        genesis_min: args.genesis_min,
    };
    let layout = Layout::new(&args.out);
    let Assembly { cluster, parties, is_at_ca } =
        assemble(&args.requests, args.from.as_deref(), quorums, &layout)?;

    let mut human = format!(
        "wrote {} for cluster {} with {} nodes and threshold {}",
        layout.cluster().display(),
        cluster.cluster_id,
        cluster.nodes.len(),
        cluster.threshold,
    );
    let policy = args.genesis_min.map(|_| layout.policy().display().to_string());
    if let Some(policy) = &policy {
        human.push_str(&format!(", and the draft {policy}"));
    }
    let copy = if is_at_ca { "" } else { "Copy cluster.toml into the CA's directory. " };
    human.push_str(&format!(
        "\n{copy}The CA's operator confirms each request code with its owner, and signs. `quorate cert sign` takes the files of all new parties at once, or one at a time:\n"
    ));

    let mut rows = Vec::new();
    for (path, (request, grant)) in args.requests.iter().zip(parties) {
        let word = request.party.word();
        let name = request.name.as_str();
        let code = request.code_text();
        let grant = format!("--{} {}", grant.kind, grant.name);
        human.push_str(&format!(
            "{word:<12} {name:<16} request code {code}\n  quorate cert sign {} {grant} --dir CA_DIR\n",
            shell_word(path)
        ));
        rows.push(
            json!({"party": word, "name": name, "file": path.to_string_lossy(), "code": code}),
        );
    }

    let json = json!({
        "cluster_id": cluster.cluster_id.as_str(), "cluster": layout.cluster().to_string_lossy(),
        "policy": policy, "parties": rows,
    });
    Ok(Reply::new(human, json))
}
