//! `quorate request export` and `quorate request qr`: carry a request to an offline approver, and the
//! signed statement back.

mod display;
mod frames;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;

use std::{
    fs::{self, File},
    io::{self, BufReader, IsTerminal as _, Read as _},
    path::Path,
};

use quorate_client::RequestId;
use quorate_policy::statement::{SignedStatement, Statement};
use serde_json::json;
use zeroize::Zeroizing;

use self::{
    display::{QrSequence, ScreenSize},
    frames::{MAX_FILE, Redundancy, Resource, ResourceType},
};
use super::{decide::names::Names, request};
use crate::{
    args::qr::{QrCommand, QrScanArgs, QrShowArgs, RequestExportArgs},
    context::Context,
    disk,
    fail::Fail,
    offline,
    output::{Progress, Reply, shell_word},
    terminal,
};

/// The default fragment size, in bytes.
const DEFAULT_FRAGMENT: u16 = 200;
/// The fragment sizes that an animation tries in turn. The last fits a terminal of 80 by 24.
const TERMINAL_FRAGMENTS: [u16; 5] = [DEFAULT_FRAGMENT, 150, 100, 70, 40];

pub(super) async fn run(context: &Context, command: QrCommand) -> Result<Reply, Fail> {
    match command {
        QrCommand::Show(args) => show(context, &args),
        QrCommand::Scan(args) => scan(context, &args),
    }
}

pub(super) async fn export(context: &Context, args: &RequestExportArgs) -> Result<Reply, Fail> {
    let id = request::parse_id(&args.id)?;
    let client = context.connect("client").await?;
    // A request that cannot be reviewed here is still exported, and refused by the approver.
    let names = match client.review_with_readings(id).await {
        Ok(review) => Names::of(&client, &review).await,
        Err(_) => None,
    };
    let state = client.request_state(id, &names.unwrap_or_default().wallets).await?;
    offline::write_state(&args.out, &state)?;

    let human = format!(
        "wrote {}; it contains no secret\n\
         carry the file to the offline machine, or show it with:\n  quorate request qr show {}\n\
         review and approve it there with:\n  {}",
        args.out.display(),
        shell_word(&args.out),
        approve_command(id, &args.out)
    );
    Ok(Reply::new(human, json!({"file": args.out.to_string_lossy(), "request_id": id.to_string()})))
}

fn approve_command(id: RequestId, state: &Path) -> String {
    format!(
        "quorate approve {id} --state {} --out approval.statement \
         --person NAME --credential ID --signing-key FILE",
        shell_word(state)
    )
}

fn show(context: &Context, args: &QrShowArgs) -> Result<Reply, Fail> {
    let resource = read_resource(&args.file)?;
    let name = resource.resource_type.as_str();
    let is_json = context.output.is_json();
    let on_terminal = terminal::is_attended() && io::stdout().is_terminal();
    if on_terminal && !is_json && !args.text && args.svg.is_none() {
        fit(&resource, args.fragment, ScreenSize::of_terminal())?.animate()?;
        let human = format!(
            "showed {}; the other machine reads the codes with:\n  quorate request qr scan --out FILE",
            args.file.display()
        );
        return Ok(Reply::new(human, json!({"type": name})));
    }

    let fragment = args.fragment.unwrap_or(DEFAULT_FRAGMENT);
    let frames =
        frames::encode(resource.resource_type, &resource.file, fragment, Redundancy::None)?;
    let json = json!({"type": name, "bytes": resource.file.len(), "frames": frames});
    let Some(dir) = &args.svg else {
        return Ok(Reply::new(frames.join("\n"), json).field("files", json!([])));
    };

    let files = write_images(dir, &QrSequence::new(frames)?)?;
    let noun = if files.len() == 1 { "QR code" } else { "QR codes" };
    let human = format!("wrote {} {noun} to {}", files.len(), dir.display());
    Ok(Reply::new(human, json).field("files", json!(files)))
}

/// Reads a state file or a signed statement. Any other file could be a key, and is refused.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn read_resource(path: &Path) -> Result<Resource, Fail> {
    // The capacity prevents reallocation, which would leave a copy of a key behind.
    let limit = MAX_FILE.saturating_add(1);
    let mut bytes = Zeroizing::new(Vec::with_capacity(limit));
    File::open(path)
        .and_then(|file| file.take(limit as u64).read_to_end(&mut bytes))
        .map_err(|e| Fail::read(path, &e))?;
    let name = path.display();
    if bytes.len() > MAX_FILE {
        return Err(Fail::invalid(format_args!(
            "{name} is too large for QR codes; the limit is {MAX_FILE} bytes"
        ))
        .hint("carry the file on removable media"));
    }

    let resource_type = if offline::decode_state(&bytes).is_some() {
        ResourceType::State
    } else if SignedStatement::decode(&bytes).is_ok() {
        ResourceType::Statement
    } else {
        return Err(Fail::invalid(format_args!(
            "{name} is neither a state file nor a signed statement"
        ))
        .hint("pass a file from `quorate request export` or `quorate approve --out`"));
    };
    Ok(Resource { resource_type, file: bytes.to_vec() })
}

/// Encodes an animation with the given fragment size, or else the largest that fits the screen.
fn fit(resource: &Resource, fragment: Option<u16>, screen: ScreenSize) -> Result<QrSequence, Fail> {
    let mut needed = screen;
    let sizes = fragment.as_ref().map_or(&TERMINAL_FRAGMENTS[..], std::slice::from_ref);
    for &size in sizes {
        let encoded =
            frames::encode(resource.resource_type, &resource.file, size, Redundancy::Double);
        let frames = match encoded {
            Ok(frames) => frames,
            Err(fail) if fragment.is_some() => return Err(fail),
            // The file needs too many fragments of this size, so the window has to grow.
            Err(_) => break,
        };
        let sequence = QrSequence::new(frames)?;
        needed = sequence.size();
        if screen.contains(needed) {
            return Ok(sequence);
        }
    }
    Err(Fail::invalid(format_args!(
        "the QR codes need {} columns and {} rows, but the terminal has {} and {}",
        needed.columns, needed.rows, screen.columns, screen.rows
    ))
    .hint("enlarge the window, or use a smaller --fragment or --svg DIR"))
}

