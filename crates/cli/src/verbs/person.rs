//! `quorate person keygen` and `code`.

use quorate_policy::credential::CredentialKey;
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    args::people::{PersonCodeArgs, PersonKeygenArgs},
    disk,
    fail::Fail,
    output::Reply,
    people,
};

pub(super) fn keygen(args: &PersonKeygenArgs) -> Result<Reply, Fail> {
    let (name, credential) = (&args.name, &args.credential);
    let file = args.out.clone().unwrap_or_else(|| format!("{name}.key").into());
    let key = people::generate_key()?;
    people::write_key(&file, &key)?;
    let public = CredentialKey::Ed25519(key.verifying_key().to_bytes());
    let (entry, advice) = if args.machine {
        (
            format!("[[machine]]\nid = \"{name}\"\nkey = \"{public}\"\n"),
            "if a rule lists initiators, add it there too",
        )
    } else {
        let pairs = public.toml_pairs().join("\n  ");
        (
            format!(
                "[[person]]\nid = \"{name}\"\ngroups = []\n  [[person.credential]]\n  id = \"{credential}\"\n  {pairs}\n"
            ),
            "fill in the groups; an existing person needs only the credential",
        )
    };
    let human = format!(
        "wrote {}; it is secret and must stay on this machine\nthe key is valid once the policy has these lines (`quorate policy edit`):\n\n{entry}\n{advice}\n{}",
        file.display(),
        code_line(&public)
    );
    let json = json!({
        "name": name.as_str(), "credential": credential.as_str(), "public_key": public.to_string(),
        "file": file.to_string_lossy(), "policy": entry, "check_code": public.check_code(),
    });
    Ok(Reply::new(human, json))
}

pub(super) fn code(args: &PersonCodeArgs) -> Result<Reply, Fail> {
    let bytes = Zeroizing::new(disk::read(&args.file)?);
    let text = str::from_utf8(&bytes).unwrap_or_default().trim_start_matches('\u{feff}').trim();
    // A seed contains no space, and an SSH public key does.
    let public = if text.contains(' ') {
        CredentialKey::parse("ssh", text).map_err(|error| {
            Fail::invalid(format_args!("{}: {error}", args.file.display()))
                .hint("pass the .pub file of an SSH key, or a file from `quorate person keygen`")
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
