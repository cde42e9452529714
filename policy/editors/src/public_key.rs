//! Reads the public key of a person or a backend.

use quorate_policy::{credential::CredentialKey, id::PrincipalId, statement::MACHINE_CREDENTIAL};
use toml_edit::Value;

use crate::{
    EditError,
    editor::Cursor,
    error::printable,
    render::{NewTable, string, strings},
};

/// The keys of a credential in the policy, apart from `id`.
const CREDENTIAL_KEYS: [&str; 6] = ["kind", "key", "rp_id", "origins", "credential_id", "synced"];

const NOT_ONE_KEY: &str = "expected exactly one public key";

/// The public key of one person or backend.
#[derive(Clone, Debug)]
pub struct HolderKey {
    pub(crate) holder: PrincipalId,
    /// Names the key's file in messages.
    pub(crate) origin: String,
    entry: KeyEntry,
}

/// The contents of a key's file. It comes from the key's holder, so it cannot choose groups or
/// anything else: only these fields are taken from it.
#[derive(Clone, Debug)]
struct KeyEntry {
    /// The person or machine that the file names.
    holder: Option<String>,
    is_machine: bool,
    /// The name of the credential.
    credential: Option<String>,
    /// The key as `name = value` lines. The policy parser validates them.
    pairs: Vec<String>,
}

impl HolderKey {
    /// Reads an OpenSSH public key, or the policy entry of one person, machine or credential.
    /// `origin` names the text in messages, which never quote it: it may be a secret key by mistake.
    ///
    /// # Errors
    /// The text is not exactly one public key, or names another holder.
    pub fn parse(holder: &PrincipalId, origin: &str, text: &str) -> Result<Self, EditError> {
        let entry = read_entry(text.trim()).map_err(|cause| {
            EditError::invalid(format_args!("{origin}: {cause}")).hint(
                "pass the .pub file from `quorate approver keygen` or ssh-keygen, or a file with the entry that the console shows for a new passkey",
            )
        })?;
        if let Some(named) = &entry.holder
            && named != holder.as_str()
        {
            let message = format!("{origin} is the key of {}, not of {holder}", printable(named));
            return Err(EditError::invalid(message).hint("check the name and the file"));
        }
        Ok(Self { holder: holder.clone(), origin: origin.to_owned(), entry })
    }

    pub(crate) const fn is_machine(&self) -> bool {
        self.entry.is_machine
    }

    /// Returns the credential's name in the file, or else the default.
    pub(crate) fn credential(&self) -> &str {
        self.entry.credential.as_deref().unwrap_or(MACHINE_CREDENTIAL)
    }

    /// Renders the table of a machine or a credential.
    pub(crate) fn table(&self, id: &str) -> NewTable {
        NewTable::of("id", id).with_lines(&self.entry.pairs)
    }
}

fn read_entry(text: &str) -> Result<KeyEntry, String> {
    let is_seed = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_seed || text.contains("PRIVATE KEY-----") {
        Err("this looks like a secret key, which must stay with its holder".to_owned())
    } else if ["ssh-", "sk-", "ecdsa-"].iter().any(|prefix| text.starts_with(prefix)) {
        ssh_key(text)
    } else {
        policy_entry(text).ok_or_else(|| NOT_ONE_KEY.to_owned())
    }
}

fn ssh_key(text: &str) -> Result<KeyEntry, String> {
    if text.lines().count() > 1 {
        return Err(NOT_ONE_KEY.to_owned());
    }
    let pairs = CredentialKey::parse("ssh", text).map_err(|error| error.to_string())?.toml_pairs();
    Ok(KeyEntry { holder: None, is_machine: false, credential: Some("ssh".to_owned()), pairs })
}

fn policy_entry(text: &str) -> Option<KeyEntry> {
    let document = toml_edit::Document::parse(text).ok()?;
    let root = Cursor::new(document.as_item());
    let person = root.key("person");
    let machine = root.key("machine");
    let id = |table: Cursor<'_>| table.key("id").text().map(str::to_owned);

    if machine.exists() {
        if person.exists() {
            return None;
        }
        let machine = only_entry(machine)?;
        let pairs = vec![pair(machine, "key")?];
        return Some(KeyEntry { holder: id(machine), is_machine: true, credential: None, pairs });
    }

    // The console's entry has no `[[person]]` header, which makes `person` a plain table.
    let person = if person.at(0).exists() { only_entry(person)? } else { person };
    let credential = only_entry(person.key("credential"))?;
    let present = CREDENTIAL_KEYS.into_iter().filter(|key| credential.key(key).exists());
    let pairs = present.map(|key| pair(credential, key)).collect::<Option<_>>()?;
    Some(KeyEntry { holder: id(person), is_machine: false, credential: id(credential), pairs })
}

fn only_entry(array: Cursor<'_>) -> Option<Cursor<'_>> {
    if array.entries().count() == 1 { Some(array.at(0)) } else { None }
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
