//! Lists subcommands under headings, in `quorate --help` and in the help of the long groups.

use clap::Command;
use quorate_node_cli::help::wrap;

/// A heading, with its subcommands in the order shown.
type Section = (&'static str, &'static [&'static str]);

const QUORATE: &[Section] = &[
    ("Start", &["demo", "status", "login", "logout", "whoami", "help"]),
    ("Wallet backends", &["transfer", "request"]),
    ("Approvers", &["approve", "reject", "proposal"]),
    ("Policy changes", &["wallet", "address", "approver", "policy"]),
    ("Incident responders", &["freeze", "unfreeze", "suspend", "tighten", "incident"]),
    ("Auditors", &["books", "receipt", "audit"]),
    (
        "Operators",
        &["setup", "install", "cluster", "key", "backup", "cert", "node", "check-config"],
    ),
    ("Services", &["coordinator", "relayer", "watcher", "risk"]),
];

const SETUP: &[Section] = &[
    ("Founding", &["ca", "host", "found", "review", "accept"]),
    (
        "One party at a time",
        &["node", "coordinator", "governor", "approver", "backend", "operator", "assemble"],
    ),
    ("Tools", &["device", "completion", "manual"]),
];

const NODE: &[Section] = &[
    ("Maintenance", &["status", "drain", "resume", "pair"]),
    ("Membership", &["enroll", "replace", "retire"]),
    ("On the node's host", &["run", "seal", "share", "clock", "order", "accept", "recover"]),
];

const CERT: &[Section] = &[
    ("On the holder's host", &["renew", "request", "accept"]),
    ("At the CA", &["status", "sign", "issue", "rotate", "revoke", "crl"]),
    ("Distribution", &["fetch", "publish", "unpin"]),
];

const POLICY: &[Section] = &[
    (
        "Editing",
        &[
            "show",
            "edit",
            "upgrade",
            "acknowledgements",
            "threshold",
            "budget",
            "price",
            "hours",
            "import-abi",
            "blocklist",
        ],
    ),
    ("Checking", &["lint", "explain", "try", "test", "eval"]),
    ("Signing with files", &["sign", "activate"]),
    ("Governance records", &["export", "import"]),
];

const KEY: &[Section] = &[
    ("Keys and addresses", &["list", "show", "address", "create", "import"]),
    ("Key operations", &["refresh", "reshare", "retire"]),
    ("Export", &["export", "export-consent", "export-fetch", "export-open"]),
];

/// Adds the headings to the help of `quorate` and of its long groups, for `width` columns.
pub(super) fn add(root: Command, width: usize) -> Command {
    let root = root.mut_subcommands(|group| match group.get_name() {
        "setup" => with_sections(group, SETUP, width),
        "node" => with_sections(group, NODE, width),
        "cert" => with_sections(group, CERT, width),
        "policy" => with_sections(group, POLICY, width),
        "key" => with_sections(group, KEY, width),
        _ => group,
    });
    with_sections(root, QUORATE, width)
}

/// Replaces the flat list of subcommands in the help. clap has headings only for arguments, and
/// does not wrap a template, so the list is wrapped here to `width` columns.
fn with_sections(command: Command, sections: &[Section], width: usize) -> Command {
    let styles = command.get_styles();
    let heading = styles.get_header();
    let literal = styles.get_literal();
    let name_width =
        sections.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let indent = format!("  {:name_width$}  ", "");
    let about_width = width.saturating_sub(indent.len());

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in sections {
        template.push_str(&format!("\n{heading}{title}:{heading:#}\n"));
        for below in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let name = below.get_name();
            let about = below.get_about().map(ToString::to_string).unwrap_or_default();
            let lines = wrap(about.split_inclusive(' '), about_width, 0);
            let about = lines.join(&format!("\n{indent}"));
            template.push_str(&format!("  {literal}{name:name_width$}{literal:#}  {about}\n"));
        }
    }
    template.push_str(&format!("\n{heading}Global options:{heading:#}\n{{options}}{{after-help}}"));
    command.help_template(template)
}