/// Writes numbered SVG files, and returns their paths.
fn write_images(dir: &Path, sequence: &QrSequence) -> Result<Vec<String>, Fail> {
    fs::create_dir_all(dir).map_err(|e| Fail::write(dir, &e))?;
    if fs::read_dir(dir).map_err(|e| Fail::read(dir, &e))?.next().is_some() {
        return Err(Fail::invalid(format_args!("{} is not empty", dir.display()))
            .hint("choose a new directory, so that the codes of two files are not mixed"));
    }
    let write = |(image, number): (Result<String, Fail>, u32)| {
        let path = dir.join(format!("{number:04}.svg"));
        disk::write_new(&path, image?.as_bytes())?;
        Ok(path.to_string_lossy().into_owned())
    };
    sequence.images().zip(1..).map(write).collect()
}

fn scan(context: &Context, args: &QrScanArgs) -> Result<Reply, Fail> {
    // Fail before the user has scanned anything.
    if args.out.symlink_metadata().is_ok() {
        return Err(Fail::invalid(format_args!("{} already exists", args.out.display()))
            .hint("choose another file with --out"));
    }

    let progress = Progress::spinner(context.output, "waiting for the first frame");
    let report = |known, total| progress.message(&format!("read {known} of {total} fragments"));
    let resource = if args.frames == Path::new("-") {
        frames::read(io::stdin().lock(), report)
    } else {
        let file = File::open(&args.frames).map_err(|e| Fail::read(&args.frames, &e))?;
        frames::read(BufReader::new(file), report)
    }?;
    drop(progress);

    let name = resource.resource_type.as_str();
    let (next, requests) = next_step(&resource, &args.out).ok_or_else(|| {
        Fail::invalid(format_args!("the content of the frames does not match their type {name}"))
            .hint("nothing was written; create the codes with `quorate request qr show`")
    })?;

    disk::write_new(&args.out, &resource.file)?;
    let json = json!({
        "file": args.out.to_string_lossy(),
        "type": name,
        "bytes": resource.file.len(),
        "request_ids": requests.iter().map(ToString::to_string).collect::<Vec<_>>(),
    });
    Ok(Reply::new(format!("wrote {}\n{next}", args.out.display()), json))
}

/// Returns the instructions for a scanned file and the requests that it names, or `None` if its
/// content does not match its type.
fn next_step(resource: &Resource, path: &Path) -> Option<(String, Vec<RequestId>)> {
    let file = shell_word(path);
    if resource.resource_type == ResourceType::State {
        let requests: Vec<_> = offline::decode_state(&resource.file)?.request_ids().collect();
        let commands: Vec<String> = requests.iter().map(|id| approve_command(*id, path)).collect();
        let text = if commands.is_empty() {
            format!("sign with it offline by adding: --state {file} --out FILE")
        } else {
            format!("review and approve with:\n  {}", commands.join("\n  "))
        };
        return Some((text, requests));
    }

    let signed = SignedStatement::decode(&resource.file).ok()?;
    let (subcommand, request) = match signed.statement() {
        Statement::Approval(approval) => (approval.decision.as_str(), Some(approval.request)),
        Statement::Cancel(cancel) => ("request cancel", Some(cancel.request)),
        Statement::Freeze(_) => ("freeze", None),
        Statement::Lift(_) | Statement::Unfreeze(_) => ("unfreeze", None),
        Statement::Suspend(_) => ("suspend", None),
        other => {
            let kind = other.kind().first_line();
            let text = format!("it begins with `{kind}`; send it like the file that was shown");
            return Some((text, Vec::new()));
        }
    };

    let request = request.map(RequestId::from_bytes);
    let id = request.map(|id| format!(" {id}")).unwrap_or_default();
    let text = format!("send it with:\n  quorate {subcommand}{id} --statement {file}");
    Some((text, request.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_files_and_large_files_are_not_shown() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        for (bytes, expected) in [
            ("ab".repeat(32).into_bytes(), "neither a state file nor"),
            (Vec::new(), "neither a state file nor"),
            (b"quorate/v1 cluster state\n".to_vec(), "neither a state file nor"),
            (vec![0; MAX_FILE + 1], "too large for QR codes"),
        ] {
            fs::write(&path, bytes).expect("a file");
            let refused = read_resource(&path).expect_err("a refusal");
            assert!(refused.message.contains(expected), "{refused}");
        }
    }

    #[test]
    fn content_must_match_its_type() {
        for resource_type in [ResourceType::State, ResourceType::Statement] {
            let resource = Resource { resource_type, file: b"text".to_vec() };
            assert_eq!(next_step(&resource, Path::new("out")), None);
        }
    }

    #[test]
    fn codes_fit_the_terminal_or_the_needed_size_is_reported() {
        let screen = ScreenSize { columns: 80, rows: 24 };
        for (resource_type, length) in
            [(ResourceType::State, 20_000), (ResourceType::Statement, 900)]
        {
            let resource = Resource { resource_type, file: vec![7; length] };
            assert!(screen.contains(fit(&resource, None, screen).expect("codes").size()));
            let refused = fit(&resource, Some(2000), screen).expect_err("too large");
            assert!(refused.message.contains("the terminal has 80 and 24"), "{refused}");
        }
    }
}
