//! `quorate policy sign`: compares locally, shows the changes, asks for confirmation, then signs.
//!
//! The previous version may come from anywhere: it is trusted only if it has the hash that the new
//! document names.

use std::time::Duration;

use quorate_policy::{
    document::{Document, PolicyHash, address_book::record::RecordKind},
    records::addresses::AddressRecord,
    time::format_utc,
};
use serde_json::json;

use super::{cancellations, read, restriction::RestrictionDocument, review::Review, warnings};
use crate::{
    args::PolicySignArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    people::{self, Signing},
    terminal,
    verbs::waiting::Waiting,
};

/// The timeout for the coordinator. It is short because approvers also sign offline.
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

async fn review_version(context: &Context, args: &PolicySignArgs) -> Result<Review, Fail> {
    let (bytes, document) = read(&args.document)?;
    let hash = PolicyHash::of(&bytes);
    let (previous, not_compared) = previous(context, &document, args).await?;

    let waiting = match previous {
        Some(_) => fetch_waiting(context).await,
        None => None,
    };
    let pending = waiting.as_ref().and_then(|it| cancellations::other_pending(it, &hash));
    let is_rival = pending.is_none_or(|pending| pending.version == document.version());
    let cancelled = waiting.as_ref().filter(|_| is_rival);

    let mut review =
        Review::of_version(context, hash, &document, previous.as_ref(), cancelled).await?;
    review.warnings.extend(not_compared);
    if previous.is_some() || document.prev_hash().is_none() {
        review.warnings.extend(warnings::refusals(previous.as_ref(), &document));
    }

    match pending {
        // With --previous the signer does not depend on the coordinator, whose word may be false.
        Some(pending) if is_rival && review.loosens && args.previous.is_none() => {
            return Err(cancellations::blocked_by(pending));
        }
        Some(pending) if !is_rival || review.loosens => review.warnings.push(format!(
            "version {} is pending until {}; this document is refused until then",
            pending.version,
            format_utc(pending.effective_ms)
        )),
        _ => {}
    }
    Ok(review)
}

async fn fetch_waiting(context: &Context) -> Option<Waiting> {
    let waiting = async { Waiting::fetch(&context.connect("client").await.ok()?).await.ok() };
    tokio::time::timeout(FETCH_TIMEOUT, waiting).await.ok()?
}

async fn review(context: &Context, args: &PolicySignArgs) -> Result<(Review, &'static str), Fail> {
    let bytes = bounded::read(&args.document, bounded::POLICY_FILE)?;
    if RecordKind::of(&bytes).is_some() {
        let record = AddressRecord::parse(&bytes).map_err(Fail::invalid)?;
        let client = tokio::time::timeout(FETCH_TIMEOUT, context.connect("client")).await;
        let client = client.ok().and_then(Result::ok);
        let review = Review::of_address_record(client.as_ref(), record, None).await;
        return Ok((review, "address submit"));
    }
    let review = match RestrictionDocument::read(&args.document)? {
        Some(text) => Review::of_restriction(&text),
        None => review_version(context, args).await?,
    };
    Ok((review, "policy activate"))
}

pub(in crate::verbs) async fn run(context: &Context, args: &PolicySignArgs) -> Result<Reply, Fail> {
    let (review, install_command) = review(context, args).await?;
    review.show(context);

    // With --ssh-signature, the signing has already happened.
    context.announce_signer();
    let asks = !args.yes && args.person.ssh_signature.is_none() && terminal::is_attended();
    if asks && terminal::ask("Type `sign` to sign it: ").await?.as_deref() != Some("sign") {
        return Err(Fail::new(Exit::Interrupted, "nothing was signed"));
    }

    let (cluster, person) = (review.cluster.as_str(), &args.person);
    let fresh = || Ok(review.consent(people::common(cluster, &person.person, &person.credential)?));
    let reply = match people::sign(context, person, fresh, |statement| review.check(statement))? {
        Signing::Done(signed) => {
            let out = args.out.clone().unwrap_or_else(|| {
                args.document.with_extension(format!("{}.statement", person.person))
            });
            let (wrote, hash) = (people::write_statement(&out, &signed)?, hex::encode(review.id));
            let (document, file) = (shell_word(&args.document), shell_word(&out));
            let mut human = format!(
                "signed {hash} as {}\n{wrote} {}\ninstall it when enough approvers have signed:\n  quorate {install_command} {document} --statement {file} --statement …",
                signed.person(),
                out.display(),
            );
            if review.is_proposable() {
                human.push_str(&format!(
                    "\nor have the coordinator collect the signatures:\n  quorate proposal open {document} --statement {file}"
                ));
            }
            Reply::new(human, json!({"hash": hash, "person": signed.person(), "statement": out}))
        }
        Signing::Written => crate::verbs::freeze::written(person),
    };

    Ok(review.fields().into_iter().fold(reply, |reply, (name, value)| reply.field(name, value)))
}

/// Returns the previous version, or a warning if there is one but it is unavailable.
async fn previous(
    context: &Context,
    document: &Document,
    args: &PolicySignArgs,
) -> Result<(Option<Document>, Option<String>), Fail> {
    if let Some(path) = &args.previous {
        let (bytes, previous) = read(path)?;
        if document.prev_hash() != Some(&PolicyHash::of(&bytes)) {
            let message = format!("{} is not the document that prev_hash names", path.display());
            return Err(Fail::invalid(message).hint(
                "pass the exact file that was signed as the previous version, or omit --previous",
            ));
        }
        return Ok((Some(previous), None));
    }

    let Some(hash) = document.prev_hash() else {
        return Ok((None, None));
    };
    let version = document.version().saturating_sub(1);
    let why = match tokio::time::timeout(FETCH_TIMEOUT, fetch(context, version, hash)).await {
        Ok(Ok(previous)) => return Ok((Some(previous), None)),
        Ok(Err(fail)) => fail.message,
        Err(_) => "the coordinator does not answer".to_owned(),
    };

    // Keep it on one line: the text may come from the coordinator.
    let why = crate::output::printable(&why);
    let warning = format!(
        "cannot compare with version {version}, so changes are not highlighted; pass that document with --previous FILE ({why})"
    );
    Ok((None, Some(warning)))
}

async fn fetch(context: &Context, version: u64, hash: &PolicyHash) -> Result<Document, Fail> {
    let info = context.connect("client").await?.policy(version).await?;
    if PolicyHash::of(&info.document) != *hash {
        return Err(Fail::invalid("the coordinator's document does not match prev_hash"));
    }
    Document::parse(&info.document).map_err(Fail::invalid)
}
