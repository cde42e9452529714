//! Reads the public key file of `quorate approver add`.

use std::path::Path;

use quorate_policy::credential::CredentialKey;
use toml_edit::Value;
use zeroize::Zeroizing;

use super::editor::{Cursor, string, strings};
use crate::{bounded, fail::Fail};

/// The keys of a credential in the policy, apart from `id`.
const CREDENTIAL_KEYS: [&str; 6] = ["kind", "key", "rp_id", "origins", "credential_id", "synced"];

/// One public key. The file comes from the key's holder, so it cannot choose groups or anything
/// else: only these fields are taken from it.
#[derive(Debug)]
pub(super) struct PublicKeyFile {
    /// The person or machine that the file names.
    pub(super) holder: Option<String>,
    pub(super) is_machine: bool,
    /// The name of the credential.
    pub(super) credential: Option<String>,
    /// The key as `name = value` lines. The policy parser validates them.
    pub(super) pairs: Vec<String>,
}

/// Reads an OpenSSH public key, or the policy entry of one person, machine or credential.
pub(super) fn read(path: &Path) -> Result<PublicKeyFile, Fail> {
    // It may be a secret key by mistake, so wipe it and never quote it.
    let bytes = Zeroizing::new(bounded::read_as_utf8(path, bounded::KEY_FILE)?);
    let text = str::from_utf8(&bytes).unwrap_or_default().trim();
    let is_seed = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let read = if is_seed || text.contains("PRIVATE KEY-----") {
        Err("this looks like a secret key, which must stay with its holder".to_owned())
    } else if ["ssh-", "sk-", "ecdsa-"].iter().any(|prefix| text.starts_with(prefix)) {
        ssh_key(text)
    } else {
        policy_entry(text).ok_or_else(|| "expected exactly one public key".to_owned())
    };
    read.map_err(|cause| {
        Fail::invalid(format_args!("{}: {cause}", path.display())).hint(
            "pass the .pub file from `quorate approver keygen` or ssh-keygen, or a file with the entry that the console shows for a new passkey",
        )
    })
}

fn ssh_key(text: &str) -> Result<PublicKeyFile, String> {
    if text.lines().count() > 1 {
        return Err("expected exactly one public key".to_owned());
    }
    let pairs = CredentialKey::parse("ssh", text).map_err(|error| error.to_string())?.toml_pairs();
    Ok(PublicKeyFile { holder: None, is_machine: false, credential: Some("ssh".to_owned()), pairs })
}

fn policy_entry(text: &str) -> Option<PublicKeyFile> {
    let document = toml_edit::Document::parse(text).ok()?;
    let root = Cursor::new(document.as_item());
    let id = |table: Cursor<'_>| table.key("id").text().map(str::to_owned);
    match (root.key("person"), root.key("machine")) {
        (person, machine) if !machine.exists() => {
            // The console's entry has no `[[person]]` header, which makes `person` a plain table.
            let person = if person.at(0).exists() { only_entry(person)? } else { person };
            let credential = only_entry(person.key("credential"))?;
            let present = CREDENTIAL_KEYS.into_iter().filter(|key| credential.key(key).exists());
            Some(PublicKeyFile {
                holder: id(person),
                is_machine: false,
                credential: id(credential),
                pairs: present.map(|key| pair(credential, key)).collect::<Option<_>>()?,
            })
        }
        (person, machine) if !person.exists() => {
            let machine = only_entry(machine)?;
            let pairs = vec![pair(machine, "key")?];
            Some(PublicKeyFile { holder: id(machine), is_machine: true, credential: None, pairs })
        }
        _ => None,
    }
}

fn only_entry(array: Cursor<'_>) -> Option<Cursor<'_>> {
    Some(array.at(0)).filter(|first| first.exists() && !array.at(1).exists())
}

/// Renders a value anew, so that none of the file's own text reaches the policy.
fn pair(table: Cursor<'_>, key: &str) -> Option<String> {
    let value = match table.key(key).item()?.as_value()? {
        Value::String(text) => string(text.value()),
        Value::Boolean(flag) => flag.value().to_string(),
        Value::Array(items) => {
            strings(items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?)
        }
        _ => return None,
    };
    Some(format!("{key} = {value}"))
}
