//! `quorate setup host`: creates all parties of one host, and the file of their requests.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use quorate_node_cli::{clock::now_ms, commands::init::StoreKind};
use quorate_policy::id::PrincipalId;
use serde_json::{Value, json};

use super::keys;
use crate::{
    args::setup::{PartyArgs, SetupCoordinatorArgs, SetupHostArgs, SetupPersonArgs},
    enrollment::{HostDir, HostRequests, Request, read_text},
    fail::{Exit, Fail},
    output::Reply,
    verbs::{cert::holders::check_name, relayer::init::create_relayer},
};

pub(super) fn run(args: &SetupHostArgs) -> Result<Reply, Fail> {
    let party = |name: &PrincipalId| PartyArgs {
        name: name.clone(),
        cluster_id: args.cluster_id.clone(),
        dir: None,
        out: None,
    };
    let names = check_names(args)?;
    let host_name = names.first().map_or("", |name| name.as_str());
    let file = format!("{host_name}.requests");
    let unfinished = PathBuf::from(format!("{host_name}.unfinished"));
    // This list of the parties exists from before the first key until the file is written.
    let list = unfinished.join("parties");
    if let Ok(begun) = read_text(&list)
        && !Path::new(&file).exists()
    {
        let mut names = names.clone();
        names.retain(|name| begun.lines().any(|line| line == name.as_str()));
        set_aside(&names, &unfinished)?;
    }

    for name in &names {
        let party = party(name);
        keys::unused_request_path(&party)?;
        if party.dir().symlink_metadata().is_ok() {
            return Err(Fail::write(party.dir(), &ErrorKind::AlreadyExists.into()));
        }
    }

    fs::create_dir_all(&unfinished).map_err(|error| Fail::write(&unfinished, &error))?;
    HostDir::replace(&list, &Vec::from_iter(names.iter().map(|name| name.as_str())).join("\n"))?;
    let finish = || fs::remove_file(&list).and_then(|()| fs::remove_dir(&unfinished));

    let mut created = Vec::new();
    let mut host = HostRequests { requests: Vec::new(), fragments: Vec::new() };
    // First, because it checks its endpoints before it writes.
    if let Some(name) = &args.relayer {
        let (fragment, request) =
            create_relayer(&party(name), &args.endpoints).inspect_err(|_| {
                // A refused endpoint leaves nothing behind.
                if !party(name).dir().exists() {
                    let _ = finish();
                }
            })?;
        host.fragments.push(fragment);
        created.push(request);
    }
    if let (Some(name), Some(address)) = (&args.coordinator, &args.address) {
        let (party, address, listen) = (party(name), address.clone(), args.listen.clone());
        let coordinator = SetupCoordinatorArgs { party, address, listen, postgres: None };
        created.push(keys::coordinator(&coordinator)?.into_json());
    }
    let kind = if args.join { StoreKind::Joining(args.policy) } else { StoreKind::Founding };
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
        host.requests.push(Request::read(&HostDir::open(party(name).dir())?.request())?);
    }
    host.write(Path::new(&file))?;

    let mut reply = reply(&created, &file, kind);
    if finish().is_err() {
        let folder = unfinished.display();
        reply = reply.line(&format!("{folder} has unused keys of an interrupted run; delete it."));
    }
    Ok(reply)
}

/// Moves what an interrupted run left of these parties into `unfinished`. It deletes nothing, and
/// leaves a party that has a certificate.
fn set_aside(names: &[&PrincipalId], unfinished: &Path) -> Result<(), Fail> {
    let stamp = now_ms()?;
    for name in names {
        let dir = PathBuf::from(name.as_str());
        if HostDir::open(&dir).is_ok_and(|party| party.certificate().exists()) {
            continue;
        }

        for left in [dir, PathBuf::from(format!("{name}.request"))] {
            if left.symlink_metadata().is_ok() {
                let aside = unfinished.join(format!("{stamp}-{}", left.display()));
                fs::rename(&left, &aside).map_err(|error| Fail::write(&aside, &error))?;
            }
        }
    }
    Ok(())
}

/// Returns the parties' names, the node's first. A mistake must not leave half of them behind, so
/// all are checked before the first is created.
fn check_names(args: &SetupHostArgs) -> Result<Vec<&PrincipalId>, Fail> {
    let holders = args.governor.iter().chain(&args.backend).chain(&args.operator);
    holders.clone().try_for_each(|name| check_name(name.as_str()))?;

    let mut names = Vec::new();
    for name in args.node.iter().chain(&args.coordinator).chain(holders).chain(&args.relayer) {
        if names.contains(&name) {
            return Err(Fail::new(Exit::Usage, format_args!("two parties are named {name}"))
                .hint("give every party its own name"));
        }
        names.push(name);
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
        let [word, name, code] = ["party", "name", "code"].map(|it| text(it).unwrap_or_default());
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
         When the founding file comes back, run\n  quorate setup accept {answer}{}",
        kind.advice()
    ));
    Reply::new(human, json!({"parties": parties, "file": file}))
}
