//! `quorate setup device`.

use std::{io::ErrorKind, path::Path};

use ed25519_dalek::SigningKey;
use quorate_keystore::{Curve, Device, DeviceError, DeviceFile, KeyFile};
use quorate_policy::credential::CredentialKey;
use quorate_tls::{identity::SpkiPin, key::seed_of_pem};
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    args::device::{Destination, DeviceCommand, Pin},
    bounded, device_key,
    fail::Fail,
    output::Reply,
    people,
};

pub(super) fn run(command: &DeviceCommand) -> Result<Reply, Fail> {
    device_key::forbid_core_files()?;
    match command {
        DeviceCommand::Keygen(args) => write(&args.to, |file| file.generate(args.curve)),
        DeviceCommand::Import(args) => {
            let key = secret(&args.key)?;
            let from = args.key.display();
            let out = args.to.out.display();
            Ok(write(&args.to, |file| file.import(&key))?.line(&format!(
                "replace {from} with {out}; unlike a newly generated key, this one remains in every copy of the old file"
            )))
        }
        DeviceCommand::Test(args) => {
            let file = read_reference(&args.file)?;
            allow(file.trusted_device()?, &args.pin)?;
            file.open()?;
            Ok(describe(&args.file, &file))
        }
    }
}

fn allow(device: &Device, pin: &Pin) -> Result<(), DeviceError> {
    if pin.retry_pin {
        device.allow_pin()?;
    }
    Ok(())
}

fn read_reference(path: &Path) -> Result<KeyFile, Fail> {
    KeyFile::read(path)?.ok_or_else(|| {
        Fail::invalid(format_args!("{} does not reference a device", path.display()))
            .hint("`quorate setup device import` moves a key into a device")
    })
}

/// Reads the key in a seed file, or in a key file that the CA wrote.
fn secret(path: &Path) -> Result<SigningKey, Fail> {
    let bytes = Zeroizing::new(bounded::read_as_utf8(path, bounded::KEY_FILE)?);
    match seed_of_pem(&bytes) {
        Some(seed) => Ok(SigningKey::from_bytes(&seed)),
        None if bytes.contains(&b'-') => Err(Fail::invalid(format_args!(
            "{} is neither a seed file nor an Ed25519 key from `quorate cert`",
            path.display()
        ))
        .hint(
            "import other keys with the token's own tools; `quorate setup device keygen` then uses them",
        )),
        None => people::read_key(path),
    }
}

fn write(
    to: &Destination,
    make: impl FnOnce(&DeviceFile) -> Result<String, DeviceError>,
) -> Result<Reply, Fail> {
    // Check before anything is created in the device.
    if to.out.exists() {
        return Err(Fail::write(&to.out, &ErrorKind::AlreadyExists.into()));
    }
    let file = DeviceFile::read(&to.device)?;
    allow(file.device(), &to.pin)?;
    quorate_keystore::write_private(&to.out, make(&file)?.as_bytes())?;
    Ok(describe(&to.out, &read_reference(&to.out)?))
}

fn describe(path: &Path, file: &KeyFile) -> Reply {
    let kind = file.device().kind();
    let public = file.public();
    let pin = SpkiPin::of_spki(&public.spki()).to_string();
    let mut human = format!(
        "{} references a key that passed a test signature ({kind}, {})\npin, as a TLS key   {pin}",
        path.display(),
        public.curve()
    );

    let credential = match public.as_bytes().try_into() {
        Ok(point) if public.curve() == Curve::Ed25519 => Some(CredentialKey::Ed25519(point)),
        _ => None,
    };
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
