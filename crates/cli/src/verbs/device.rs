//! `quorate device`.

use std::{io::ErrorKind, path::Path};

use ed25519_dalek::SigningKey;
use quorate_keystore::{Curve, Device, DeviceError, DeviceFile, KeyFile};
use quorate_policy::credential::CredentialKey;
use quorate_proto::channel::{identity::SpkiPin, key::seed_of_pem};
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    args::device::{Destination, DeviceCommand, Pin},
    device_key, disk,
    fail::Fail,
    output::Reply,
    people,
};

pub(super) fn run(verb: &DeviceCommand) -> Result<Reply, Fail> {
    device_key::forbid_core_files()?;
    match verb {
        DeviceCommand::Keygen(args) => write(&args.to, |file| file.generate(args.curve)),
        DeviceCommand::Import(args) => {
            let key = secret(&args.key)?;
            let (from, out) = (args.key.display(), args.to.out.display());
            Ok(write(&args.to, |file| file.import(&key))?.line(&format!(
                "put {out} in the place of {from}; the key stays in every copy of that file, which a new key would not"
            )))
        }
        DeviceCommand::Test(args) => {
            let file = stands_for(&args.file)?;
            allow(file.trusted_device()?, &args.pin)?;
            file.open()?;
            Ok(shown(&args.file, &file))
        }
    }
}

fn allow(device: &Device, pin: &Pin) -> Result<(), DeviceError> {
    if pin.retry_pin {
        device.allow_pin()?;
    }
    Ok(())
}

fn stands_for(path: &Path) -> Result<KeyFile, Fail> {
    KeyFile::read(path)?.ok_or_else(|| {
        Fail::invalid(format_args!("{} names no device", path.display()))
            .hint("`quorate device import` puts a key into one")
    })
}

/// The key in a seed file, or in a key file of the authority.
fn secret(path: &Path) -> Result<SigningKey, Fail> {
    let bytes = Zeroizing::new(disk::read(path)?);
    match seed_of_pem(&bytes) {
        Some(seed) => Ok(SigningKey::from_bytes(&seed)),
        None if bytes.contains(&b'-') => Err(Fail::invalid(format_args!(
            "{} is neither a seed file nor an Ed25519 key as `quorate cert` writes it",
            path.display()
        ))
        .hint("put other keys into a token with its own tools; `quorate device keygen` takes them there")),
        None => people::read_key(path),
    }
}

fn write(
    to: &Destination,
    make: impl FnOnce(&DeviceFile) -> Result<String, DeviceError>,
) -> Result<Reply, Fail> {
    // Before anything is made in the device.
    if to.out.exists() {
        return Err(Fail::write(&to.out, &ErrorKind::AlreadyExists.into()));
    }
    let file = DeviceFile::read(&to.device)?;
    allow(file.device(), &to.pin)?;
    quorate_keystore::write_private(&to.out, make(&file)?.as_bytes())?;
    Ok(shown(&to.out, &stands_for(&to.out)?))
}

fn shown(path: &Path, file: &KeyFile) -> Reply {
    let (kind, public) = (file.device().kind(), file.public());
    let pin = SpkiPin::of_spki(&public.spki()).to_string();
    let mut human = format!(
        "{} stands for a key that has just signed ({kind}, {})\npin, as a TLS key   {pin}",
        path.display(),
        public.curve()
    );
    let point = public.as_bytes().try_into().ok();
    let credential = point.filter(|_| public.curve() == Curve::Ed25519);
    let credential = credential.map(CredentialKey::Ed25519);
    if let Some(key) = &credential {
        let code = key.check_code();
        human.push_str(&format!("\nkey, in the policy  {key}\ncheck code          {code}"));
    }
    let json = json!({
        "file": path.to_string_lossy(), "kind": kind, "curve": public.curve().to_string(), "pin": pin,
        "public_key": credential.as_ref().map(ToString::to_string),
        "check_code": credential.as_ref().map(CredentialKey::check_code),
    });
    Reply::new(human, json)
}
