"""A backend that keeps sending transfers while another operation runs."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from history import Fault
from model import RELAYED, Payment
from operations import payments, transfers
from waiting import until
from world import World

#: The number of transfers that are paid in each phase of an operation.
_PAID_IN_PHASE = 4
#: The most transfers that the backend has open at once.
_IN_FLIGHT = 4


@contextlib.contextmanager
def sending(world: World) -> Iterator[list[Payment]]:
    """Has the backend send transfers until the end, and yields the growing list of them."""
    sent: list[Payment] = []
    ended = threading.Event()

    def send() -> None:
        while not ended.wait(0.1):
            if sum(not payment.mined for payment in sent) < _IN_FLIGHT:
                sent.append(world.new_payment(RELAYED))
                payments.submit(world, sent[-1])

    with ThreadPoolExecutor(1) as pool:
        sender = pool.submit(send)
        try:
            yield sent
        finally:
            ended.set()
        sender.result()


def wait_for_payments(world: World, sent: list[Payment]) -> None:
    def count_paid() -> int:
        payments.observe(world)
        return sum(bool(payment.mined) for payment in sent)

    goal = count_paid() + _PAID_IN_PHASE
    until(f"{goal} transfers are paid", lambda: count_paid() >= goal)


def wait_until_final(world: World, payment: Payment) -> None:
    status = transfers.wait_for(world, payment, "has ended", transfers.has_ended)
    world.checker.check_final(payment, status)
    if status["state"] != "final":
        raise Fault("settled", f"{payment} is allowed, but is {status['state']}")
