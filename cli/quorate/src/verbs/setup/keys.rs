//! The first step of `quorate setup`: each party creates its keys and its request file.

use std::path::{Path, PathBuf};

use quorate_founding::{
    authority::create_authority,
    enrollment::{Party, Request},
    host::NewParty,
};
use quorate_node_cli::commands::init::StoreKind;
use quorate_policy::credential::CredentialKey;
use serde_json::json;

use crate::{
    args::setup::{PartyArgs, SetupCaArgs, SetupCoordinatorArgs, SetupPersonArgs},
    fail::Fail,
    output::{Reply, shell_word},
};

pub(super) fn authority(args: &SetupCaArgs) -> Result<Reply, Fail> {
    let cluster_id = create_authority(&args.dir, args.cluster_id.clone(), args.days)?;
    let next = match args.cluster_id {
        Some(_) => {
            "Copy the cluster file into this directory. Every party needs a new certificate, and accepts it with `quorate setup accept --new-ca`."
        }
        None => "Tell every party this id, for `quorate setup … --cluster-id`.",
    };
    let human = format!(
        "created the CA in {}; its ca/ca.key is secret and must stay on this machine\n\
         cluster id   {cluster_id}\n{next}",
        args.dir.display()
    );
    Ok(Reply::new(
        human,
        json!({"cluster_id": cluster_id.as_str(), "dir": args.dir.to_string_lossy()}),
    ))
}

pub(super) fn node(args: &PartyArgs, kind: StoreKind) -> Result<Reply, Fail> {
    let party = new_party(args);
    Ok(reply(&party, &party.node(kind)?))
}

pub(super) fn restored_node(args: &PartyArgs, index: u16, from: &Path) -> Result<Reply, Fail> {
    let party = new_party(args);
    Ok(reply(&party, &party.restored_node(index, from)?))
}

pub(super) fn coordinator(args: &SetupCoordinatorArgs) -> Result<Reply, Fail> {
    let party = new_party(&args.party);
    let request =
        party.coordinator(&args.address, args.listen.as_ref(), args.postgres.as_deref())?;
    Ok(reply(&party, &request))
}

pub(super) fn governor(args: &SetupPersonArgs) -> Result<Reply, Fail> {
    let party = new_party(&args.party);
    Ok(reply(&party, &party.governor(args.ssh_key.as_deref())?))
}

pub(super) fn approver(args: &SetupPersonArgs) -> Result<Reply, Fail> {
    let party = new_party(&args.party);
    let request = party.approver(args.ssh_key.as_deref())?;
    Ok(reply(&party, &request).line(&policy_hint(&party, " --group GROUP")))
}

pub(super) fn backend(args: &PartyArgs) -> Result<Reply, Fail> {
    let party = new_party(args);
    Ok(reply(&party, &party.backend()?).line(&policy_hint(&party, " --machine")))
}

pub(super) fn operator(args: &PartyArgs) -> Result<Reply, Fail> {
    let party = new_party(args);
    Ok(reply(&party, &party.operator()?))
}

pub(in crate::verbs) fn new_party(args: &PartyArgs) -> NewParty {
    NewParty {
        name: args.name.clone(),
        cluster_id: args.cluster_id.clone(),
        dir: args.dir().to_owned(),
        out: args.out.clone().unwrap_or_else(|| PathBuf::from(format!("{}.request", args.name))),
    }
}

fn policy_hint(party: &NewParty, flag: &str) -> String {
    let entry = NewParty::POLICY_ENTRY;
    format!(
        "If the cluster already has a policy, also send the public {} to a governor, for `quorate approver add {} {entry}{flag}`.",
        party.dir.join(entry).display(),
        party.name
    )
}

pub(in crate::verbs) fn reply(party: &NewParty, request: &Request) -> Reply {
    let NewParty { name, dir, out, .. } = party;
    let word =
        if matches!(request.party, Party::Renewal(_)) { "node" } else { request.party.word() };
    let code = request.code_text();
    let check_code = request.party.signing_key().map(CredentialKey::check_code);

    let mut human = format!(
        "created the keys of {word} {name} in {}; that directory is secret and must stay on this machine\nrequest code {code}\n",
        dir.display(),
    );
    if let Some(check_code) = &check_code {
        human.push_str(&format!("check code   {check_code}\n"));
    }
    human.push_str(&format!(
        "Send the public {} to the CA's operator. When the certificate file comes back, run\n  quorate setup review {} --dir {}",
        out.display(),
        shell_word(&out.with_extension("certificate")),
        shell_word(dir),
    ));

    let json = json!({
        "party": word, "name": name.as_str(), "dir": dir.to_string_lossy(),
        "file": out.to_string_lossy(), "code": code, "check_code": check_code,
    });
    Reply::new(human, json)
}
