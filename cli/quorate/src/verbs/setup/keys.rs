//! The first step of `quorate setup`: each party creates its keys and its request file.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use quorate_node_cli::{
    clock::now_ms,
    commands::init::{StoreKind, make_store},
};
use quorate_policy::credential::CredentialKey;
use quorate_tls::{identity::Role, pki::Validity};
use serde_json::json;

use crate::{
    args::setup::{PartyArgs, SetupCaArgs, SetupCoordinatorArgs, SetupPersonArgs},
    disk,
    enrollment::{self, HostDir, Party, Request, TlsKey},
    fail::Fail,
    init,
    layout::Layout,
    output::{Reply, shell_word},
    people, sample,
    verbs::cert::holders::check_name,
};

/// The public file for `quorate approver add`, in a later approver's or a backend's directory.
const POLICY_ENTRY: &str = "policy-entry.toml";

pub(super) fn authority(args: &SetupCaArgs) -> Result<Reply, Fail> {
    private_dir(&args.dir)?;
    let validity = Validity::days(now_ms()? / 1000, u32::from(args.days));
    let cluster_id = args.cluster_id.clone().map_or_else(init::fresh_cluster_id, Ok)?;
    init::create_authority(&Layout::new(&args.dir), &cluster_id, validity)?;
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
    // Neither kind of store is dated here. A node dates its store at its first start, so a copy of
    // this directory that is started later is treated as new and cannot reset a spending limit.
    let joins = matches!(kind, StoreKind::Joining(_));
    let mut reply = create_party(args, || {
        let keys = make_store(args.dir(), &args.cluster_id, kind)?;
        Ok(Party::Node { identity: keys.identity, exchange: keys.exchange, joins })
    })?;
    if let Some(advice) = kind.advice().strip_prefix('\n') {
        reply = reply.line(advice);
    }
    Ok(reply)
}

/// Recreates the directory of a lost node. Its identity and shares come from `backup restore`.
pub(super) fn restored_node(args: &PartyArgs, index: u16, from: &Path) -> Result<Reply, Fail> {
    let cluster = enrollment::read_cluster(from)?;
    if cluster.cluster_id != args.cluster_id || cluster.node(index).is_none() {
        let (from, id) = (from.display(), &args.cluster_id);
        return Err(Fail::invalid(format_args!("{from} has no node {index} of cluster {id}"))
            .hint("nothing was written; check --restore and --cluster-id against that file"));
    }
    create_party(args, || {
        init::new_key(&args.dir().join("store.key"))?;
        disk::write_new(&Layout::new(args.dir()).cluster(), cluster.render().as_bytes())?;
        Ok(Party::Renewal(Role::Node(index)))
    })
}

pub(super) fn coordinator(args: &SetupCoordinatorArgs) -> Result<Reply, Fail> {
    let postgres = args.postgres.as_deref();
    postgres.map(init::coordinators::check_url).transpose()?;
    create_party(&args.party, || {
        let listen = args.listen.as_ref().unwrap_or(&args.address);
        let config = args.party.dir().join("coordinator.toml");
        init::coordinators::write_config(&config, listen, postgres, None, init::PublicFiles::Own)?;
        Ok(Party::Coordinator { address: args.address.clone() })
    })
}

pub(super) fn governor(args: &SetupPersonArgs) -> Result<Reply, Fail> {
    person(args, |key| Ok(Party::Governor(key)))
}

pub(super) fn approver(args: &SetupPersonArgs) -> Result<Reply, Fail> {
    let reply = person(args, |key| {
        let (name, pairs) = (&args.party.name, key.toml_pairs().join("\n"));
        let entry = format!(
            "[[person]]\nid = \"{name}\"\ngroups = []\n[[person.credential]]\nid = \"{}\"\n{pairs}\n",
            sample::CREDENTIAL
        );
        disk::write_new(&args.party.dir().join(POLICY_ENTRY), entry.as_bytes())?;
        Ok(Party::Approver(key))
    })?;
    Ok(reply.line(&policy_hint(&args.party, " --group GROUP")))
}

pub(super) fn backend(args: &PartyArgs) -> Result<Reply, Fail> {
    check_name(args.name.as_str())?;
    let reply = create_party(args, || {
        let layout = Layout::new(args.dir());
        init::new_dir(&layout.identity("client"))?;
        let key = new_key(&layout.initiator_key())?;
        let entry = format!("[[machine]]\nid = \"{}\"\nkey = \"{key}\"\n", args.name);
        disk::write_new(&args.dir().join(POLICY_ENTRY), entry.as_bytes())?;
        Ok(Party::Backend(key))
    })?;
    Ok(reply.line(&policy_hint(args, " --machine")))
}

