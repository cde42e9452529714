//! `quorate install`: installs services, and with `--start` starts them and deletes their sources.

use quorate_founding::install::{InstallOptions, Installation, finish_removal};
use serde_json::{Value, json};

use crate::{
    args::install::InstallArgs,
    fail::Fail,
    output::{Reply, printable},
};

pub(crate) fn run(args: &InstallArgs) -> Result<Reply, Fail> {
    let options = InstallOptions {
        instance: args.name.as_deref(),
        user: args.user.as_deref(),
        config_dir: &args.config_dir,
        state_dir: &args.state_dir,
        backup_folder: args.backup_folder.as_deref(),
        recovery_key: args.recovery_key,
        same_file_system: args.same_file_system,
        start: args.start,
        custom_units: args.custom_units,
    };

    let mut lines = Vec::new();
    let mut services = Vec::new();
    for folder in &args.folders {
        if args.start
            && let Some(settings) = finish_removal(folder, &args.config_dir)?
        {
            let folder = folder.display();
            let settings = settings.display();
            lines.push(format!("{folder} was installed earlier, as {settings}"));
        } else {
            services.push(Installation::prepare(&options, folder)?);
        }
    }

    if !args.dry_run {
        services.iter_mut().try_for_each(Installation::install)?;
    }
    if args.start {
        Installation::start_all(&services)?;
    }

    let mut results = Vec::new();
    for service in &services {
        let (human, json) = describe(service, args);
        lines.push(human);
        results.push(json);
    }
    if args.start {
        lines.push(
            "Once every host has started its services, an operator checks them:\n  quorate cluster status"
                .to_owned(),
        );
    }
    let json = match results.as_slice() {
        [only] if args.folders.len() == 1 => only.clone(),
        _ => json!({"services": results}),
    };
    Ok(Reply::new(lines.join("\n"), json))
}

/// Returns the result and the next step, as text and as JSON.
fn describe(service: &Installation, args: &InstallArgs) -> (String, Value) {
    let Installation { plan, unit, user, .. } = service;
    let source = plan.folder.display();
    let mut settings: Vec<&str> = plan.settings.keys().map(String::as_str).collect();
    settings.insert(0, plan.role.file());
    let state = match plan.state.as_slice() {
        [] => "nothing yet".to_owned(),
        names => names.join(", "),
    };

    let mut human = format!(
        "{}: {}\n{}: {}\n",
        service.settings.display(),
        printable(&settings.join(", ")),
        service.state.display(),
        printable(&state),
    );
    if let Some(folder) = &service.backups {
        human.push_str(&format!("{}: backups\n", folder.display()));
    }
    if let Some(warning) = &service.missing_drop_in {
        human.push_str(&format!("warning: {warning}\n"));
    }

    if args.dry_run {
        human.push_str("nothing was changed");
    } else if args.start {
        human.push_str(&format!("started {unit}, and deleted {source}"));
    } else {
        human.push_str(&format!(
            "{source} no longer has a store, but still has its keys: delete it, unless it is the original next to the CA.\n"
        ));
        if service.needs_restore() {
            human.push_str(&format!(
                "This node has no store: restore it with `quorate backup restore`, as user {user}. Then start it:\n"
            ));
        } else {
            human.push_str("Start the service:\n");
        }
        human.push_str(&format!("  systemctl enable --now {unit}"));
    }

    let json = json!({
        "unit": format!("{unit}.service"), "user": user,
        "config": service.settings.join(plan.role.file()), "state_dir": service.state,
        "copied": settings, "moved": plan.state, "dry_run": args.dry_run,
        "backup_folder": service.backups, "started": args.start,
    });
    (human, json)
}
