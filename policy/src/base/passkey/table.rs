//! The TOML form of a passkey, shared by the policy and the cluster file.
//!
//! A reader returns `None` after it has recorded a fault in `problems`. An absent optional key is
//! `Some(None)`.

use base64::Engine as _;

use super::{BASE64URL, KIND, Passkey};
use crate::base::problem::Problems;
use crate::base::toml_reader::{Table, Value};

fn read_bytes(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Vec<u8>> {
    value.parsed(problems, |text| {
        // Browsers write base64url; OpenSSL and `btoa` write the other alphabet, with padding.
        let text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        BASE64URL.decode(text).map_err(|_| "must be base64url or base64")
    })
}

/// Reads the keys that go with `kind = "passkey"`.
pub(crate) fn read(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Passkey> {
    let key = table.required("key", problems, read_bytes);
    let rp_id = table.required("rp_id", problems, |value, problems| value.text(problems));
    let origins = table.required("origins", problems, |value, problems| {
        value.list(problems, |item, problems| item.text(problems))
    });
    let id = table.optional("credential_id", problems, read_bytes);
    let synced = table.optional("synced", problems, Value::boolean);

    let mut passkey = Passkey::new(&key?, rp_id?, &origins?);
    if let Some(id) = id? {
        passkey = passkey.and_then(|passkey| passkey.with_credential_id(&id));
    }
    match passkey {
        Ok(passkey) => Some(passkey.with_synced(synced?.unwrap_or(false))),
        Err(error) => table.take(error.field())?.fault(error.to_string(), problems),
    }
}

/// Returns the kind and the key-value pairs that [`read`] parses. No value needs TOML escaping.
pub(crate) fn pairs(passkey: &Passkey) -> Vec<String> {
    let origins: Vec<String> =
        passkey.origins.iter().map(|origin| format!("\"{origin}\"")).collect();
    let mut pairs = vec![
        format!("kind = \"{KIND}\""),
        format!("key = \"{}\"", BASE64URL.encode(passkey.key.to_spki())),
        format!("rp_id = \"{}\"", passkey.rp_id),
        format!("origins = [{}]", origins.join(", ")),
    ];

    if let Some(id) = passkey.credential_id() {
        pairs.push(format!("credential_id = \"{}\"", BASE64URL.encode(id)));
    }
    if passkey.synced {
        pairs.push("synced = true".to_owned());
    }
    pairs
}
