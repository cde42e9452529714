//! OT extension and multiplication by themselves, on a pair setup from key generation.

use quorate_core::codec::{Reader, Writer};
use quorate_core::constant_time::expect_secret;
use quorate_core::id::SessionId;
use quorate_core::pair::extension::{self, CheckFailed, Direction, Extension, Nonce};
use quorate_core::pair::vole::{self, Context, Factors, Multiplication, ReceiverOutput, VoleError};

use crate::Result;
use crate::committee::Committee;
use crate::network::transmit;
use crate::taint::SecretRng;

/// Runs an extension and a multiplication between the first two nodes.
pub fn multiply(committee: &Committee, rng: &mut SecretRng) -> Result {
    multiply_with_errors(committee, [0, 0], rng)
}

/// Fails both consistency checks. A failure must not show where the message was wrong.
pub fn refuse_wrong_messages(committee: &Committee, rng: &mut SecretRng) -> Result {
    let mut refusal = |errors| multiply_with_errors(committee, errors, rng).expect_err("a refusal");
    assert_eq!(*refusal([1, 0]).downcast::<CheckFailed>()?, CheckFailed);
    assert_eq!(*refusal([0, 1]).downcast::<VoleError>()?, VoleError::CheckFailed);
    Ok(())
}

/// Flips the bits of `errors` in the last byte of the first and the second message.
fn multiply_with_errors(committee: &Committee, errors: [u8; 2], rng: &mut SecretRng) -> Result {
    let (first, second) = (&committee.nodes[0], &committee.nodes[1]);
    let (receiving, sending) = (&first.pairs[&second.id], &second.pairs[&first.id]);
    let direction = Direction { receiver: first.id, sender: second.id, pair: receiving.name() };
    let session = SessionId::from_bytes(rng.public_id());
    let nonce = Nonce::new(&session, &rng.public_id(), &direction);

    let (receiver, message) =
        extension::receive(receiving.receiver_seeds(), &nonce, &direction, rng);
    let bytes = deliver(|out| message.write(out), errors[0]);
    let message = Extension::read(&mut Reader::new(&bytes))?;
    let sender = extension::send(sending.sender_seeds(), &nonce, &direction, &message)?;

    let context = Context::new(&session, &direction, &sender.message_hash());
    let (sent, message) = vole::send(sender, &context, Factors::random(rng));
    let bytes = deliver(|out| message.write(out), errors[1]);
    let message = Multiplication::read(&mut Reader::new(&bytes))?;
    let received = vole::receive(receiver, &context, &message)?;

    let ReceiverOutput { beta, r_k, r_x } = &received;
    for output in [&sent.alpha_k, &sent.alpha_x, &sent.t_k, &sent.t_x, beta, r_k, r_x] {
        expect_secret("multiplication output", output.expose_secret());
    }
    Ok(())
}

fn deliver(write: impl FnOnce(&mut Writer), error: u8) -> Vec<u8> {
    let mut out = Writer::default();
    write(&mut out);
    let mut bytes = transmit(&out.finish());
    *bytes.last_mut().expect("a message") ^= error;
    bytes
}
