//! Edits to one input file of `quorate backup recover`. Only the genuine key is ever recovered, and a
//! chain code that is reported as confirmed is the genuine one.
//!
//! No message quotes the key.
#![no_main]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use libfuzzer_sys::fuzz_target;
use quorate_core::{backup, codec::Writer, export, hd::DerivationPath, id::Purpose, testing::rng};
use quorate_fuzz::backups::{of_member, recovery};
use quorate_fuzz::{committee::Key, files, script::Script};
use quorate_policy::chain::Chain;
use quorate_policy::statement::{Signature, SignedStatement, Statement};
use quorate_recover::{
    Error, RecoveredKey, RecoveredWallet, Silent, WalletLocation, backups, exit_kit, input,
    solana::balances,
};
use serde_json::json;

/// The files of each command line, by their option. The first is edited.
const COMMANDS: [&[&str]; 8] = [
    &["--export", "--recovery-key"],
    &["--recovery-key", "--export"],
    &["--package", "--export", "--recovery-key"],
    &["--secret-file", "--package"],
    &["--balances", "--secret-file", "--package"],
    &["backup 1", "backup 2", "--recovery-key"],
    &["--exit-kit", "--exit-key"],
    &["--exit-key", "--exit-kit"],
];

static GENUINE: LazyLock<BTreeMap<&str, String>> = LazyLock::new(|| {
    let (key, recipient) = (Key::of(Purpose::Ed25519), recovery().public());
    let statement = Statement::parse(include_bytes!("../corpus/statement/export-text"));
    let Ok(Statement::Export(mut order)) = statement else { panic!("{statement:?}") };
    order.matter.key.key = *key.public().key_id().as_bytes();
    order.matter.key.sharing = *key.public().sharing().as_bytes();
    order.matter.recipient = recipient;
    let reason = order.matter.digest(&order.common.cluster);
    let seal =
        |number| export::seal(key.share(number), &recipient, &reason, &mut rng(number.into()));
    let shares = Vec::from_iter((1..=3).map(|number| seal(number).expect("a recipient")));
    let opened = export::open(&shares, recovery(), &reason, key.public()).expect("all shares");
    let signed =
        SignedStatement::new(Statement::Export(order).render(), Signature::Ed25519([0; 64]));
    let package = hex::encode(key.public().encode());
    let export = json!({
        "schema": 1,
        "statement": hex::encode(signed.expect("a statement").encode()),
        "package": package,
        "gifts": Vec::from_iter(shares.iter().map(hex::encode)),
    });
    let (public, secret) =
        (hex::encode(recipient), hex::encode(&recovery().dangerous_to_bytes()[..]));
    let [owner, mint] =
        [key.public().public_key(), vec![9; 32]].map(|it| bs58::encode(it).into_string());
    let rows = format!("{owner},5\n{owner},7,{mint},6,spl-token\n");

    let mut kit = Writer::default();
    kit.u8(1).var(&key.public().encode());
    for number in [1, 2] {
        let half = backup::create(key.share(number), &recipient, &mut rng(number.into()));
        kit.var(&half.expect("a recipient").encode());
    }

    BTreeMap::from([
        ("--balances", format!("address,amount,mint,decimals,program\n{rows}")),
        ("--exit-key", secret.clone()),
        ("--exit-kit", URL_SAFE_NO_PAD.encode(kit.finish())),
        ("--export", export.to_string()),
        ("--package", package),
        ("--recovery-key", format!("schema = 1\npublic = \"{public}\"\nsecret = \"{secret}\"\n")),
        ("--secret-file", hex::encode(opened.secret.expose_secret())),
        ("backup 1", of_member(Purpose::Ed25519, 1).render()),
        ("backup 2", of_member(Purpose::Ed25519, 2).render()),
    ])
});

fuzz_target!(|bytes: &[u8]| {
    let script = &mut Script::new(bytes);
    // Verifying backups is slow, so only one value selects each command with them.
    let choice = usize::from(script.byte());
    let names = COMMANDS.get(choice).unwrap_or(&COMMANDS[choice % 5]);
    let files = names.iter().map(|it| files::temporary(&script.edit(GENUINE[it].as_bytes())));
    let files = Vec::from_iter(files);
    let paths =
        BTreeMap::from_iter(names.iter().copied().zip(files.iter().map(|file| file.path())));
    if let Err(error) =
        rebuild(&paths).and_then(|key| check(&key, paths.get("--balances").copied()))
    {
        assert!(bytes.len() > 1, "a genuine file was refused: {error:?}");
        assert!(!error.message.contains(&GENUINE["--secret-file"][16..48]), "{error:?}");
    }
});

/// Rebuilds the key as the command does with these options.
fn rebuild(paths: &BTreeMap<&str, &Path>) -> Result<RecoveredKey, Error> {
    let package = paths.get("--package").map(|path| input::read_package(path)).transpose()?;
    if let Some(path) = paths.get("--secret-file") {
        return input::read_secret(path, package.expect("a package"));
    }

    let keys = [match paths.get("--exit-key") {
        Some(path) => exit_kit::read_key(path, &[])?,
        None => input::read_recovery_key(paths["--recovery-key"], &[])?,
    }];
    let mut key = if let Some(path) = paths.get("--export") {
        quorate_recover::export::recover(path, &keys)?
    } else if let Some(path) = paths.get("--exit-kit") {
        exit_kit::open(path, &keys)?
    } else {
        let files = ["backup 1", "backup 2"].map(|name| PathBuf::from(paths[name]));
        backups::recover(&Silent, &files, None, &keys)?
    };
    if let Some(package) = &package {
        key.confirm(package)?;
    }
    Ok(key)
}

fn check(key: &RecoveredKey, balances_file: Option<&Path>) -> Result<(), Error> {
    let chain_code = Key::of(Purpose::Ed25519).public().chain_code();
    assert_eq!(hex::encode(*key.secret_at(&DerivationPath::default())?), GENUINE["--secret-file"]);
    assert!(key.confirmed_chain_code().is_none_or(|it| it == chain_code));

    let Some(path) = balances_file else { return Ok(()) };
    let chain = Chain::parse("solana:mainnet").expect("a chain");
    let location = WalletLocation::new(None, chain, DerivationPath::default(), None, None);
    let wallet = RecoveredWallet::new(&Silent, key, &location, None)?;
    let mut mints = BTreeSet::new();
    for balance in balances::read(path, &wallet)? {
        assert_eq!(balance.owner.to_string(), wallet.main.address);
        assert!(mints.insert(balance.token.map(|token| token.mint)), "an asset is swept twice");
    }
    Ok(())
}
