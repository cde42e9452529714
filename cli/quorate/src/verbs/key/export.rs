//! `quorate key export`, the emergency exit. Approvers order it, two operators of each node
//! consent, and the holder of the recovery key reconstructs the key offline.

use quorate_client::ceremony;
use quorate_core::identity::IdentityKey;
use quorate_node_cli::{backup::recovery, commands, config::ConfigFile};
use quorate_policy::governance::KeyOperation;
use quorate_recover::export::{EncryptedExport, ExportFile, export_of};
use quorate_signer_node::export::consent_file;
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    args::{KeyExportArgs, KeyExportConsentArgs, KeyExportFetchArgs, KeyExportOpenArgs},
    bounded,
    context::Context,
    disk::{write_new, write_public},
    fail::{Exit, Fail},
    output::Reply,
    people, terminal,
    verbs::order,
};

/// The warning shown to everyone involved.
const WARNING: &str = "WARNING: this puts the whole key in one place. Anyone who has it can sign alone, outside every policy and limit, permanently; this cannot be undone. Do it only to move the funds when the nodes no longer can, move everything at once, then destroy every copy. Nodes that release their share stop signing with the key.";

/// Drafts the order, has it signed and sends it.
pub(super) async fn begin(context: &Context, args: &KeyExportArgs) -> Result<Reply, Fail> {
    let recipient = commands::backup::recipient(&args.to)?;
    let client = context.connect("operator").await?;
    let key = client.key(&args.key).await?;
    context.output.must_see(WARNING);
    let export = ceremony::draft_export(&key, recipient, &args.reason)?;
    order::place(context, &client, &KeyOperation::Export(export), &args.order).await
}

/// Writes one operator's consent, for one node and one order, to the node's consent directory.
pub(super) async fn consent(context: &Context, args: &KeyExportConsentArgs) -> Result<Reply, Fail> {
    let config = ConfigFile::trusted(&args.config).and_then(|file| file.node())?;
    let cluster = bounded::read(&config.cluster, bounded::CONFIG_FILE)?;
    let cluster = quorate_policy::cluster::ClusterFile::parse(&cluster).map_err(Fail::invalid)?;
    let node = cluster.node(config.index);
    let node = node.ok_or_else(|| Fail::invalid("the cluster file has no such node"))?;
    let node = quorate_core::identity::IdentityPublic::from_bytes(&node.identity)
        .map_err(Fail::invalid)?
        .node_id();

    let operation = match &args.statement {
        Some(path) => KeyOperation::of(people::read_statement(path)?.statement())
            .ok_or_else(|| Fail::invalid("the statement is not a key operation"))?,
        None => {
            let client = context.connect("operator").await?;
            let wanted = args.order.as_deref().unwrap_or_default();
            ceremony::matter(&order::find(&client, wanted).await?)?
        }
    };

    let export = export_of(operation.clone())?;
    order::read_out(context, &operation);
    context.output.must_see(WARNING);

    let key = people::read_key(&args.operator_key)?;
    let operator = key.verifying_key().to_bytes();
    if !config.export_operators.iter().any(|known| *known.as_bytes() == operator) {
        return Err(Fail::invalid(format_args!(
            "{} is not one of the operators listed in {}",
            hex::encode(operator),
            args.config.display()
        ))
        .hint("operators are listed in `export_operators`"));
    }

    let request = hex::encode(export.request);
    let path = config.export_consents.join(consent_file(&export.request, &operator));
    if args.dry_run {
        let human = format!("nothing was written; the consent goes to {}", path.display());
        return Ok(Reply::new(human, json!({"dry_run": true, "order": request, "file": path})));
    }

    terminal::confirm(args.yes, "export")?;
    let seed = Zeroizing::new(key.to_bytes());
    let digest = export.consent_digest(cluster.cluster_id.as_str(), node.as_bytes());
    let signature = IdentityKey::from_seed(seed).sign(&digest);
    write_public(&path, format!("{}\n", hex::encode(signature)).as_bytes())?;

    let human = format!(
        "wrote {}; the node releases its share once two of its operators have consented",
        path.display()
    );
    Ok(Reply::new(human, json!({"order": request, "file": path})))
}

/// Writes the nodes' encrypted shares to one file, for the machine with the recovery key.
pub(super) async fn fetch(context: &Context, args: &KeyExportFetchArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let found = order::find(&client, &args.order).await?;
    let export = export_of(ceremony::matter(&found)?)?;
    let key = client.key(&export.key.name).await?;
    if found.exported.is_empty() {
        return Err(Fail::new(Exit::Waiting, "no node has released its share yet")
            .hint("`quorate proposal show` shows what each node is waiting for"));
    }

    let file = ExportFile::new(&found, &key.public_package);
    write_new(&args.out, &serde_json::to_vec_pretty(&file).map_err(Fail::failed)?)?;
    let shares = found.exported.len();
    let human = format!("wrote the encrypted shares of {shares} nodes to {}", args.out.display());
    let json = json!({"file": args.out, "gifts": shares, "state": found.state});
    Ok(Reply::new(human, json))
}

/// Reconstructs the key.
pub(super) fn open_file(context: &Context, args: &KeyExportOpenArgs) -> Result<Reply, Fail> {
    let export = EncryptedExport::read(&args.file)?;
    let opened = export.open(&recovery::read(&args.recovery_key, args.passphrase.as_deref())?)?;
    let exported_key = &export.order.key;

    context.output.must_see(WARNING);
    let text = Zeroizing::new(format!(
        "{}\n",
        *Zeroizing::new(hex::encode(opened.secret.expose_secret()))
    ));
    if !args.dry_run {
        people::write_secret(&args.out, text.as_bytes())?;
    }

    let refused = export.describe_refused(&opened.refused);
    let public_key = hex::encode(export.package.public_key());
    let mut human = format!("key         {}\npublic key  {public_key}\n", exported_key.name);
    for line in &refused {
        human.push_str(&format!("refused     {line}\n"));
    }
    if args.dry_run {
        human.push_str("nothing was written; the key can be reconstructed");
    } else {
        human.push_str(&format!(
            "the secret is in {}; `quorate backup recover --export` writes files for wallets",
            args.out.display()
        ));
    }

    let file = if args.dry_run { None } else { Some(&args.out) };
    let json = json!({
        "key": exported_key.name, "key_id": hex::encode(exported_key.key), "public_key": public_key,
        "refused": refused, "file": file, "warning": WARNING, "dry_run": args.dry_run,
    });
    Ok(Reply::new(human, json))
}
