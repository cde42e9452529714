//! `quorate transfer send`: one payment, which repeating the command never pays twice.

use quorate_client::{
    Client, Error, Fix, Retry, Transfer, TransferStatus, transfer::sweeps::unit_of_all,
};
use quorate_formats::address_book::entry::read_address;
use quorate_formats::payouts::derived_key;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    chain::Address, document::units::written::WrittenAmount, pasted::PastedAddress,
    prepare::pasted_recipient, recipients::Payee, time::format_utc,
};
use serde_json::json;

use super::{REFUSED_HINT, REPEAT_HINT, active_policy, follow, open_initiator};
use crate::{
    args::transfer::TransferSendArgs,
    context::Context,
    disk,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::Reply,
    recipient_warnings::RecipientWarnings,
    terminal,
};

/// More decimals than any asset has, so that all spellings of an amount give one number.
const KEY_DECIMALS: u8 = 40;

/// The origin of a transfer's idempotency key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyOrigin {
    /// From `--idempotency-key`.
    Stated,
    /// From the payment, so equal payments share it.
    Derived,
}

pub(super) async fn run(context: &Context, args: TransferSendArgs) -> Result<Reply, Fail> {
    let options = &args.options;
    let (initiator, key) = open_initiator(context, &options.initiator)?;
    let wallet = args.wallet.unwrap_or_default();
    let amount = args.amount.unwrap_or_default();
    let mut transfer = Transfer::new(wallet, amount, args.to.unwrap_or_default(), "", initiator);
    transfer.memo = args.memo.unwrap_or_default();
    transfer.note = args.note.unwrap_or_default();
    transfer.fee_cap = options.fee_cap.clone().unwrap_or_default();
    let origin =
        if args.idempotency_key.is_some() { KeyOrigin::Stated } else { KeyOrigin::Derived };
    transfer.idempotency_key = args.idempotency_key.unwrap_or_else(|| default_key(&transfer));

    let client = context.connect("client").await?;
    let lifetime = Lifetime::new(&client, options.valid_for).await;
    let lifetime = lifetime.map_err(|error| Fail::from(error).hint(REPEAT_HINT))?;
    transfer.lifetime = lifetime.of(transfer.lifetime, &transfer.wallet, &transfer.initiator);
    let recipient_check = Box::pin(make_recipient_bare(&client, &mut transfer)).await;

    if let Some(path) = &args.out {
        recipient_check?;
        let prepared = client.prepare_transfer(&transfer, &*key).await?;
        disk::write_new(path, prepared.as_bytes())?;
        let json =
            json!({"intent": path.to_string_lossy(), "transfer_id": prepared.id().to_string()});
        return Ok(Reply::new(format!("wrote {}; nothing was sent", path.display()), json));
    }

    let earlier = find_earlier(&client, &transfer, origin).await?;
    match recipient_check {
        // The key's transfer may be paid, so the client must report it as a conflict.
        Err(Fail { exit: Exit::Invalid, .. })
            if origin == KeyOrigin::Stated && earlier.is_some() => {}
        checked => checked?,
    }
    if let Some(earlier) = &earlier {
        context.output.must_see(&check_repetition(earlier, origin)?);
    } else if unit_of_all(&transfer.amount).is_some() {
        context.output.note("asking the relayer for the balance; on Bitcoin this can take minutes");
    }

    let warnings = Box::pin(find_warnings(&client, &transfer)).await?;
    warnings.show(context.output);
    if earlier.is_none() && warnings.names_a_recipient() && terminal::is_attended() {
        let answer = terminal::ask("Type `send` to pay this recipient anyway: ").await?;
        if answer.as_deref() != Some("send") {
            return Err(Fail::new(Exit::Interrupted, "this command sent nothing"));
        }
    }

    let status = client.send_transfer(&transfer, &*key).await.map_err(with_safe_hint)?;
    let reply = follow(context, &client, status, options.wait, options.until).await?;
    let reply = reply.field("recipient_warnings", warnings.to_json());
    Ok(reply.field("sent_earlier", earlier.is_some().into()))
}

