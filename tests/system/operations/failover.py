"""A failover of the coordinators' database that loses commits, while the backend keeps sending transfers."""

from operations import backups, load, payments, recovery, transfers
from world import World


def fail_over(world: World, *, keeps_journal: bool) -> None:
    """Loses the primary with its last commits. No coordinator's process is restarted."""
    database = world.cluster.database
    if database is None:
        raise ValueError("a failover needs a cluster on PostgreSQL; list the template in ON_POSTGRES")
    world.history.record("accident", keeps_journal=keeps_journal)
    database.standby.follow(database.primary)
    count_events = "SELECT max(seq) FROM event"

    with load.sending(world) as sent:
        load.wait_for_payments(world, sent)
        database.cut_off_standby()
        load.wait_for_payments(world, sent)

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
            load.wait_until_final(world, payment)

    for payment in sent:
        transfers.resubmit(world, payment)
    for payment in sent:
        load.wait_until_final(world, payment)
    payments.check_balances(world)
    recovery.wait_until_healed(world)


def read_from_each_coordinator(world: World) -> None:
    """Each coordinator alone shows every transfer as paid."""
    cluster = world.cluster
    for stopped in cluster.coordinators:
        stopped.check_service()
    for stopped in cluster.coordinators:
        stopped.kill()
        for payment in world.checker.transfers:
            load.wait_until_final(world, payment)
        cluster.start(stopped)
