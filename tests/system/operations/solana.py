"""Solana transfers, with a relayer that tries to have them paid twice."""

from dataclasses import replace

from history import Fault
from model import LARGE_COINS, SCRIPTED, Payment
from operations import payments, policies, transfers
from scripted_relayer import ScriptedRelayer
from world import World


def retry(world: World) -> None:
    """A retried transfer is paid once, even if the relayer has the earlier round signed while the retry waits."""
    with policies.strict_transfers(world):
        payment = world.new_payment(SCRIPTED)
        relayer = sign_first_attempt(world, payment)
        relayer.report_expired()
        retry_id, (first, last) = transfers.request_retry(world, payment), world.quorum()
        transfers.approve(payment, retry_id, first)
        relayer.request_attempt(SCRIPTED, round_number=0)
        transfers.approve(payment, retry_id, last)
        transfers.wait_for_next_round(world, payment)
        if not relayer.request_attempt(SCRIPTED, round_number=1):
            raise Fault("liveness", f"the retry of {payment} is approved, but no attempt of round 1 was signed")
        relayer.request_attempt(SCRIPTED, round_number=0)
        relayer.execute_all()
        _report_final(world, payment, relayer)


def change_path(world: World) -> None:
    """A transfer is paid once, even if governors move its wallet to another path, or delete it and add it there."""
    with policies.strict_transfers(world):
        payment, moved = world.new_payment(SCRIPTED), replace(SCRIPTED, path="m/2")
        relayer = sign_first_attempt(world, payment)
        for paths in ([moved.path], [None, moved.path]):
            for path in paths:
                policies.try_install(world, replace(world.decisions.policy, scripted_path=path))
            relayer.request_attempt(moved, round_number=0)
            relayer.execute_all()
        if world.decisions.policy.scripted_path == moved.path:
            raise Fault("paid once", f"wallet {SCRIPTED.name} has had a relayer, but a policy changed its path")
        policies.install(world, replace(world.decisions.policy, scripted_path=SCRIPTED.path))
        _report_final(world, payment, relayer)


def send_wrapped(world: World) -> None:
    """A transfer of wrapped SOL needs the approvals that the same amount of SOL needs."""
    payment = world.checker.new_payment(SCRIPTED, payments.policy_recipient(world, SCRIPTED.chain), LARGE_COINS)
    payment.is_wrapped_sol = True
    payments.submit(world, payment)
    status = transfers.wait_for(world, payment, "is evaluated", lambda it: it["state"] == "approved" or it["reasons"])
    if status["state"] != "approved":
        transfers.approve(payment, status["transfer_id"], *world.quorum())
        _wait_until_approved(world, payment)
    world.checker.check_authorised(payment)
    transfers.cancel(world, payment)
    transfers.wait_until_closed(world, payment, "void")


def pay_after_refused_waiver(world: World) -> None:
    """Asks in vain to waive the first round of a transfer while a node is new or restored, and then pays in it."""
    payment = world.new_payment(SCRIPTED)
    payments.submit(world, payment)
    _wait_until_approved(world, payment)

    relayer = ScriptedRelayer(world, payment)
    if relayer.waive(round_number=0):
        raise Fault("paid once", f"a node has waived a round of {payment}, which it may have signed before")
    if not relayer.request_attempt(SCRIPTED, round_number=0):
        raise Fault("liveness", f"the first round of {payment} has not ended, but its attempt was not signed")
    relayer.execute_all()
    _report_final(world, payment, relayer)


def sign_first_attempt(world: World, payment: Payment) -> ScriptedRelayer:
    payments.submit(world, payment)
    _wait_until_approved(world, payment)
    relayer = ScriptedRelayer(world, payment)
    if not relayer.request_attempt(SCRIPTED, round_number=0):
        raise Fault("liveness", f"{payment} is approved, but its first attempt was not signed")
    return relayer


def _wait_until_approved(world: World, payment: Payment) -> None:
    transfers.wait_for(world, payment, "is approved", lambda status: status["state"] == "approved")


def _report_final(world: World, payment: Payment, relayer: ScriptedRelayer) -> None:
    relayer.report_final()
    transfers.wait_for(world, payment, "is final", lambda status: status["state"] == "final")
    payments.check_receipt(world, payment, world.cluster.backend)
