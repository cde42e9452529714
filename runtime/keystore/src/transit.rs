//! A key from the transit engine of OpenBao or Vault. The engine generates it, so no request
//! contains a key.
//!
//! The engine also returns the key's ciphertext. The caller stores that *ticket*, and has the
//! engine decrypt it to recover the key.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_host::settings::{Tables, check_readable, value::Text};
use quorate_http::{Answer, CallError, Caller, Target};
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::{
    Cause, DeviceError, Issued, Key, Places,
    device::{invalid_ticket, key_of, wait_for},
    error::quoted,
    files,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transit {
    url: String,
    ca: Option<PathBuf>,
    /// The name of the engine's own key, which encrypts the issued one.
    key: String,
    /// The URL that generates a key.
    datakey: Target,
    decrypt: Target,
    namespace: String,
    token_file: PathBuf,
    timeout: Duration,
}

#[derive(Deserialize)]
struct TransitKeys {
    url: Text,
    ca: Option<PathBuf>,
    mount: Option<Text>,
    key: Text,
    #[serde(default)]
    namespace: String,
    token_file: Text,
}

/// Returns whether a setting that goes into a URL or header consists of names separated by slashes.
fn has_only_names(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let name = |name: &str| !name.is_empty() && !name.starts_with('.') && name.bytes().all(plain);
    text.is_empty() || text.split('/').all(name)
}

impl Transit {
    pub(crate) fn read(
        tables: &mut Tables<'_>,
        table: &str,
        places: Places<'_>,
        timeout: Duration,
    ) -> Option<Self> {
        let TransitKeys { url: Text(url), ca, mount, key: Text(key), namespace, token_file } =
            tables.read(table)?;
        let ca = places.optional(tables, table, "ca", ca);
        let token_file = places.path(tables, table, "token_file", token_file);
        let mount = Text::or(mount, "transit");

        let names = [("mount", &mount), ("key", &key), ("namespace", &namespace)];
        let invalid = Vec::from_iter(names.into_iter().filter(|(_, text)| !has_only_names(text)));
        for (key, _) in &invalid {
            tables.refuse(table, key, "may contain only names of letters, digits, -, _ and .");
        }
        if !invalid.is_empty() {
            return None;
        }

        let targets = Target::new(&url, ca.as_deref()).and_then(|server| {
            let below = |call: &str| server.below(&format!("v1/{mount}/{call}/{key}"));
            Ok((below("datakey/plaintext")?, below("decrypt")?))
        });
        let (datakey, decrypt) = tables.check(table, "url", targets)?;
        Some(Self { url, ca, key, datakey, decrypt, namespace, token_file, timeout })
    }

    /// Returns whether both use the same key. Different settings give `None`: two addresses may
    /// reach one server, and a namespace may be part of the mount.
    pub(crate) fn shares_secret(&self, other: &Self) -> Option<bool> {
        if self.key != other.key {
            return Some(false);
        }
        (self.decrypt == other.decrypt && self.namespace == other.namespace).then_some(true)
    }

    pub(crate) fn files(&self) -> Vec<&Path> {
        let files = [Some(self.token_file.as_path()), self.ca.as_deref()];
        files.into_iter().flatten().collect()
    }

    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        files::read_line(&self.token_file)?;
        let ca = self.ca.as_deref().map_or(Ok(()), check_readable);
        ca.map_err(|message| Cause::File.error(message))
    }

    pub(crate) fn issue(&self) -> Result<Issued, DeviceError> {
        let (key, answer) = self.call(&self.datakey, &json!({"bits": 256}))?;
        let ticket = answer.pointer("/data/ciphertext").and_then(Value::as_str);
        let ticket = ticket.ok_or_else(|| self.invalid_response())?.as_bytes().to_vec();
        Ok(Issued { key, ticket })
    }

    pub(crate) fn recover(&self, ticket: &[u8]) -> Result<Key, DeviceError> {
        let ciphertext = core::str::from_utf8(ticket).map_err(|_| invalid_ticket())?;
        let (key, _) = self.call(&self.decrypt, &json!({"ciphertext": ciphertext}))?;
        Ok(key)
    }

    /// Calls the engine and returns the key and the rest of the response. The token is reread for
    /// every call, because an agent may have renewed it.
    fn call(&self, target: &Target, body: &Value) -> Result<(Key, Value), DeviceError> {
        let token = files::read_line(&self.token_file)?;
        let mut headers = vec![("x-vault-token", token.as_str())];
        if !self.namespace.is_empty() {
            headers.push(("x-vault-namespace", &self.namespace));
        }

        let answer = wait_for(async {
            let caller = Caller::new(target.clone(), self.timeout);
            let caller = caller.map_err(|error| Cause::File.error(error))?;
            let answer = caller.post(&headers, body.to_string().into_bytes()).await;
            answer.map_err(|error| {
                let cause = match error {
                    CallError::TimedOut(_) => Cause::Timeout,
                    CallError::Header(_) => Cause::File,
                    CallError::TooLarge => Cause::Failed,
                    _ => Cause::Unreachable,
                };
                cause.error(format_args!("{}: {error}", self.url))
            })
        })?;
        if answer.status != 200 {
            return Err(self.refusal(&answer));
        }

        let mut answer: Value =
            serde_json::from_slice(&answer.body).map_err(|_| self.invalid_response())?;
        let Some(Value::String(text)) = answer.pointer_mut("/data/plaintext").map(Value::take)
        else {
            return Err(self.invalid_response());
        };
        let bytes = STANDARD.decode(Zeroizing::new(text).as_bytes());
        let bytes = Zeroizing::new(bytes.map_err(|_| self.invalid_response())?);
        Ok((key_of(&bytes)?, answer))
    }

    fn invalid_response(&self) -> DeviceError {
        Cause::Failed.error(format_args!(
            "{} does not answer as a transit engine does; check `url` and `mount`",
            self.url
        ))
    }

    fn refusal(&self, answer: &Answer) -> DeviceError {
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let errors = body.get("errors").and_then(Value::as_array);
        let errors = errors.filter(|errors| errors.iter().all(Value::is_string));
        let reason = errors.and_then(|errors| errors.first()?.as_str());
        let reason = quoted(reason.unwrap_or("no reason"));

        let (cause, remedy) = match answer.status {
            300..=399 => (
                Cause::Unreachable,
                "no redirect is followed: name the active server, or one that forwards to it",
            ),
            // The engine lists `errors` in every refusal. A proxy answers without them while it has
            // no server to forward to, which says nothing about the key.
            400 | 404 | 500.. if errors.is_none() => (
                Cause::Unreachable,
                "the response is not from a transit engine: check the proxy in front of it, and `url`",
            ),
            400 if reason.contains("not found") => (Cause::NoKey, "make the key, or check `key`"),
            400 => (Cause::WrongKey, "check `key`, and the oldest version of it that may decrypt"),
            401 | 403 => (
                Cause::Denied,
                "the token in `token_file` has expired, or its policy lacks `update` on this path",
            ),
            404 => (Cause::NoKey, "check `mount` and `namespace`"),
            503 => (Cause::Locked, "unseal the server"),
            _ => (Cause::Failed, "check the server's log"),
        };

        cause.error(format_args!("{} answers {} ({reason}); {remedy}", self.url, answer.status))
    }
}
