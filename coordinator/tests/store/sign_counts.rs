//! The sign counters of passkeys.

use quorate_policy::passkey::SoftwareAuthenticator;

use super::Backend;

pub(super) async fn a_sign_counter_only_rises(backend: &dyn Backend) {
    let store = backend.open();
    // Key, challenge, counter, time of issue, expected result. The current time is always 100 ms.
    for step @ (secret, challenge, count, issued_ms, passes) in [
        (1, 1, 0, None, true),
        (1, 2, 0, None, true),
        (1, 3, 5, None, true),
        (1, 3, 5, None, true),
        (1, 4, 5, None, false),
        (1, 5, 0, None, false),
        (1, 6, 2, Some(100), true),
        (1, 7, 3, Some(101), true),
        (2, 8, 1, None, true),
        (1, 9, u32::MAX, None, true),
        (1, 10, 6, None, false),
    ] {
        let device = SoftwareAuthenticator::new(&[secret; 32], "localhost", "http://localhost")
            .expect("valid");
        let answer = device.assert(&[challenge; 32], count).expect("answers");
        let passed =
            store.advance_sign_count(device.passkey().clone(), answer, issued_ms, 100).await;
        assert_eq!(passed, Ok(passes), "{step:?}");
    }
    let trail = store.events(0, 100).await.expect("reads");
    assert_eq!(trail.iter().filter(|row| row.kind == "sign-count-behind").count(), 4);
}
