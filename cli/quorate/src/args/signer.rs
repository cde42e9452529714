//! The flags that select the signer of a statement.

use std::path::PathBuf;

use clap::{Arg, Args, builder::Resettable};
use quorate_policy::statement::{MACHINE_CREDENTIAL, Statement, StatementHeader};
use serde_json::json;

use super::{OrderArgs, PersonArgs};
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    people::{self, Signing},
    terminal,
};

/// The flags that a profile can supply.
const PROFILE_FLAGS: [&str; 5] =
    ["person", "credential", "signing-key", "initiator", "initiator-key"];

/// The signer of a statement, from flags or from the profile.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SignerArgs {
    /// The approver's id in the policy [default: from the profile]
    #[arg(long = "person", value_name = "PERSON")]
    signer_person: Option<String>,
    /// The approver's credential to sign with [default: from the profile, or else `key`]
    #[arg(long, value_name = "CREDENTIAL")]
    credential: Option<String>,
    /// The approver's key: a seed file, an SSH key or a device key reference [default: from the
    /// profile]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    signing_key: Option<PathBuf>,
    /// Write the statement to this file for `ssh-keygen -Y sign -n quorate`; with --ssh-signature,
    /// read it from this file
    #[arg(long, value_name = "FILE")]
    ssh_body: Option<PathBuf>,
    /// The signature file from ssh-keygen
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    ssh_signature: Option<PathBuf>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long)]
    pub(crate) yes: bool,
}

impl From<&OrderArgs> for SignerArgs {
    fn from(order: &OrderArgs) -> Self {
        Self {
            signer_person: order.person.clone(),
            credential: order.credential.clone(),
            signing_key: order.signing_key.clone(),
            yes: order.yes,
            ..Self::default()
        }
    }
}

impl SignerArgs {
    /// Returns whether this is the `--person` of this struct, which clap does not require.
    pub(crate) fn is_person_flag(arg: &Arg) -> bool {
        arg.get_id() == "signer_person"
    }

    /// Returns the signer, or a usage error if the person or the key is missing.
    pub(crate) fn person(&self) -> Result<PersonArgs, Fail> {
        let missing = |message| {
            Fail::new(Exit::Usage, message)
                .hint("run `quorate login`, or pass --person, --credential and --signing-key")
        };
        let person = self.signer_person.clone().ok_or_else(|| missing("no signer given"))?;
        if self.signing_key.is_none() && self.ssh_body.is_none() {
            return Err(missing("no signing key given"));
        }
        Ok(PersonArgs {
            person,
            credential: self.credential.as_deref().unwrap_or(MACHINE_CREDENTIAL).to_owned(),
            key: self.signing_key.clone(),
            ssh_body: self.ssh_body.clone(),
            ssh_signature: self.ssh_signature.clone(),
        })
    }

    /// Asks for confirmation. Without a terminal, `--yes` is required.
    pub(crate) async fn confirm(&self, context: &Context) -> Result<(), Fail> {
        // With --ssh-body the signing happens in ssh-keygen, between two runs of the command.
        if self.yes || self.ssh_body.is_some() {
            return Ok(());
        }
        if !terminal::is_attended() {
            return Err(Fail::new(Exit::Usage, "confirmation required, but there is no terminal")
                .hint("run it on a terminal, or add --yes"));
        }
        context.announce_signer();
        match terminal::ask("Type `sign` to sign it: ").await?.as_deref() {
            Some("sign") => Ok(()),
            _ => Err(Fail::new(Exit::Interrupted, "nothing was signed")),
        }
    }

    /// Asks for confirmation, then signs; see [`people::sign`].
    pub(crate) async fn sign(
        &self,
        context: &Context,
        cluster_id: &str,
        fresh: impl FnOnce(StatementHeader) -> Result<Statement, Fail>,
        check: impl FnOnce(&Statement) -> Result<(), Fail>,
    ) -> Result<Signing, Fail> {
        let person = self.person()?;
        self.confirm(context).await?;
        let fresh = || fresh(people::common(cluster_id, &person.person, &person.credential)?);
        people::sign(context, &person, fresh, check)
    }

    /// The reply for [`Signing::Written`].
    pub(crate) fn written(&self) -> Reply {
        let body = self.ssh_body.clone().unwrap_or_default();
        let command = people::ssh_command(&body);
        let human = format!(
            "wrote {}; sign it with\n  {command}\nand run this command again with --ssh-signature",
            body.display()
        );
        Reply::new(human, json!({"body": body.to_string_lossy(), "sign_with": command}))
    }
}

/// Makes the flags that a profile can supply optional, in every subcommand that signs.
pub(crate) fn with_optional_signer(mut command: clap::Command) -> clap::Command {
    let is_key = |arg: &Arg| matches!(arg.get_long(), Some("signing-key" | "initiator-key"));
    if command.get_name() != "login" && command.get_arguments().any(is_key) {
        command = command.mut_args(|arg| match arg.get_long() {
            Some(long) if PROFILE_FLAGS.contains(&long) => arg
                .required(false)
                .required_unless_present(Resettable::Reset)
                .requires(Resettable::Reset),
            // `unfreeze --freeze` requires --person.
            Some("freeze") => arg.requires(Resettable::Reset),
            _ => arg,
        });
        // `incident bundle` requires a key or --ssh.
        if command.get_groups().any(|group| group.get_id() == "signer") {
            command = command.mut_group("signer", |group| group.required(false));
        }
    }
    command.mut_subcommands(with_optional_signer)
}
