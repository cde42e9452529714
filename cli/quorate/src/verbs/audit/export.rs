//! `quorate audit export`.

use std::{
    fs::File,
    io::{self, BufWriter, ErrorKind, Write},
    os::fd::AsFd as _,
    path::Path,
};

use quorate_audit::{Cursor, Query, Reader, export::Format};
use quorate_file_guard::disk::sync_folder_of;
use quorate_node_cli::interrupt::{self, Unfinished};
use serde_json::{Value, json};

use super::{
    lossy_path, matching_entries, query,
    source::{Source, log_failure, read_saved, warn_if_partial},
    wait_for_more,
};
use crate::{
    args::audit::AuditExportArgs,
    disk,
    fail::{Exit, Fail},
    output::{Output, Reply},
};

/// The reason that an export stopped.
enum ExportError {
    Write(io::Error),
    Other(Fail),
}

pub(super) fn run(args: &AuditExportArgs, output: Output) -> Result<Reply, Fail> {
    if output.is_json() && args.out.is_none() {
        return Err(Fail::new(Exit::Usage, "--json requires an output file for the entries")
            .hint("add --out FILE, or omit --json; --format selects the format of the entries"));
    }

    let mut query = query(&args.filter, output)?;
    let reader = Source::find(&args.log)?.open()?;
    let after = match &args.cursor_file {
        Some(path) => read_cursor(path)?,
        None => args.after.clone(),
    };
    if let Some(cursor) = &after {
        query.from = reader.resume(cursor).map_err(log_failure)?;
    }
    // A valid cursor shows that no earlier entry is missed.
    if after.is_none() || reader.range().end < reader.size() {
        warn_if_partial(&reader, output);
    }

    let name = args.out.as_deref().unwrap_or_else(|| Path::new("standard output"));
    interrupt::check()?;
    let file = match &args.out {
        Some(path) => File::create_new(path).and_then(|file| sync_folder_of(path).map(|()| file)),
        None => io::stdout().as_fd().try_clone_to_owned().map(File::from),
    };
    let mut export = Export {
        args,
        to: BufWriter::new(file.map_err(|e| Fail::write(name, &e))?),
        reader,
        query,
        count: 0,
    };

    // Keep a partial file if a cursor file refers to it, or with --follow, which only a signal
    // ends.
    let _unfinished = match &args.out {
        Some(path) if args.cursor_file.is_none() && !args.follow => Some(Unfinished::new(path)),
        _ => None,
    };

    // A resumed export on standard output is appended to one that already has a header.
    let needs_header = args.out.is_some() || after.is_none();
    let cursor = match export.write_all(needs_header) {
        Ok(cursor) => cursor.map(|cursor| cursor.to_string()),
        Err(ExportError::Write(e))
            if e.kind() == ErrorKind::BrokenPipe && args.cursor_file.is_none() =>
        {
            None
        }
        Err(ExportError::Write(e)) => return Err(Fail::write(name, &e)),
        Err(ExportError::Other(fail)) => return Err(fail),
    };

    if args.out.is_none() {
        return Ok(Reply::new("", Value::Null));
    }
    let log = export.reader.origin().to_string();
    let count = export.count;
    let held = export.reader.range();
    let mut reply = Reply::new(
        format!("{} contains {count} entries of {log}", name.display()),
        json!({"log": log, "file": lossy_path(args.out.as_deref()), "entries": count, "cursor": cursor, "first": held.start, "end": held.end}),
    );
    if let (Some(cursor), None) = (&cursor, &args.cursor_file) {
        reply = reply.line(&format!("continue the next export with --after {cursor}"));
    }
    Ok(reply)
}

/// Reads a cursor file; returns `None` before the first export.
fn read_cursor(path: &Path) -> Result<Option<Cursor>, Fail> {
    if !path.try_exists().map_err(|e| Fail::read(path, &e))? {
        return Ok(None);
    }
    let cursor = read_saved(path)?.trim_end().parse().map_err(|e| {
        Fail::invalid(format_args!("{}: {e}", path.display()))
            .hint("for a first export, name a file that does not exist yet")
    })?;
    Ok(Some(cursor))
}

struct Export<'a> {
    args: &'a AuditExportArgs,
    to: BufWriter<File>,
    reader: Reader,
    query: Query,
    count: u64,
}

impl Export<'_> {
    fn write_all(&mut self, needs_header: bool) -> Result<Option<Cursor>, ExportError> {
        let format = self.args.format;
        let end = if format == Format::Csv { "\r\n" } else { "\n" };
        if needs_header && let Some(header) = format.header() {
            write!(self.to, "{header}{end}").map_err(ExportError::Write)?;
        }
        loop {
            for record in matching_entries(&self.reader, &self.query) {
                let line = format.line(self.reader.origin(), &record.map_err(ExportError::Other)?);
                self.to.write_all((line + end).as_bytes()).map_err(ExportError::Write)?;
                self.count = self.count.saturating_add(1);
            }
            self.sync().map_err(ExportError::Write)?;
            let cursor = self.save_cursor().map_err(ExportError::Other)?;
            if !self.args.follow {
                return Ok(cursor);
            }
            wait_for_more(&mut self.reader, &mut self.query).map_err(ExportError::Other)?;
        }
    }

    /// Syncs the lines before the cursor moves past them, so a crash may repeat lines but loses
    /// none.
    fn sync(&mut self) -> io::Result<()> {
        self.to.flush()?;
        let file = self.to.get_ref();
        if file.metadata()?.is_file() { file.sync_data() } else { Ok(()) }
    }

    /// Saves the cursor after the last entry examined, whether or not it matched.
    fn save_cursor(&self) -> Result<Option<Cursor>, Fail> {
        let last = self.reader.range().end.checked_sub(1);
        let cursor = last.map(|last| self.reader.cursor(last)).transpose().map_err(log_failure)?;
        if let (Some(cursor), Some(path)) = (&cursor, &self.args.cursor_file) {
            disk::replace(path, format!("{cursor}\n").as_bytes())?;
        }
        Ok(cursor)
    }
}
