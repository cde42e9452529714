//! `quorate node enroll`: adds a node to the cluster file, and certifies it.

use quorate_founding::authority::{ClusterDir, EnrollOptions, Enrolled};
use serde_json::json;

use super::found;
use crate::{args::NodeEnrollArgs, context::Context, fail::Fail, output::Reply, verbs::cert};

pub(in crate::verbs) fn run(context: &Context, args: &NodeEnrollArgs) -> Result<Reply, Fail> {
    let ca = cert::open(context, &args.place)?;
    let (entry, enrolled) = ca.enroll(EnrollOptions {
        from: args.from.as_deref(),
        code: args.code,
        recovery_key: args.recovery_key.as_deref(),
        policy: args.policy,
        minority_threshold: args.minority_threshold,
        days: args.days,
    })?;
    let identity = hex::encode(entry.identity);

    let reply = match enrolled {
        Enrolled::FoundingFile { request, file, out, certificate } => {
            let who_runs = "The new host accepts first, and then\nreads it out to the others, who add a --dir for each installed service and each person:";
            found::reply(&file, &out, None, who_runs)
                .field("code", request.code_text().into())
                .field("certificate", certificate.to_string_lossy().into())
        }
        Enrolled::Certificate(signed, out) => cert::sign::reply(&ca, &signed, &out)?
            .field("dir", ca.layout.root().to_string_lossy().into())
            .field("cluster", ca.layout.cluster().to_string_lossy().into()),
        Enrolled::Directory => describe_directory(&ca, entry.index, &identity, args),
    };
    Ok(reply.field("index", entry.index.into()).field("identity", identity.into()))
}

fn describe_directory(ca: &ClusterDir, index: u16, identity: &str, args: &NodeEnrollArgs) -> Reply {
    let layout = &ca.layout;
    let then = if args.from.is_some() {
        format!(
            "Its identity must be the one that `node init` printed on its host: {identity}\n\
             Then copy the files of the node's directory into the one that `node init` wrote, and run `quorate install` with that."
        )
    } else {
        format!(
            "Then move the node's directory to its host and run `quorate install` with it, or start\n  quorate node run --config {}",
            layout.node_config(index).display()
        )
    };

    let human = format!(
        "wrote node {index} to {} and added it to {}\nCopy the cluster file into the service directory on every other host, and restart the coordinator and the nodes one at a time.\n{then}",
        layout.node(index).display(),
        layout.cluster().display(),
    );
    Reply::new(human, json!({"dir": layout.node(index), "cluster": layout.cluster()}))
}