/// A sweep or a top-up names no recipient, and so has no warnings.
async fn find_warnings(client: &Client, transfer: &Transfer) -> Result<RecipientWarnings, Fail> {
    let recipient = Address::parse(&transfer.recipient).ok();
    let payees = recipient.map(|address| (None, Payee::of_transfer(address)));
    RecipientWarnings::find(client, None, Vec::from_iter(payees)).await
}

/// Converts an error after which the transfer may exist, so that the hint invites no second payment.
fn with_safe_hint(error: Error) -> Fail {
    match error {
        Error::Retry(Retry::OutcomeUnknown { .. }) => Fail::from(error).hint(REFUSED_HINT),
        Error::Retry(_) => Fail::from(error).hint(REPEAT_HINT),
        other => other.into(),
    }
}

/// Finds the transfer that already has this one's idempotency key.
async fn find_earlier(
    client: &Client,
    transfer: &Transfer,
    origin: KeyOrigin,
) -> Result<Option<TransferStatus>, Fail> {
    match client.transfer_by_key(&transfer.initiator, &transfer.idempotency_key).await {
        Ok(earlier) => Ok(Some(earlier)),
        Err(Error::Fix(Fix::Unknown { .. } | Fix::Malformed { .. })) => Ok(None),
        // The coordinator stores the transfer, and compares it with the nodes' once they are back.
        Err(Error::Retry(Retry::Unavailable { .. })) if origin == KeyOrigin::Stated => Ok(None),
        Err(error) => Err(with_safe_hint(error)),
    }
}

/// Returns the notice that the command repeats an earlier transfer, or refuses if that is in doubt.
fn check_repetition(earlier: &TransferStatus, origin: KeyOrigin) -> Result<String, Fail> {
    let subject = format!("transfer {} of {}", earlier.id, format_utc(earlier.created_ms));
    if origin == KeyOrigin::Stated {
        return Ok(format!("{subject} has this idempotency key; nothing new is sent"));
    }

    // Without a key, a later equal payment cannot be told from a repeated command.
    if now_ms()? >= earlier.expires_ms {
        let message = format!("{subject} is an equal payment, and is {}", earlier.state);
        return Err(Fail::new(Exit::Conflict, message).hint(
            "nothing was sent; only if this is another payment, name it with --idempotency-key",
        ));
    }
    Ok(format!(
        "{subject} is an equal payment, so nothing new is sent; only if this is another payment, name it with --idempotency-key"
    ))
}

/// Replaces a pasted recipient by its bare address. After an error the text stays as it is, which
/// the client refuses.
async fn make_recipient_bare(client: &Client, transfer: &mut Transfer) -> Result<(), Fail> {
    // The wallet selector implies the recipient.
    if transfer.recipient.is_empty() {
        return Ok(());
    }
    let pasted = PastedAddress::parse(&transfer.recipient)
        .map_err(|cause| Fail::invalid(format_args!("invalid recipient: it {cause}")))?;
    let address = if pasted.has_terms() {
        let policy = active_policy(client).await?;
        pasted_recipient(&policy, &transfer.wallet, &transfer.amount, &pasted)
            .map_err(Fail::invalid)?
    } else {
        pasted.address()
    };
    transfer.recipient = address.to_string();
    Ok(())
}

/// Derives an idempotency key from the payment, however its amount and recipient are spelt.
fn default_key(transfer: &Transfer) -> String {
    let amount = normal_amount(&transfer.amount).unwrap_or_else(|| transfer.amount.clone());
    let recipient =
        read_address(&transfer.recipient).map(|address| address.to_string()).unwrap_or_default();
    derived_key("payment", &[&transfer.wallet, &amount, &recipient, &transfer.memo])
}

/// Returns the one spelling of an amount with a unit.
fn normal_amount(text: &str) -> Option<String> {
    if let Ok(amount) = WrittenAmount::parse(text)
        && let Some(symbol) = amount.symbol()
        && let Ok(number) = amount.in_unit(symbol, KEY_DECIMALS)
    {
        return Some(format!("{number} {}", symbol.to_uppercase()));
    }
    Some(format!("all {}", unit_of_all(text)?.to_uppercase()))
}
