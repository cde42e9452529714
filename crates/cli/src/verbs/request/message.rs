//! A text that is signed as a message.

use quorate_client::{Client, input};

use crate::{args::MessageArgs, context::Context, disk, fail::Fail};

/// The text that the arguments ask to sign, in the form in which the wallet signs it; `None` if they name none.
pub(super) async fn raw(
    context: &Context,
    client: &Client,
    wallet: &str,
    args: &MessageArgs,
) -> Result<Option<Vec<u8>>, Fail> {
    let text = match (&args.message, &args.message_file) {
        (Some(text), _) => text.clone(),
        (None, Some(path)) => {
            let text = input::text(&disk::read(path)?)
                .ok_or_else(|| Fail::invalid(format_args!("{}: it is no text", path.display())))?;
            // Editors end a file with a line break that belongs to no message.
            let text = text.strip_suffix('\n').unwrap_or(&text);
            text.strip_suffix('\r').unwrap_or(text).to_owned()
        }
        (None, None) => return Ok(None),
    };
    let raw = client.wallet(wallet).await?.message(&text)?;
    context
        .output
        .note(&format!("taken for a text of {} bytes, to be signed as a message", text.len()));
    Ok(Some(raw))
}
