//! Seeds of the `statement` target: the statements about keys, blockhashes, freezes and credentials.

use quorate_policy::records::RecordId;
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_policy::statement::reshare::{CommitteeMember, ReshareKey};
use quorate_policy::statement::{
    Export, KeyExport, KeyRef, LateBlockhash, NamedUnfreeze, Plan, Reshare, Retire, Retirement,
    Statement, StatementHeader, Suspend,
};

use crate::Seeds;

pub fn texts() -> Seeds {
    let late = LateBlockhash { common: common(), request: [1; 32], blockhash: [2; 32] };
    let lift = NamedUnfreeze {
        common: common(),
        freezes: [[1; 32], [2; 32]].map(RecordId::from_bytes).into(),
    };
    let suspend =
        Suspend { common: common(), holder: "bob".to_owned(), suspended: "phone".to_owned() };
    let retire = Retire {
        common: common(),
        matter: Retirement { request: [1; 32], key: key(), reason: "replaced".to_owned() },
    };
    let export = Export {
        common: common(),
        matter: KeyExport {
            request: [1; 32],
            key: key(),
            recipient: [4; 32],
            reason: "migration".to_owned(),
        },
    };
    let statements = [
        ("blockhash", Statement::LateBlockhash(late)),
        ("export", Statement::Export(export)),
        ("lift", Statement::Lift(lift)),
        ("refresh", reshare(&[1, 2, 3], 2)),
        ("reshare", reshare(&[2, 3, 4, 5], 3)),
        ("retire", Statement::Retire(retire)),
        ("suspend", Statement::Suspend(suspend)),
    ];
    let seed = |(name, statement): (&str, Statement)| {
        let text = statement.render();
        assert_eq!(Statement::parse(&text), Ok(statement));
        (format!("{name}-text"), text)
    };
    statements.into_iter().map(seed).collect()
}

fn common() -> StatementHeader {
    StatementHeader {
        cluster: "c-01".to_owned(),
        person: "alice".to_owned(),
        credential: "laptop".to_owned(),
        nonce: [7; 16],
        issued_ms: 1_800_000_000_000,
        expires_ms: 1_800_003_600_000,
    }
}

fn key() -> KeyRef {
    KeyRef {
        key: [2; 32],
        name: "hot".to_owned(),
        scheme: "ecdsa".to_owned(),
        epoch: 0,
        attempt: 0,
        sharing: [3; 32],
    }
}

fn reshare(members: &[u8], new_threshold: u16) -> Statement {
    let seat = |(index, node): (u16, &u8)| CommitteeMember {
        index,
        node: u16::from(*node),
        id: [*node; 32],
    };
    let plan = Plan {
        request: [1; 32],
        keys: vec![ReshareKey { key: key(), first: 1, last: 3 }],
        holders: (1..).zip(&[1, 2, 3]).map(seat).collect(),
        threshold: 2,
        dealers: vec![1, 2],
        members: (1..).zip(members).map(seat).collect(),
        new_threshold,
        pair_setups: if new_threshold > 2 { PairSetups::Fresh } else { PairSetups::Kept },
    };
    Statement::Reshare(Reshare { common: common(), plan })
}
