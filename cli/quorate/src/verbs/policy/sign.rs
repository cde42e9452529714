//! `quorate policy sign`: compares locally, shows the changes, asks for confirmation, then signs.
//!
//! The previous version may come from anywhere: it is trusted only if it has the hash that the new
//! document names.

use quorate_policy::{
    document::{Document, PolicyHash, address_book::record::RecordKind},
    records::addresses::AddressRecord,
    time::format_utc,
};
use serde_json::json;

use super::{
    FETCH_TIMEOUT, PolicyFile, ask_briefly, cancellations, restriction::RestrictionDocument,
    review::Review, warnings,
};
use crate::{
    args::PolicySignArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable, shell_word},
    people::{self, Signing},
    terminal,
    verbs::waiting::Waiting,
};

/// The version that a document succeeds.
enum Predecessor {
    Known(Box<Document>),
    /// The document is a first policy.
    None,
    Unavailable {
        warning: String,
    },
}

async fn review_version(context: &Context, args: &PolicySignArgs) -> Result<Review, Fail> {
    let PolicyFile { bytes, document } = PolicyFile::read(&args.document)?;
    let hash = PolicyHash::of(&bytes);
    let predecessor = predecessor(context, &document, args).await?;
    let (previous, waiting) = match &predecessor {
        Predecessor::Known(previous) => (Some(&**previous), fetch_waiting(context).await),
        Predecessor::None | Predecessor::Unavailable { .. } => (None, None),
    };

    let pending = waiting.as_ref().and_then(|waiting| cancellations::other_pending(waiting, &hash));
    // The waiting changes say nothing about a document that must wait for the pending version.
    let is_next = pending.is_none_or(|pending| pending.version == document.version());
    let cancellable = if is_next { waiting.as_ref() } else { None };

    let mut review = Review::of_version(context, hash, &document, previous, cancellable).await?;
    if let Predecessor::Unavailable { warning } = &predecessor {
        review.warnings.push(warning.clone());
    } else {
        review.warnings.extend(warnings::refusals(previous, &document));
    }

    match pending {
        // With --previous the signer does not depend on the coordinator, whose word may be false.
        Some(pending) if is_next && review.loosens && args.previous.is_none() => {
            return Err(cancellations::blocked_by(pending));
        }
        Some(pending) if !is_next || review.loosens => review.warnings.push(format!(
            "version {} is pending until {}; this document is refused until then",
            pending.version,
            format_utc(pending.effective_ms)
        )),
        _ => {}
    }
    Ok(review)
}

async fn fetch_waiting(context: &Context) -> Option<Waiting> {
    ask_briefly(async { Waiting::fetch(&context.connect("client").await.ok()?).await.ok() }).await
}

/// Returns the review of the file, and the subcommand that installs that kind of document.
async fn review(context: &Context, args: &PolicySignArgs) -> Result<(Review, &'static str), Fail> {
    let bytes = bounded::read(&args.document, bounded::POLICY_FILE)?;
    if RecordKind::of(&bytes).is_some() {
        let record = AddressRecord::parse(&bytes).map_err(Fail::invalid)?;
        let client = ask_briefly(async { context.connect("client").await.ok() }).await;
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
    review.show(context)?;

    // With --ssh-signature, the signing has already happened.
    context.announce_signer();
    let asks = !args.yes && args.person.ssh_signature.is_none() && terminal::is_attended();
    if asks && terminal::ask("Type `sign` to sign it: ").await?.as_deref() != Some("sign") {
        return Err(Fail::new(Exit::Interrupted, "nothing was signed"));
    }

    let cluster = review.cluster.as_str();
    let person = &args.person;
    let fresh = || Ok(review.consent(people::common(cluster, &person.person, &person.credential)?));
    let reply = match people::sign(context, person, fresh, |statement| review.check(statement))? {
        Signing::Done(signed) => {
            let out = args.out.clone().unwrap_or_else(|| {
                args.document.with_extension(format!("{}.statement", person.person))
            });
            let wrote = people::write_statement(&out, &signed)?;

            let hash = hex::encode(review.id);
            let document = shell_word(&args.document);
            let file = shell_word(&out);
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

    Ok(review.add_to(reply))
}

async fn predecessor(
    context: &Context,
    document: &Document,
    args: &PolicySignArgs,
) -> Result<Predecessor, Fail> {
    if let Some(path) = &args.previous {
        let previous = PolicyFile::read(path)?;
        if !previous.is_followed_by(document) {
            let message = format!("{} is not the document that prev_hash names", path.display());
            return Err(Fail::invalid(message).hint(
                "pass the exact file that was signed as the previous version, or omit --previous",
            ));
        }
        return Ok(Predecessor::Known(Box::new(previous.document)));
    }

    let Some(hash) = document.prev_hash() else {
        return Ok(Predecessor::None);
    };
    let version = document.version().saturating_sub(1);
    let why = match tokio::time::timeout(FETCH_TIMEOUT, fetch(context, version, hash)).await {
        Ok(Ok(previous)) => return Ok(Predecessor::Known(Box::new(previous))),
        Ok(Err(fail)) => fail.message,
        Err(_) => "the coordinator does not answer".to_owned(),
    };

    // Keep it on one line: the text may come from the coordinator.
    let why = printable(&why);
    let warning = format!(
        "cannot compare with version {version}, so changes are not highlighted; pass that document with --previous FILE ({why})"
    );
    Ok(Predecessor::Unavailable { warning })
}

async fn fetch(context: &Context, version: u64, hash: &PolicyHash) -> Result<Document, Fail> {
    let info = context.connect("client").await?.policy(version).await?;
    if PolicyHash::of(&info.document) != *hash {
        return Err(Fail::invalid("the coordinator's document does not match prev_hash"));
    }
    Document::parse(&info.document).map_err(Fail::invalid)
}
