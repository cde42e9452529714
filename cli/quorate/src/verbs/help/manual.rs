//! `quorate setup manual`: writes the help of every subcommand as a man page.

use std::{fs, io, path::Path};

use clap::Command;
use clap_mangen::{
    Man,
    roff::{Roff, bold, roman},
};
use serde_json::json;

use crate::{
    args::{command, install::ManualArgs},
    disk,
    fail::{Exit, Fail},
    output::Reply,
};

pub(crate) fn run(args: &ManualArgs) -> Result<Reply, Fail> {
    fs::create_dir_all(&args.out).map_err(|e| Fail::write(&args.out, &e))?;
    let mut tree = command();
    tree.build();
    let mut pages = Vec::new();
    write(&tree, None, &args.out, &mut pages)?;
    Ok(Reply::new(
        format!("wrote {} pages to {}", pages.len(), args.out.display()),
        json!({"dir": args.out, "pages": pages}),
    ))
}

/// Writes the page of a command and those of its subcommands.
fn write(
    subcommand: &Command,
    above: Option<&str>,
    folder: &Path,
    pages: &mut Vec<String>,
) -> Result<(), Fail> {
    let name = subcommand.get_display_name().unwrap_or_else(|| subcommand.get_name());
    let file = format!("{name}.1");
    let path = folder.join(&file);
    let page = page(subcommand, name, above).map_err(|e| Fail::write(&path, &e))?;
    disk::replace(&path, &page)?;
    pages.push(file);
    let mut below = subcommand.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    below.try_for_each(|below| write(below, Some(name), folder, pages))
}

fn page(subcommand: &Command, name: &str, above: Option<&str>) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    // `Man` would run the examples together into one paragraph.
    Man::new(subcommand.clone().after_help(None::<&str>))
        .title(name.to_uppercase())
        // An empty date would be omitted, and the next argument would take its place.
        .date("\"\"")
        .source(concat!("Quorate ", env!("CARGO_PKG_VERSION")))
        .manual("Quorate Manual")
        .render(&mut page)?;

    let mut rest = Roff::new();
    let after = subcommand.get_after_help().map(ToString::to_string);
    let after = after.unwrap_or_default();
    rest.control("SH", ["EXAMPLES"]);
    for line in after.lines().filter(|line| *line != "Examples:") {
        match line.strip_prefix("  ") {
            Some(example) => rest.control("EX", []).text([roman(example)]).control("EE", []),
            None => rest.control("PP", []).text([roman(line)]),
        };
    }

    match above {
        Some(above) => {
            rest.control("SH", ["SEE ALSO"]);
            rest.text([bold(above), roman("(1)")]);
        }
        None => exit_status(&mut rest),
    }

    page.extend(rest.to_roff().into_bytes());
    Ok(page)
}

fn exit_status(page: &mut Roff) {
    page.control("SH", ["EXIT STATUS"]);
    for exit in Exit::ALL {
        page.control("TP", []);
        page.text([bold(exit.code().to_string())]);
        page.text([roman(exit.word())]);
    }
    page.control("PP", []);
    page.text([bold("quorate help exit-codes"), roman(" explains each code and what to do next.")]);
}
