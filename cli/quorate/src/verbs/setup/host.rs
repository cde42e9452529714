//! `quorate setup host`: creates all parties of one host, and the file of their requests.

use std::path::Path;

use quorate_founding::{
    authority::check_name,
    enrollment::HostRequests,
    host::{HostDir, Unfinished},
};
use quorate_node_cli::commands::init::StoreKind;
use quorate_policy::id::PrincipalId;
use serde_json::{Value, json};

use super::keys;
use crate::{
    args::setup::{PartyArgs, SetupCoordinatorArgs, SetupHostArgs, SetupPersonArgs},
    fail::{Exit, Fail},
    output::Reply,
    verbs::relayer::init::create_relayer,
};

pub(super) fn run(args: &SetupHostArgs) -> Result<Reply, Fail> {
    let party = |name: &PrincipalId| PartyArgs {
        name: name.clone(),
        cluster_id: args.cluster_id.clone(),
        dir: None,
        out: None,
    };
    let names = check_names(args)?;
    let host_name = names.first().copied().unwrap_or_default();
    let file = format!("{host_name}.requests");
    let unfinished = Unfinished::begin(host_name, &names, Path::new(&file))?;

    let mut created = Vec::new();
    let mut host = HostRequests { requests: Vec::new(), fragments: Vec::new() };
    // First, because it checks its endpoints before it writes.
    if let Some(name) = &args.relayer {
        let (fragment, request) =
            create_relayer(&party(name), &args.endpoints).inspect_err(|_| {
                // A refused endpoint leaves nothing behind.
                if !party(name).dir().exists() {
                    let _ = unfinished.finish();
                }
            })?;
        host.fragments.push(fragment);
        created.push(request);
    }
    if let (Some(name), Some(address)) = (&args.coordinator, &args.address) {
        let coordinator = SetupCoordinatorArgs {
            party: party(name),
            address: address.clone(),
            listen: args.listen.clone(),
            postgres: None,
        };
        created.push(keys::coordinator(&coordinator)?.into_json());
    }
    let kind = match args.policy {
        Some(policy) if args.join => StoreKind::Joining(policy),
        _ => StoreKind::Founding,
    };
    if let Some(name) = &args.node {
        created.push(keys::node(&party(name), kind)?.into_json());
    }
    for name in &args.governor {
        let person = SetupPersonArgs { party: party(name), ssh_key: None };
        created.push(keys::governor(&person)?.into_json());
    }
    for name in &args.backend {
        created.push(keys::backend(&party(name))?.into_json());
    }
    for name in &args.operator {
        created.push(keys::operator(&party(name))?.into_json());
    }

    for name in names {
        host.requests.push(HostDir::open(Path::new(name))?.read_request()?);
    }
    host.write(Path::new(&file))?;

    let mut reply = reply(&created, &file, kind);
    if unfinished.finish().is_err() {
        let folder = unfinished.folder.display();
        reply = reply.line(&format!("{folder} has unused keys of an interrupted run; delete it."));
    }
    Ok(reply)
}

/// Returns the parties' names, the node's first. A mistake must not leave half of them behind, so
/// all are checked before the first is created.
fn check_names(args: &SetupHostArgs) -> Result<Vec<&str>, Fail> {
    let holders = args.governor.iter().chain(&args.backend).chain(&args.operator);
    holders.clone().try_for_each(|name| check_name(name.as_str()))?;

    let mut names = Vec::new();
    for name in args.node.iter().chain(&args.coordinator).chain(holders).chain(&args.relayer) {
        if names.contains(&name.as_str()) {
            return Err(Fail::new(Exit::Usage, format_args!("two parties are named {name}"))
                .hint("give every party its own name"));
        }
        names.push(name.as_str());
    }
    if names.len() > HostRequests::MAX_PARTIES {
        let message = format!("a host has at most {} parties", HostRequests::MAX_PARTIES);
        return Err(Fail::new(Exit::Usage, message).hint("create the others with a second command"));
    }
    Ok(names)
}

fn reply(parties: &[Value], file: &str, kind: StoreKind) -> Reply {
    let mut human = String::new();
    for party in parties {
        let text = |field| party.get(field).and_then(Value::as_str);
        let [word, name, code] =
            ["party", "name", "code"].map(|field| text(field).unwrap_or_default());
        human.push_str(&format!("{word:<12} {name:<16} request code {code}\n"));
        if let Some(code) = text("check_code") {
            human.push_str(&format!("{:<29} check code   {code}\n", ""));
        }

        let warnings = party.get("warnings").and_then(Value::as_array).into_iter().flatten();
        for warning in warnings.filter_map(Value::as_str) {
            human.push_str(&format!("warning      {warning}\n"));
        }
    }

    let (command, answer) = match kind {
        StoreKind::Founding => (
            "`quorate setup found`.\nA founding needs none of the codes above",
            "cluster.founding".to_owned(),
        ),
        StoreKind::Joining(_) => (
            "`quorate node enroll`,\nand read out the node's request code",
            Path::new(file).with_extension("founding").display().to_string(),
        ),
    };
    human.push_str(&format!(
        "Each party's keys are in the directory of its name, which is secret and must stay on this machine.\n\
         Send the public {file} to the CA's operator for {command}.\n\
         When the founding file comes back, run\n  quorate setup accept {answer}"
    ));
    Reply::new(human, json!({"parties": parties, "file": file}))
}
