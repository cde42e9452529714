//! The plan of an import: a key generation with a single, external dealer.
//!
//! A *plan* holds the public parameters and the roles of a session. The *context* in evidence
//! describes the session, so that a third party can rebuild the plan and check the accused's
//! messages.
//!
//! ```text
//! context of evidence   u32be length, protocol | dealer 32 | u32be length, public key | chain code 32 | as for a key generation
//! ```

use std::collections::BTreeMap;

use crate::Misuse;
use crate::ceremony::plan::{Context, Dealer, ExistingKey, MAX_NAME, Plan, PlanInputs};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::dkg::plan::NewKey;
use crate::id::{PartyIndex, Purpose, RequestId};
use crate::identity::IdentityPublic;
use crate::roster::Roster;
use crate::transcript::{self, Tag};

const IMPORT: &str = "import";
/// Protocol name for importing a BIP 340 key untweaked. In stored certificates and evidence,
/// [`IMPORT`] means that such a key was tweaked.
const IMPORT_UNTWEAKED: &str = "import/as-it-is";

pub(super) const MAX_POINT: usize = 33;

/// The public description of a key to import, which the operators give to every member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The one-time identity key that signs the dealer's messages.
    pub dealer: IdentityPublic,
    /// The key, encoded as in [`crate::keys::PublicKeyPackage::public_key`]. For BIP 340 this is
    /// the internal key of its addresses, stored untweaked; the BIP 341 tweak is applied when
    /// signing.
    pub public_key: Vec<u8>,
    /// Its BIP 32 chain code, so that its child keys are preserved. Zeros if it has none.
    pub chain_code: [u8; 32],
}

impl Announcement {
    fn write(&self, out: &mut Writer) {
        out.bytes(self.dealer.as_bytes()).var(&self.public_key).bytes(&self.chain_code);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let dealer = IdentityPublic::from_bytes(&reader.array("dealer")?)?;
        let public_key = reader.var("public_key", MAX_POINT)?.to_vec();
        if public_key.len() < 32 {
            return Err(DecodeError::new("public_key", Problem::Length));
        }
        Ok(Self { dealer, public_key, chain_code: reader.array("chain_code")? })
    }

    /// `H("import/rq"; dealer, public key, chain code, request id)`, which replaces the request id
    /// in the session id.
    fn digest(&self, request_id: &RequestId) -> [u8; 32] {
        transcript::hash(Tag::IMPORT)
            .field(self.dealer.as_bytes())
            .field(&self.public_key)
            .field(self.chain_code)
            .field(request_id)
            .digest()
    }
}

/// The plan by which the announced key gets its first sharing.
pub(super) fn of(key: NewKey, announcement: Announcement) -> Result<Plan, Misuse> {
    let protocol = match key.purpose {
        Purpose::Bip340 => IMPORT_UNTWEAKED,
        _ => IMPORT,
    };
    build(protocol, key, announcement)
}

/// Returns the import protocol with this name, if any.
pub(crate) fn protocol_by_name(name: &[u8]) -> Option<&'static str> {
    [IMPORT, IMPORT_UNTWEAKED].into_iter().find(|protocol| protocol.as_bytes() == name)
}

/// Rebuilds the plan from an evidence context.
pub(crate) fn read(known: &Roster, context: &[u8]) -> Result<Plan, DecodeError> {
    let refuse = |field| DecodeError::new(field, Problem::Unknown);
    let mut reader = Reader::new(context);
    let protocol = protocol_by_name(reader.var("protocol", MAX_NAME)?);
    let protocol = protocol.ok_or_else(|| refuse("protocol"))?;
    let announcement = Announcement::read(&mut reader)?;
    build(protocol, NewKey::read(known, reader)?, announcement).map_err(|_| refuse("threshold"))
}

fn build(protocol: &'static str, key: NewKey, announcement: Announcement) -> Result<Plan, Misuse> {
    let node = announcement.dealer.node_id();
    if key.roster.get(&node).is_some() {
        return Err(Misuse::InvalidRoster("the dealer of an import is a member"));
    }

    let dealer = Dealer {
        identity: announcement.dealer,
        index: PartyIndex::new(1)?,
        constant: announcement.public_key.clone(),
        has_one_time_identity: true,
    };
    let request = announcement.digest(&key.request_id);
    let generation = key.plan_inputs();

    let mut context = Writer::default();
    announcement.write(context.var(protocol.as_bytes()));
    context.bytes(&generation.context.bytes);

    Plan::new(PlanInputs {
        protocol,
        request,
        key: Some(ExistingKey {
            public_key: announcement.public_key,
            chain_code: announcement.chain_code,
            dealers: BTreeMap::from([(node, dealer)]),
            constants: None,
        }),
        context: Context { bytes: context.finish(), read },
        ..generation
    })
}
