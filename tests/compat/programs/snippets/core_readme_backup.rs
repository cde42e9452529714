//! From mpc-core/README.md.

use quorate_core::{backup, export, id::Purpose, identity::ExchangeKey, local::Committee, os_rng};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let rng = &mut os_rng();
    let committee = Committee::generate(Purpose::Bip340, 2, 3, rng)?;
    let (public, share) = (committee.public(), committee.share(1)?);
    let recovery = ExchangeKey::generate(rng);

    // Anyone can verify a backup; only the recovery key decrypts it.
    let backup = backup::create(share, &recovery.public(), rng)?;
    backup.verify(public, share.index(), &recovery.public())?;
    let restored = backup.restore(public, share.index(), &recovery)?;

    // Two holders export the whole key. `reason` binds their shares to one approval.
    let reason = [7; 32];
    let one = export::seal(&restored, &recovery.public(), &reason, rng)?;
    let two = export::seal(committee.share(2)?, &recovery.public(), &reason, rng)?;
    assert!(export::open([one, two], &recovery, &reason, public)?.refused.is_empty());
    Ok(())
}
