//! `quorate approver keygen` and `code`.

use quorate_policy::credential::CredentialKey;
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    args::people::{PersonCodeArgs, PersonKeygenArgs},
    bounded, disk,
    fail::Fail,
    output::{Reply, shell_word},
    people,
};

/// A `[[machine]]` can pay under every rule without `initiator`, so other services must not be one.
const SERVICE_ADVICE: &str = "that is only for a backend, which can then request payments\n\
    for a relayer, observer, watcher or sweeper, use `quorate relayer init` instead\n\
    for a guardian or risk gate, put the id and key into its own table with `quorate policy edit`\n";

pub(super) fn keygen(args: &PersonKeygenArgs) -> Result<Reply, Fail> {
    let PersonKeygenArgs { name, credential, .. } = args;
    let file = args.out.clone().unwrap_or_else(|| format!("{name}.key").into());
    let public_file = file.with_added_extension("pub");

    // The entry of a deleted key may be replaced, but no other file, such as an SSH public key.
    let is_entry = |old: Vec<u8>| old.starts_with(b"[[person]]") || old.starts_with(b"[[machine]]");
    if public_file.exists() && !bounded::read(&public_file, bounded::KEY_FILE).is_ok_and(is_entry) {
        return Err(Fail::invalid(format_args!("{} already exists", public_file.display()))
            .hint("choose another file with --out"));
    }

    let key = people::generate_key()?;
    people::write_key(&file, &key)?;
    let public = CredentialKey::Ed25519(key.verifying_key().to_bytes());

    let (entry, flags) = if args.machine {
        (format!("[[machine]]\nid = \"{name}\"\nkey = \"{public}\"\n"), "--machine")
    } else {
        let pairs = public.toml_pairs().join("\n  ");
        (
            format!(
                "[[person]]\nid = \"{name}\"\ngroups = []\n  [[person.credential]]\n  id = \"{credential}\"\n  {pairs}\n"
            ),
            "--group GROUP",
        )
    };
    disk::replace(&public_file, entry.as_bytes())?;

    let shown = shell_word(&public_file);
    let others = if args.machine { SERVICE_ADVICE } else { "" };
    let human = format!(
        "wrote {}; it is secret and must stay on this machine\nwrote {shown}, which is public:\n\n{entry}\ngive it to an approver, who runs:\n  quorate approver add {name} {shown} {flags}\n{others}{}",
        file.display(),
        code_line(&public)
    );

    let json = json!({
        "name": name.as_str(), "credential": credential.as_str(), "public_key": public.to_string(),
        "file": file.to_string_lossy(), "policy": entry, "check_code": public.check_code(),
        "public_file": public_file.to_string_lossy(),
    });
    Ok(Reply::new(human, json))
}

pub(super) fn code(args: &PersonCodeArgs) -> Result<Reply, Fail> {
    let bytes = Zeroizing::new(bounded::read_as_utf8(&args.file, bounded::KEY_FILE)?);
    let text = str::from_utf8(&bytes).unwrap_or_default().trim();
    // A seed contains no space, and an SSH public key does.
    let public = if text.contains(' ') {
        CredentialKey::parse("ssh", text).map_err(|error| {
            Fail::invalid(format_args!("{}: {error}", args.file.display()))
                .hint("pass the .pub file of an SSH key, or a file from `quorate approver keygen`")
        })?
    } else {
        CredentialKey::Ed25519(people::read_key(&args.file)?.verifying_key().to_bytes())
    };
    let json = json!({"public_key": public.to_string(), "check_code": public.check_code()});
    Ok(Reply::new(code_line(&public), json))
}

fn code_line(key: &CredentialKey) -> String {
    format!(
        "check code {}: read it out to those who sign the key into the policy",
        key.check_code()
    )
}
