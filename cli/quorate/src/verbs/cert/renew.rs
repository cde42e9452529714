//! `quorate cert request` and `accept`: renews a certificate on its holder's own host.

use std::path::{Path, PathBuf};

use quorate_node_cli::interrupt;
use quorate_policy::id::PrincipalId;
use quorate_tls::{
    config::{Trust, now},
    identity::{Leaf, Role},
    pki::Revocations,
};
use serde_json::json;

use super::day;
use crate::{
    args::setup::CertRequestArgs,
    device_key,
    enrollment::{self, Bundle, HostDir, Party, Request, TlsKey},
    fail::{Exit, Fail},
    output::{Reply, shell_word},
};

pub(super) fn request(args: &CertRequestArgs) -> Result<Reply, Fail> {
    let dir = HostDir::open(&args.dir)?;
    let cluster = dir.trust_root()?.cluster;
    let _alone = dir.lock()?;
    dir.finish_key_change(&cluster)?;

    let role = dir.leaf(&cluster)?.role;
    let name = PrincipalId::parse(&role.to_string().replace('/', "-")).map_err(Fail::failed)?;
    let out = args.out.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.request")));
    Request::check_output(&out)?;

    // Everyone pins a coordinator's key, so it is kept by default.
    let is_new_key = role != Role::Coordinator || args.new_key;
    let key = if is_new_key { next_key(&dir)? } else { dir.key() };
    if role != Role::Coordinator && device_key::read(&key)?.is_some() {
        return Err(Fail::invalid(format_args!("{} references a device", key.display()))
            .hint("only a coordinator's TLS key can be in a device; move the file away"));
    }

    let party = Party::Renewal(role);
    let request = Request::sign(cluster.cluster_id, name, party, &TlsKey::open(&key)?)?;
    request.write(&out)?;

    let code = request.code_text();
    let human = format!(
        "requested a certificate of {role} for the key in {}\nrequest code {code}\n\
         Send the public {} to the CA's operator, and read the code out to them. When the certificate file comes back, run\n  \
         quorate cert accept {} --dir {}",
        key.display(),
        out.display(),
        shell_word(&out.with_extension("certificate")),
        shell_word(&args.dir),
    );
    let json = json!({
        "role": role.to_string(), "file": out.to_string_lossy(), "code": code,
        "pin": request.pin().to_string(), "new_key": is_new_key,
    });
    Ok(Reply::new(human, json))
}

/// Returns the path of the next key, after generating it if needed. An existing one is kept,
/// because its certificate may be on its way.
pub(super) fn next_key(dir: &HostDir) -> Result<PathBuf, Fail> {
    let next = dir.next_key();
    if !next.exists() {
        if device_key::read(&dir.key())?.is_some() {
            return Err(Fail::invalid("the current key is in a device, but no next key is").hint(
                format_args!("create {} with `quorate setup device keygen`", next.display()),
            ));
        }
        dir.write_next_key(&TlsKey::generate()?)?;
    }
    Ok(next)
}

/// The result of [`install`].
pub(super) struct Replacement {
    old: Leaf,
    pub(super) new: Leaf,
    /// The expiry of the installed revocation list.
    next_update: u64,
}

fn review_command(file: &Path, dir: &HostDir) -> String {
    format!("quorate setup review {} --dir {}", shell_word(file), shell_word(dir.root()))
}

/// Checks and installs a renewed certificate, and its revocation list if that is newer. The caller
/// holds the directory's lock.
pub(super) fn install(file: &Path, bundle: &Bundle, dir: &HostDir) -> Result<Replacement, Fail> {
    // Only the installed cluster file and CA are trusted, never those in the bundle.
    let installed = dir.trust_root()?;
    let cluster = &installed.cluster;
    dir.finish_key_change(cluster)?;
    let (old, new) = (dir.leaf(cluster)?, bundle.leaf(cluster)?);
    let is_current_key = new.pin == TlsKey::pin_of(&dir.key())?;
    if !(is_current_key || dir.next_key().exists() && new.pin == TlsKey::pin_of(&dir.next_key())?) {
        return Err(for_another_key(file, &new));
    }
    if new.role != old.role {
        let message = format!("the certificate is for {}, not for {}", new.role, old.role);
        return Err(Fail::new(Exit::Security, message)
            .hint("nothing was installed; ask the CA's operator to revoke it and sign again"));
    }
    let review = review_command(file, dir);
    if new.role == Role::Coordinator && !cluster.coordinator.pins.contains(new.pin.as_bytes()) {
        return Err(Fail::new(Exit::Conflict, "this host's cluster file does not pin the new key")
            .hint(format_args!("every host must first accept the new cluster file: `{review}`")));
    }
    let crl = newer_list(enrollment::read_text(&dir.crl())?, &bundle.crl);
    let trust = Trust::parse(installed.ca_pem().as_bytes(), crl.as_bytes(), now()).map_err(|why| {
        Fail::invalid(format_args!("{}: {why}", file.display())).hint(
            "nothing was installed; if the list has expired, the CA's operator runs `quorate cert crl` and signs again",
        )
    })?;
    bundle.verify(cluster, &trust)?;

    let _whole = interrupt::defer()?;
    if is_current_key {
        HostDir::replace(&dir.certificate(), &bundle.certificate_pem())?;
    } else {
        dir.change_key(&bundle.certificate_pem())?;
    }
    // Last, because it may revoke the old certificate.
    HostDir::replace(&dir.crl(), &crl)?;
    Ok(Replacement { old, new, next_update: trust.next_update() })
}

pub(super) fn accept(file: &Path, dir: &Path) -> Result<Reply, Fail> {
    let (bundle, dir) = (Bundle::read(file)?, HostDir::open(dir)?);
    let _alone = dir.lock()?;
    let Replacement { old, new, next_update } = install(file, &bundle, &dir)?;

    let mut human = format!(
        "installed certificate {} of {} until {}; a running service reloads it within a second\nthe revocation list is good until {}",
        new.serial,
        new.role,
        day(new.not_after),
        day(next_update)
    );

    let old_pin =
        (new.role == Role::Coordinator && new.pin != old.pin).then(|| old.pin.to_string());
    if let Some(pin) = &old_pin {
        human.push_str(&format!(
            "\nOnce everyone has reconnected, the CA's operator runs\n  quorate cert unpin {pin} --dir CA_DIR"
        ));
    }

    if bundle.root.cluster != dir.trust_root()?.cluster {
        let review = review_command(file, &dir);
        human.push_str(&format!("\nThe CA has a different cluster file, which was not installed. Compare them:\n  {review}"));
    }

    let json = json!({
        "role": new.role.to_string(), "serial": new.serial.to_string(), "not_after": new.not_after,
        "replaces": old.serial.to_string(), "old_pin": old_pin, "next_update": next_update,
    });
    Ok(Reply::new(human, json))
}

/// Chooses the revocation list to use, so that an old bundle cannot undo a revocation.
pub(super) fn newer_list(installed: String, offered: &str) -> String {
    let number = |pem: &str| Revocations::read(pem).ok().map(|list| list.number);
    if number(offered) > number(&installed) { offered.to_owned() } else { installed }
}

/// The failure for a certificate whose key this host does not have.
pub(in crate::verbs) fn for_another_key(file: &Path, leaf: &Leaf) -> Fail {
    let message = format!("{} is a certificate of {} for another key", file.display(), leaf.role);
    Fail::new(Exit::Security, message).hint(format_args!(
        "nothing was installed; check that this is your file. If it is, your request was replaced on its way: the CA's operator must run `quorate cert revoke --serial {} --dir CA_DIR`",
        leaf.serial
    ))
}
