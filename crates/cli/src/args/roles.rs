//! Groups the subcommands in `quorate --help` by the role that uses them.

use clap::Command;
use quorate_node_cli::help::wrap;

/// The headings, each with its subcommands.
const ROLES: [(&str, &[&str]); 8] = [
    ("Evaluation", &["demo"]),
    (
        "Operators",
        &[
            "status",
            "setup",
            "cluster",
            "install",
            "node",
            "coordinator",
            "relayer",
            "watcher",
            "risk",
            "cert",
            "key",
            "backup",
            "check-config",
        ],
    ),
    ("Approvers", &["login", "logout", "whoami", "approve", "reject", "proposal"]),
    ("Policy changes", &["policy", "approver", "wallet", "address"]),
    ("Wallet backends", &["transfer", "request"]),
    ("Incident responders", &["freeze", "unfreeze", "suspend", "tighten", "incident"]),
    ("Auditors", &["books", "audit", "receipt"]),
    ("Help", &["help", "completion"]),
];

/// Replaces the flat list of subcommands in the help. clap has headings only for arguments, and
/// does not wrap a template, so the list is wrapped here to `width` columns.
pub(super) fn group_help(command: Command, width: usize) -> Command {
    let styles = command.get_styles();
    let heading = styles.get_header();
    let literal = styles.get_literal();
    let name_width =
        ROLES.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let indent = format!("  {:name_width$}  ", "");
    let about_width = width.saturating_sub(indent.len());

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (role, names) in ROLES {
        template.push_str(&format!("\n{heading}{role}:{heading:#}\n"));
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
