//! `quorate policy import-abi`. Its rules are guesses, so it never proposes them.

#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::verbs) mod fuzzing;

use std::path::Path;

use quorate_policy_editors::import_abi::{AbiImport, ContractFile, ImportedRules};
use serde_json::json;

use super::Change;
use crate::{
    args::{change::ChangeArgs, import_abi::ImportAbiArgs},
    bounded,
    context::Context,
    fail::Fail,
    output::Reply,
};

pub(in crate::verbs) async fn run(context: &Context, args: &ImportAbiArgs) -> Result<Reply, Fail> {
    let import = AbiImport {
        wallet: args.wallet.clone(),
        contract: args.contract,
        functions: args.functions.clone(),
        token: args.token,
        list: args.list.clone(),
        initiators: args.initiators.clone(),
        widen_existing_rules: args.widen_existing_rules,
    };
    let file = read_with_includes(&args.file)?;
    if args.draft.is_none() {
        return Ok(toml_reply(&import.rules(file, args.chain)?));
    }

    let files = ChangeArgs {
        draft: args.draft.clone(),
        previous: args.previous.clone(),
        ..ChangeArgs::default()
    };
    let change = Change::open(context, &files).await?;
    let (edited, imported) = import.apply(&change.draft, file)?;
    Ok(with_rules(change.finish(context, &files, edited).await?, &imported))
}

fn read_with_includes(path: &Path) -> Result<ContractFile, Fail> {
    let mut file = ContractFile::parse(&path.to_string_lossy(), &read_text(path)?)?;
    let mut path = path.to_owned();
    while let Some(name) = file.next_include()? {
        path.set_file_name(name);
        file.include(&path.to_string_lossy(), &read_text(&path)?)?;
    }
    Ok(file)
}

fn read_text(path: &Path) -> Result<String, Fail> {
    Ok(quorate_client::input::text(&bounded::read(path, bounded::ABI_FILE)?).unwrap_or_default())
}

fn toml_reply(imported: &ImportedRules) -> Reply {
    let text = imported.toml();
    let json = json!({"toml": text, "notes": imported.notes});
    with_rules(Reply::new(text, json), imported)
}

fn with_rules(reply: Reply, imported: &ImportedRules) -> Reply {
    let rules = imported.rules.iter().map(|rule| {
        json!({
            "id": rule.id, "function": rule.signature.to_string(),
            "selector": rule.signature.selector().to_string(), "review": rule.review,
        })
    });
    let skipped = imported.skipped.iter();
    let skipped =
        skipped.map(|function| json!({"function": function.name, "reason": function.reason}));
    reply.field("rules", rules.collect()).field("skipped", skipped.collect())
}
