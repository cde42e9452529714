//! Seeds of the targets that run `Party`: scripts of decisions.

use crate::{Seeds, choices, named};

pub fn channel_frames() -> Seeds {
    named([
        ("plain", vec![]),
        ("ecdsa-prepared", vec![0, 1, 1]),
        ("repeated", vec![0, 0, 0, 1, 1]),
        ("changed-batch", vec![0, 0, 0, 0, 6, 0, 0, 15, 1]),
        ("decline", vec![1, 0, 0, 0, 6, 4, 7, 6, 1, 0, 0, 0, 1, 120]),
        ("close", vec![1, 0, 0, 6, 4, 2, 7, 1]),
        ("wrong-extension", vec![1, 1, 0, 0, 7, 1, 0, 56, 79, 1]),
        ("wrong-opening", vec![0, 1, 0, 0, 0, 7, 3, 0, 0, 160, 1]),
    ])
}

pub fn party_frames() -> Seeds {
    named([
        ("plain", vec![]),
        ("repeated", vec![0, 1, 1, 1, 1, 1, 1]),
        ("refresh", vec![1]),
        ("lost-vote", vec![1, 0, 0, 0, 0, 0, 2]),
        ("changed-hello", vec![0, 3, 0, 0, 20, 1]),
        (
            "decline",
            vec![
                0, 4, 36, 1, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
                0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            ],
        ),
    ])
}

pub fn party_history() -> Seeds {
    named([
        ("plain", vec![]),
        ("truncated", vec![0, 2, 1]),
        ("changed-roster", vec![0, 0, 0, 20, 1]),
        ("changed-certificate", vec![0, 0, 5, 0, 1]),
    ])
}

pub fn share_migration() -> Seeds {
    let change = |frame: usize| [vec![0; frame], vec![5, 0, 0, 40, 1]].concat();
    let mut seeds = named([("plain", vec![0]), ("repeated", vec![1; 8])]);
    seeds.extend((2..6).map(|frame| (format!("changed-frame-{frame}"), change(frame))));
    seeds
}

pub fn wallet_http() -> Seeds {
    let mut seeds =
        choices(&[1, 0], "sign logged-out unsigned replayed repeated other-path other-version");
    seeds.extend(named([
        ("sync", vec![0]),
        ("other-number", vec![0, 0, 6, 0, 0, 68, 2]),
        ("forged-reply", vec![0, 8, 0, 0, 20, 1]),
        ("bad-gateway", vec![1, 9, 102]),
    ]));
    seeds
}

pub fn wallet_recovery() -> Seeds {
    let mut seeds = choices(
        &[],
        "generate sync refresh rehearse request unapproved start veto early release restore",
    );
    seeds.extend(choices(
        &[15],
        "card request-message release-message rehearsal approval exit-kit part guardians",
    ));
    seeds.extend(named([
        ("changed-start", vec![6, 0, 0, 5, 0, 0, 90, 1]),
        ("changed-status", vec![1, 1, 5, 0, 0, 200, 1]),
        ("other-command", vec![4, 0, 0, 5, 4, 1, 5]),
    ]));
    seeds
}
