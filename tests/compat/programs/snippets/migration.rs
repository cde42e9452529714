//! From docs/reference/library.md.

use quorate_core::{identity::IdentityPublic, roster::Roster};

use crate::{Outcome, UnixParty};

async fn migrate(
    party: &mut UnixParty,
    chain_code: [u8; 32],
    child_public_key: [u8; 33],
    public_key: [u8; 33],
    holders: Vec<IdentityPublic>,
    roster: Roster,
    mut secret: [u8; 32],
    own_coordinate: [u8; 32],
    coordinates: Vec<[u8; 32]>,
) -> Outcome {
    use quorate_core::party::migration::{ChildKeys, MigrationSpec, OldShare};
    use quorate_core::{id::Purpose, secret::SecretBytes};

    let children = ChildKeys::Bip32 { chain_code, path: "m/0/7".parse()?, child_public_key };
    let spec = MigrationSpec::new(Purpose::Ecdsa, &public_key, children, &holders, roster, 2)?;
    let share = OldShare::shamir(SecretBytes::take(&mut secret), own_coordinate, &coordinates);
    party.migrate("wallet", &spec, Some(&share)).await?;
    let key = party.sync("wallet").await?;
    Ok(())
}
