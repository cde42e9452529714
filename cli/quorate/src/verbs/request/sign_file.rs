//! `quorate request sign-file`. Repeating the command follows the request of the first run.

use std::{path::Path, time::Duration};

use quorate_client::{State, Status};
use ssh_key::{
    Algorithm, HashAlg, LineEnding, PublicKey, Signature, SshSig, public::Ed25519PublicKey,
};

use super::{
    failed,
    prepare::prepare,
    progress_line,
    report::{object, unsigned},
    submit::submit_or_find,
};
use crate::{
    args::{SubmitArgs, opaque::SignFileArgs},
    bounded,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Progress, Reply},
    sshsig::{SshSignedData, hash_file},
};

/// The hash that releases publish as their checksum, so that approvers can compare the two.
const ALGORITHM: HashAlg = HashAlg::Sha256;
const RESUME: &str = "run the same command again to write the signature, or add --wait SECONDS";

pub(in crate::verbs) async fn run(context: &Context, args: &SignFileArgs) -> Result<Reply, Fail> {
    let file_hash = hash_file(&args.file, ALGORITHM)?;
    let data = SshSignedData { namespace: args.namespace.clone(), algorithm: ALGORITHM, file_hash };

    let client = context.connect("client").await?;
    let wallet = client.reported_wallet(&args.wallet).await?;
    let payload = wallet.opaque_message(&data.to_message().map_err(Fail::invalid)?)?;
    let key = wallet.ed25519().map(Ed25519PublicKey).ok_or_else(|| {
        Fail::invalid(format_args!("wallet {} has no active ed25519 key", wallet.id))
            .hint("use a wallet on the chain opaque:ed25519")
    })?;

    let request = SubmitArgs {
        wallet: Some(args.wallet.clone()),
        message: Some(payload),
        idempotency_key: Some(args.idempotency_key.clone()),
        initiator: args.initiator.clone(),
        note: args.note.clone(),
        valid_for: args.valid_for,
        ..SubmitArgs::default()
    };
    let request = prepare(context, &client, &request).await?;
    let status = submit_or_find(context, &client, &request).await?;

    let id = status.id;
    let end = match args.wait {
        Some(seconds) => {
            context.output.note(&format!("waiting for request {id}"));
            let progress = Progress::spinner(context.output, "waiting");
            let on_status = |status: &Status| progress.message(&progress_line(status));
            client.wait_with(id, Duration::from_secs(seconds), on_status).await
        }
        None if status.state == State::Released => client.accept(status).await,
        None if status.state.has_ended() => return Ok(unsigned(&status)),
        None => return Ok(unsigned(&status).line(RESUME)),
    };
    let end = end.map_err(|error| failed(id, error))?;

    let key = PublicKey::from(key);
    let signature = encode(&key, &data, end.signature()).map_err(|error| {
        Fail::new(
            Exit::Security,
            format_args!("request {id} has no signature of this file: {error}"),
        )
    })?;
    let out = args.out.clone().unwrap_or_else(|| args.file.with_added_extension("sig"));
    write(&out, &signature)?;

    let key = key.to_openssh().map_err(Fail::failed)?;
    let signer = format!("{} namespaces=\"{}\" {key}", wallet.id, args.namespace);
    let file_hash = hex::encode(&data.file_hash);
    let human = format!(
        "request    {id}\nsha256     {file_hash}\nwrote      {}\nthe line for a verifier's allowed_signers file:\n{signer}",
        out.display()
    );
    Ok(Reply::new(human, object(end.status()))
        .field("file", out.to_string_lossy().into())
        .field("sha256", file_hash.into())
        .field("allowed_signers", signer.into()))
}

/// Returns the text of the signature file, after verifying it.
fn encode(key: &PublicKey, data: &SshSignedData, signature: &[u8]) -> ssh_key::Result<String> {
    let signature = Signature::new(Algorithm::Ed25519, signature)?;
    let signature = SshSig::new(key.into(), &data.namespace, data.algorithm, signature)?;
    key.verify_prehash(&data.namespace, &data.file_hash, &signature)?;
    signature.to_pem(LineEnding::LF)
}

/// Writes the signature, unless an earlier run did. No other file is overwritten.
fn write(out: &Path, signature: &str) -> Result<(), Fail> {
    if out.symlink_metadata().is_err() {
        return disk::replace(out, signature.as_bytes());
    }
    if out.is_file()
        && bounded::read_text(out, bounded::KEY_FILE).is_ok_and(|text| text == signature)
    {
        return Ok(());
    }
    Err(Fail::new(Exit::Conflict, format_args!("{} exists, with other contents", out.display()))
        .hint("the request is signed; run the same command with another --out"))
}
