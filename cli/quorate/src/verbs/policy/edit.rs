//! `quorate policy edit`. The draft is an ordinary file that is never reset or removed, so no
//! mistake loses work.

use std::{ffi::OsString, path::Path};

use quorate_policy::{
    compare::compare,
    document::{Document, PolicyHash},
    draft,
    time::format_utc,
};
use serde_json::json;

use super::{active, changes, check, read, warnings};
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
    bytes: Vec<u8>,
    document: Document,
    /// The time at which another, waiting successor takes effect, in Unix milliseconds.
    waiting_ms: Option<u64>,
}

pub(in crate::verbs) async fn run(context: &Context, args: &PolicyEditArgs) -> Result<Reply, Fail> {
    let editor = (!args.no_editor).then(editor).transpose()?;
    let base = base(context, args).await?;
    let version = base.document.version().saturating_add(1);
    let path = args.draft.clone().unwrap_or_else(|| format!("policy-{version}.toml").into());
    let file = path.display();

    if path.exists() {
        // Do not let anyone work on a draft that another version has superseded.
        if let Ok((_, document)) = read(&path) {
            follows(&document, &base, &path)?;
        }
        context.output.note(&format!("continuing with {file}"));
    } else {
        let text = draft::successor(&base.bytes).map_err(Fail::invalid)?;
        disk::write_new(&path, text.as_bytes())?;
    }

    let edited = edit(context, editor.as_ref(), &path).await;
    let (bytes, document) = edited.map_err(|fail| {
        fail.hint(format_args!(
            "your changes are saved in {file}; run the same command to continue"
        ))
    })?;
    follows(&document, &base, &path)?;

    let (hash, comparison) = (PolicyHash::of(&bytes), compare(&base.document, &document));
    let mut human = format!(
        "{file} is version {version} of policy {}\n  {}\n{}\n",
        document.policy_id(),
        changes::lines(&comparison).join("\n  "),
        changes::needs(&comparison, &document)?,
    );
    let mut warnings = warnings::of(context, Some(&base.document), &document).await;
    warnings.extend(warnings::refusals(Some(&base.document), &document));
    human.extend(warnings.iter().map(|one| format!("warning    {one}\n")));
    if let Some(from) = base.waiting_ms.map(format_utc) {
        human.push_str(&format!(
            "another version {version} is waiting until {from}; only a tightening can replace it\n"
        ));
    }
    human.push_str(&format!(
        "nothing is installed yet; next:\n  quorate policy lint {file}\n  quorate proposal open {file}"
    ));

    let json = json!({
        "file": path.to_string_lossy(), "version": version, "hash": hash.to_string(), "comparison": changes::object(&comparison),
        "warnings": warnings,
    });
    Ok(Reply::new(human, json))
}

async fn base(context: &Context, args: &PolicyEditArgs) -> Result<Base, Fail> {
    if let Some(path) = &args.previous {
        let (bytes, document) = read(path)?;
        return Ok(Base { bytes, document, waiting_ms: None });
    }
    let client = context.connect("client").await?;
    let bytes = active(&client).await?.document.to_vec();
    let document = Document::parse(&bytes).map_err(|error| {
        Fail::invalid(format_args!("failed to parse the active policy: {error}"))
            .hint("use the build that the coordinator runs")
    })?;
    let waiting = client.policy(document.version().saturating_add(1)).await;
    Ok(Base { bytes, document, waiting_ms: waiting.ok().map(|info| info.effective_ms) })
}

/// Checks that nodes would accept the draft as the next version.
fn follows(draft: &Document, base: &Base, path: &Path) -> Result<(), Fail> {
    let (before, hash) = (&base.document, PolicyHash::of(&base.bytes));
    let version = before.version().saturating_add(1);
    let wanted = if draft.prev_hash() != Some(&hash) {
        format!("prev_hash = \"{hash}\"")
    } else if draft.version() != version {
        format!("version = {version}")
    } else if draft.policy_id() != before.policy_id() {
        format!("policy_id = \"{}\"", before.policy_id())
    } else if draft.cluster_id() != before.cluster_id() {
        format!("cluster_id = \"{}\"", before.cluster_id())
    } else {
        return Ok(());
    };
    let message = format!(
        "{} does not follow version {}: it needs {wanted}",
        path.display(),
        before.version()
    );
    Err(Fail::new(Exit::Conflict, message)
        .hint("the file is unchanged; pass a new file name, and make your changes there"))
}

/// Reopens the editor until the draft is valid or the user gives up.
async fn edit(
    context: &Context,
    editor: Option<&OsString>,
    path: &Path,
) -> Result<(Vec<u8>, Document), Fail> {
    loop {
        if let Some(editor) = editor {
            open(editor, path).await?;
        }
        // Some editors save with a byte-order mark or in UTF-16, which nodes refuse.
        let saved = bounded::read(path, bounded::POLICY_FILE)?;
        if let Some(text) = quorate_client::input::text(&saved).filter(|it| it.as_bytes() != saved)
        {
            disk::replace(path, text.as_bytes())?;
        }

        let checked =
            read(path).and_then(|draft| check::cluster_of(context, &draft.1, path).map(|_| draft));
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
    let editor = named.find(|editor| !editor.is_empty());
    editor.or_else(|| terminal::is_attended().then(|| "vi".into())).ok_or_else(|| {
        Fail::new(Exit::Usage, "no terminal, and no editor is configured")
            .hint("set EDITOR, or add --no-editor")
    })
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
