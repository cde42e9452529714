"""A failover of the coordinators' database that loses commits, while the backend keeps sending transfers."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from database import Database
from history import Fault
from model import RELAYED, Payment
from operations import backups, payments, transfers
from waiting import until
from world import World

#: The number of transfers that are paid before the standby is cut off, and again before the primary is lost.
_PAID_IN_PHASE = 4
#: The most transfers that the backend has open at once.
_IN_FLIGHT = 4


def fail_over(world: World, database: Database, *, keeps_journal: bool) -> None:
    """Loses the primary with its last commits. No coordinator's process is restarted."""
    world.history.record("accident", keeps_journal=keeps_journal)
    database.standby.follow(database.primary)
    count_events = "SELECT max(seq) FROM event"

    with _sending(world) as sent:
        _wait_for_payments(world, sent)
        database.cut_off_standby()
        _wait_for_payments(world, sent)

        committed = int(database.primary.query(count_events))
        database.primary.crash()
        world.checker.observe_coordinator_restore()
        if not keeps_journal:
            backups.lose_journal(world, {})
        database.standby.start()
        if int(database.standby.query(count_events)) >= committed:
            raise ValueError("the standby has lost nothing, so this run would show nothing")
        database.promote_standby()
        world.cluster.start(world.cluster.relayer)

        # A paid transfer reads as paid before anybody repeats it.
        payments.observe(world)
        for payment in [payment for payment in sent if payment.mined]:
            _wait_until_final(world, payment)

    for payment in sent:
        transfers.resubmit(world, payment)
    for payment in sent:
        _wait_until_final(world, payment)
    payments.check_balances(world)


def read_from_each_coordinator(world: World) -> None:
    """Each coordinator alone shows every transfer as paid."""
    cluster = world.cluster
    for stopped in cluster.coordinators:
        stopped.check_service()
    for stopped in cluster.coordinators:
        stopped.kill()
        for payment in world.checker.transfers:
            _wait_until_final(world, payment)
        cluster.start(stopped)


@contextlib.contextmanager
def _sending(world: World) -> Iterator[list[Payment]]:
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


def _wait_for_payments(world: World, sent: list[Payment]) -> None:
    def count_paid() -> int:
        payments.observe(world)
        return sum(bool(payment.mined) for payment in sent)

    goal = count_paid() + _PAID_IN_PHASE
    until(f"{goal} transfers are paid", lambda: count_paid() >= goal)


def _wait_until_final(world: World, payment: Payment) -> None:
    status = transfers.wait_for(world, payment, "has ended", transfers.has_ended)
    world.checker.check_final(payment, status)
    if status["state"] != "final":
        raise Fault("settled", f"{payment} is allowed, but is {status['state']} after the failover")
