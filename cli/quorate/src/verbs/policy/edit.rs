//! `quorate policy edit`. The draft is an ordinary file that is never reset or removed, so no
//! mistake loses work.

use std::{ffi::OsString, path::Path};

use quorate_policy::{compare::compare, document::Document, draft, time::format_utc};
use quorate_policy_editors::check_successor;
use serde_json::json;

use super::{PolicyFile, changes, check, warnings};
use crate::{
    args::people::PolicyEditArgs,
    bounded,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::Reply,
    terminal,
};

/// The document that a draft succeeds.
struct Base {
    policy: PolicyFile,
    /// The time at which another, waiting successor takes effect, in Unix milliseconds.
    waiting_ms: Option<u64>,
}

pub(in crate::verbs) async fn run(context: &Context, args: &PolicyEditArgs) -> Result<Reply, Fail> {
    let editor = if args.no_editor { None } else { Some(editor()?) };
    let Base { policy: base, waiting_ms } = base(context, args).await?;
    let version = base.document.version().saturating_add(1);
    let path = args.draft.clone().unwrap_or_else(|| format!("policy-{version}.toml").into());
    let file = path.display();
    let check_follows = |draft: &Document| {
        check_successor(&path.to_string_lossy(), draft, &base.document, &base.hash())
    };

    if path.exists() {
        // Do not let anyone work on a draft that another version has superseded.
        if let Ok(existing) = PolicyFile::read(&path) {
            check_follows(&existing.document)?;
        }
        context.output.note(&format!("continuing with {file}"));
    } else {
        let text = draft::successor(&base.bytes).map_err(Fail::invalid)?;
        disk::write_new(&path, text.as_bytes())?;
    }

    let edited = edit(context, editor.as_ref(), &path).await.map_err(|fail| {
        fail.hint(format_args!(
            "your changes are saved in {file}; run the same command to continue"
        ))
    })?;
    let document = &edited.document;
    check_follows(document)?;

    let comparison = compare(&base.document, document);
    let mut human = format!(
        "{file} is version {version} of policy {}\n  {}\n{}\n",
        document.policy_id(),
        changes::lines(&comparison).join("\n  "),
        changes::needs(&comparison, document)?,
    );
    let mut warnings = warnings::of(context, Some(&base.document), document).await;
    warnings.extend(warnings::refusals(Some(&base.document), document));
    human.extend(warnings.iter().map(|warning| format!("warning    {warning}\n")));
    if let Some(from) = waiting_ms.map(format_utc) {
        human.push_str(&format!(
            "another version {version} is waiting until {from}; only a tightening can replace it\n"
        ));
    }
    human.push_str(&format!(
        "nothing is installed yet; next:\n  quorate policy lint {file}\n  quorate proposal open {file}"
    ));

    let json = json!({
        "file": path.to_string_lossy(), "version": version, "hash": edited.hash().to_string(),
        "comparison": changes::object(&comparison), "warnings": warnings,
    });
    Ok(Reply::new(human, json))
}

async fn base(context: &Context, args: &PolicyEditArgs) -> Result<Base, Fail> {
    if let Some(path) = &args.previous {
        return Ok(Base { policy: PolicyFile::read(path)?, waiting_ms: None });
    }
    let client = context.connect("client").await?;
    let policy = PolicyFile::fetch(&client).await?;
    let waiting = client.policy(policy.document.version().saturating_add(1)).await;
    Ok(Base { policy, waiting_ms: waiting.ok().map(|info| info.effective_ms) })
}

/// Reopens the editor until the draft is valid or the user gives up.
async fn edit(
    context: &Context,
    editor: Option<&OsString>,
    path: &Path,
) -> Result<PolicyFile, Fail> {
    loop {
        if let Some(editor) = editor {
            open(editor, path).await?;
        }
        // Some editors save with a byte-order mark or in UTF-16, which nodes refuse.
        let saved = bounded::read(path, bounded::POLICY_FILE)?;
        if let Some(text) = quorate_client::input::text(&saved)
            && text.as_bytes() != saved
        {
            disk::replace(path, text.as_bytes())?;
        }

        let checked = PolicyFile::read(path).and_then(|draft| {
            check::cluster_of(context, &draft.document, path)?;
            Ok(draft)
        });
        match checked {
            Err(fail) if editor.is_some() && terminal::is_attended() => {
                context.output.must_see(&fail.message);
                let answer = terminal::ask("Edit it again? [Y/n] ").await?;
                if answer.is_none_or(|answer| answer.starts_with(['n', 'N'])) {
                    return Err(fail);
                }
            }
            end => return end,
        }
    }
}

fn editor() -> Result<OsString, Fail> {
    let mut named = ["VISUAL", "EDITOR"].into_iter().filter_map(std::env::var_os);
    match named.find(|editor| !editor.is_empty()) {
        Some(editor) => Ok(editor),
        None if terminal::is_attended() => Ok("vi".into()),
        None => Err(Fail::new(Exit::Usage, "no terminal, and no editor is configured")
            .hint("set EDITOR, or add --no-editor")),
    }
}

/// Runs the editor through a shell, because it may include arguments. The path is passed as an
/// argument, never as part of the script.
async fn open(editor: &OsString, path: &Path) -> Result<(), Fail> {
    let mut script = editor.clone();
    script.push(" \"$1\"");
    let status = tokio::process::Command::new("sh")
        .arg("-c")
        .arg(script)
        .arg("editor")
        .arg(Path::new(".").join(path))
        // Standard output is for the reply.
        .stdout(terminal::screen().map_err(Fail::failed)?)
        .status()
        .await;
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            Err(Fail::failed(format_args!("the editor `{}` failed ({status})", editor.display())))
        }
        Err(error) => Err(Fail::failed(format_args!("cannot start the editor: {error}"))),
    }
}
