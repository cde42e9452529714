//! Signing of text messages and opaque messages.

use std::path::Path;

use quorate_client::{Client, admin::Wallet, input};

use crate::{args::MessageArgs, bounded, context::Context, fail::Fail};

/// Returns the message from the arguments in the form that the wallet signs, or `None` if there is
/// none.
pub(super) async fn raw(
    context: &Context,
    client: &Client,
    wallet: &str,
    args: &MessageArgs,
) -> Result<Option<Vec<u8>>, Fail> {
    let text = match (&args.message, &args.message_file) {
        (Some(text), _) => text.clone(),
        (None, Some(path)) => {
            let bytes = bounded::read(path, bounded::TRANSACTION_FILE)?;
            if let Some(raw) = opaque(context, &client.reported_wallet(wallet).await?, path, &bytes)
            {
                return Ok(Some(raw));
            }

            let text = input::text(&bytes).ok_or_else(|| {
                Fail::invalid(format_args!("{}: not a text file", path.display()))
            })?;
            // Editors end a file with a line break that is not part of the message.
            let text = text.strip_suffix('\n').unwrap_or(&text);
            text.strip_suffix('\r').unwrap_or(text).to_owned()
        }
        (None, None) => return Ok(None),
    };
    let raw = client.reported_wallet(wallet).await?.message(&text)?;
    context
        .output
        .note(&format!("read as a text of {} bytes, to be signed as a message", text.len()));
    Ok(Some(raw))
}

/// Returns a file's exact bytes in the form that an opaque wallet signs, or `None` for any other
/// wallet.
pub(super) fn opaque(
    context: &Context,
    wallet: &Wallet,
    path: &Path,
    bytes: &[u8],
) -> Option<Vec<u8>> {
    let raw = wallet.opaque_message(bytes).ok()?;
    let path = path.display();
    let length = bytes.len();
    context
        .output
        .note(&format!("{path}: read as an opaque message of exactly its {length} bytes"));
    Some(raw)
}
