//! One member of a committee, which `benches/committee.py` controls.
//!
//! It prints its card, and then answers each line of standard input with one line: `ok` and the
//! results, or `error` and the cause. The first line is `ADDRESS MEMBERS_FILE`.

use std::io::stdin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_committee::{
    Batch, Committee, ExistingKey, Host, Item, Members, PublicKeyPackage, Purpose, RecoveryKey,
    Signed, StoreKey,
};
use tokio::sync::Mutex;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};

use crate::{Result, item, parse_purpose};

/// The name of the key that the command `import` shares.
const IMPORTED: &str = "imported";
/// The master key of BIP 32's first test vector.
const IMPORTED_XPRV: &str = "xprv9s21ZrQH143K3QTDL4LXw2F7HEK3wJUD2nW2nRk4stbPy6cq3jPPqjiChkVvvNKmPGJxWUtg6LnF5kejMRNNU3TGtRBeJgk33yuGBxrMPHi";

struct Member {
    committee: Committee,
    /// The time that the callback takes.
    approval_ms: Arc<AtomicU64>,
}

impl Member {
    async fn execute(&self, command: &[&str]) -> Result<String> {
        let committee = &self.committee;
        Ok(match *command {
            ["connected"] => committee.connected().len().to_string(),
            ["approve-after", ms] => {
                self.approval_ms.store(ms.parse()?, Ordering::Relaxed);
                String::new()
            }
            ["key", name] => describe(&committee.key(name)?)?,
            ["generate", name, purpose] => {
                describe(&committee.generate(name, parse_purpose(purpose)?).await?)?
            }
            ["import"] => {
                let key = ExistingKey::from_xprv(Purpose::Ecdsa, IMPORTED_XPRV)?;
                describe(&committee.import(IMPORTED, &key).await?)?
            }
            ["refresh", name] => describe(&committee.refresh(name).await?)?,
            ["replace", name] => describe(&committee.replace(name).await?)?,
            ["replace-all"] => committee.replace_all().await?.len().to_string(),
            ["backup", name, recovery_file] => {
                let recipient = RecoveryKey::read(recovery_file)?.public();
                hex::encode(committee.backup(name, &recipient).await?.encode())
            }
            ["sign", name] => {
                let item = item(committee.key(name)?.purpose(), 0)?;
                hex::encode(committee.sign(name, item).await?.to_bytes())
            }
            ["sign-all", name, count] => {
                let purpose = committee.key(name)?.purpose();
                let items = (0..count.parse()?).map(|number| item(purpose, number));
                let items: Vec<Item> = items.collect::<Result<_>>()?;
                let signatures = sign_all(committee, name, items).await?;
                let signatures = signatures.iter().map(|signed| hex::encode(signed.to_bytes()));
                signatures.collect::<Vec<_>>().join(" ")
            }
            ["load", names, callers, duration_ms, limit_ms] => {
                let names = names.split(',').map(str::to_owned).collect();
                let duration = Duration::from_millis(duration_ms.parse()?);
                let limit = Duration::from_millis(limit_ms.parse()?);
                load(committee, names, callers.parse()?, duration, limit).await?
            }
            _ => return Err("unknown command; see overhead/member.rs".into()),
        })
    }
}

/// The epoch, the public key of the items' path, and the whole public record.
fn describe(key: &PublicKeyPackage) -> Result<String> {
    let child = key.derive(&item(key.purpose(), 0)?.path)?;
    let public_key = hex::encode(child.public_key);
    Ok(format!("{} {public_key} {}", key.epoch().0, hex::encode(key.encode())))
}

/// Signs one batch. Its context has the size of a PSBT with a small previous transaction for each
/// input.
async fn sign_all(committee: &Committee, name: &str, items: Vec<Item>) -> Result<Vec<Signed>> {
    let context = vec![0; items.len().saturating_mul(300)];
    let batch = Batch::new(items, context)?;
    Ok(committee.sign_batch(name, batch).await?)
}

/// Each caller signs in a loop, and drops a call after `limit`. The calls take the keys in rotation.
/// Returns when each call ended within `duration`, in ms from the start; a call without a signature
/// has the prefix `!`.
async fn load(
    committee: &Committee,
    names: Vec<String>,
    callers: u64,
    duration: Duration,
    limit: Duration,
) -> Result<String> {
    let purpose = committee.key(names.first().ok_or("no key")?)?.purpose();
    let names = Arc::new(Mutex::new(names.into_iter().cycle()));
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let committee = committee.clone();
        let names = Arc::clone(&names);
        let item = item(purpose, caller)?;
        tasks.spawn(async move {
            let mut ends = String::new();
            let calls = async {
                loop {
                    let name = names.lock().await.next().unwrap_or_default();
                    let result = timeout(limit, committee.sign(&name, item.clone())).await;
                    let prefix = if matches!(result, Ok(Ok(_))) { "" } else { "!" };
                    ends.push_str(&format!("{prefix}{} ", start.elapsed().as_millis()));
                    if let Ok(Err(_)) = result {
                        sleep(Duration::from_millis(100)).await;
                    }
                }
            };
            let _elapsed = timeout(duration, calls).await;
            ends
        });
    }
    Ok(tasks.join_all().await.concat())
}

/// Returns `None` at the end of the input.
fn read_line() -> Result<Option<String>> {
    Ok(block_in_place(|| stdin().lines().next()).transpose()?)
}

pub(crate) async fn run(folder: &str, time_scale: u8) -> Result {
    let host = Host::open(folder, StoreKey::take(&mut [7; 32])).await?;
    let host = host.with_time_scale(time_scale).with_batches();
    let imported = ExistingKey::from_xprv(Purpose::Ecdsa, IMPORTED_XPRV)?;
    let host = host.with_import(IMPORTED, imported.public().clone());
    println!("ok {}", host.card());

    let Some(line) = read_line()? else {
        return Ok(());
    };
    let (address, file) = line.split_once(' ').ok_or("expected ADDRESS MEMBERS_FILE")?;
    let approval_ms = Arc::new(AtomicU64::new(0));
    let delay_ms = Arc::clone(&approval_ms);
    let approve = move |_| {
        let delay = Duration::from_millis(delay_ms.load(Ordering::Relaxed));
        async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            Ok::<(), String>(())
        }
    };
    let committee = host.start(address, Members::read(file)?, approve).await?;
    let member = Member { committee, approval_ms };
    println!("ok");

    while let Some(line) = read_line()? {
        let command: Vec<&str> = line.split_whitespace().collect();
        match member.execute(&command).await {
            Ok(results) => println!("ok {results}"),
            Err(error) => println!("error {error}"),
        }
    }
    member.committee.shutdown().await;
    Ok(())
}
