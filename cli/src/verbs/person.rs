//! `quorate person keygen`.

use policy::credential::CredentialKey;
use serde_json::json;

use crate::{args::people::PersonKeygenArgs, fail::Fail, output::Reply, people};

pub(super) fn keygen(args: &PersonKeygenArgs) -> Result<Reply, Fail> {
    let (name, credential) = (&args.name, &args.credential);
    let file = args
        .out
        .clone()
        .unwrap_or_else(|| format!("{name}.key").into());
    let key = people::generate_key()?;
    people::write_key(&file, &key)?;
    let public = CredentialKey::Ed25519(key.verifying_key().to_bytes());
    let (entry, advice) = if args.machine {
        (
            format!("[[machine]]\nid = \"{name}\"\nkey = \"{public}\"\n"),
            "where a rule names initiators, add it there too",
        )
    } else {
        let pairs = public.toml_pairs().join("\n  ");
        (
            format!(
                "[[person]]\nid = \"{name}\"\ngroups = []\n  [[person.credential]]\n  id = \"{credential}\"\n  {pairs}\n"
            ),
            "fill in the groups; a person who is there already needs only the credential",
        )
    };
    let human = format!(
        "wrote {}; it is secret and stays on this machine\nthe key counts once the policy has these lines (`quorate policy edit`):\n\n{entry}\n{advice}",
        file.display()
    );
    let json = json!({
        "name": name.as_str(), "credential": credential.as_str(), "public_key": public.to_string(),
        "file": file.to_string_lossy(), "policy": entry,
    });
    Ok(Reply::new(human, json))
}