pub(super) fn operator(args: &PartyArgs) -> Result<Reply, Fail> {
    check_name(args.name.as_str())?;
    create_party(args, || Ok(Party::Operator))
}

fn person(
    args: &SetupPersonArgs,
    party: impl FnOnce(CredentialKey) -> Result<Party, Fail>,
) -> Result<Reply, Fail> {
    let name = &args.party.name;
    let dir = args.party.dir();
    check_name(name.as_str())?;
    let ssh_key = args.ssh_key.as_deref().map(read_ssh_key).transpose()?;
    create_party(&args.party, || {
        party(ssh_key.map_or_else(|| new_key(&dir.join(format!("{name}.key"))), Ok)?)
    })
}

fn read_ssh_key(path: &Path) -> Result<CredentialKey, Fail> {
    CredentialKey::parse("ssh", enrollment::read_text(path)?.trim()).map_err(|error| {
        Fail::invalid(format_args!("{}: {error}", path.display()))
            .hint("--ssh-key takes the .pub file of an SSH key")
    })
}

fn new_key(path: &Path) -> Result<CredentialKey, Fail> {
    Ok(CredentialKey::Ed25519(init::new_key(path)?.verifying_key().to_bytes()))
}

fn policy_hint(args: &PartyArgs, flag: &str) -> String {
    format!(
        "If the cluster already has a policy, also send the public {} to a governor, for `quorate approver add {} {POLICY_ENTRY}{flag}`.",
        args.dir().join(POLICY_ENTRY).display(),
        args.name
    )
}

/// Creates a directory that only its owner can enter, or restricts an empty one.
pub(in crate::verbs) fn private_dir(dir: &Path) -> Result<(), Fail> {
    init::new_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).map_err(|e| Fail::write(dir, &e))
}

/// Creates the party's directory, its own keys with `make_keys`, its TLS key and its request.
pub(in crate::verbs) fn create_party(
    args: &PartyArgs,
    make_keys: impl FnOnce() -> Result<Party, Fail>,
) -> Result<Reply, Fail> {
    let out = unused_request_path(args)?;
    private_dir(args.dir())?;
    write_request(args, make_keys()?, &out)
}

pub(super) fn unused_request_path(args: &PartyArgs) -> Result<PathBuf, Fail> {
    let out = args.out.clone().unwrap_or_else(|| PathBuf::from(format!("{}.request", args.name)));
    // An existing file may be another party's only request.
    if out.symlink_metadata().is_ok() {
        return Err(Fail::write(&out, &ErrorKind::AlreadyExists.into()));
    }
    Ok(out)
}

/// Creates the party's TLS key, and writes its signed request to its directory and to `out`.
fn write_request(args: &PartyArgs, party: Party, out: &Path) -> Result<Reply, Fail> {
    let dir = HostDir::create(args.dir(), &party)?;
    people::write_secret(&dir.key(), TlsKey::generate()?.as_bytes())?;
    let key = TlsKey::open(&dir.key())?;
    let request = Request::sign(args.cluster_id.clone(), args.name.clone(), party, &key)?;
    request.write(&dir.request())?;
    request.write(out).map_err(|fail| {
        fail.hint(format_args!("the keys were created; send {} instead", dir.request().display()))
    })?;
    Ok(reply(args, &request, out))
}

fn reply(args: &PartyArgs, request: &Request, out: &Path) -> Reply {
    let word =
        if matches!(request.party, Party::Renewal(_)) { "node" } else { request.party.word() };
    let code = request.code_text();
    let check_code = request.party.signing_key().map(CredentialKey::check_code);
    let mut human = format!(
        "created the keys of {word} {} in {}; that directory is secret and must stay on this machine\nrequest code {code}\n",
        args.name,
        args.dir().display(),
    );
    if let Some(check_code) = &check_code {
        human.push_str(&format!("check code   {check_code}\n"));
    }
    human.push_str(&format!(
        "Send the public {} to the CA's operator. When the certificate file comes back, run\n  quorate setup review {} --dir {}",
        out.display(),
        shell_word(&out.with_extension("certificate")),
        shell_word(args.dir()),
    ));
    let json = json!({
        "party": word, "name": args.name.as_str(), "dir": args.dir().to_string_lossy(),
        "file": out.to_string_lossy(), "code": code, "check_code": check_code,
    });
    Reply::new(human, json)
}
