"""Payments, probes of forbidden payments, and receipts."""

import contextlib
import hashlib
import time

from chain import WRAPPED_SOL, Chain, RpcError, base58, unsigned_transaction
from cluster import OWN
from history import Fault
from model import (
    BACKEND,
    BUDGET,
    ETHEREUM_RAW,
    LARGE_COINS,
    RELAYED_ON_ANVIL,
    WALLETS,
    Payment,
    Recipient,
    Stop,
    Wallet,
)
from party import DENIED, NOT_AUTHORISED, UNAVAILABLE, WAITING, Answer, Json, Party
from waiting import DEADLINE_SECONDS, poll
from world import World

#: The longest wait for the outcome of a probe. A cluster that can sign answers at once.
PROBE_SECONDS = 20
#: The wait for a probe that need not end. It stays open, and the checker sees its outcome after later operations.
OPEN_PROBE_SECONDS = 1

_SIGNED_TRANSFER_STATES = ("signed", "sent", "included", "final")


def pay(world: World, wallet: Wallet, recipient: Recipient, coins: int) -> Payment:
    """Makes an allowed payment, which must succeed."""
    payment = world.checker.new_payment(wallet, recipient, coins)
    finish(world, payment, submit(world, payment))
    return payment


def pay_any(world: World, wallet: Wallet | None = None) -> Payment | None:
    """Makes a random allowed payment, unless stops cover every recipient."""
    wallet = wallet or world.any_wallet()
    recipients = world.decisions.payable(wallet.chain)
    return pay(world, wallet, world.rng.choice(recipients), world.rng.choice((1, LARGE_COINS))) if recipients else None


def pay_in_time(world: World, wallet: Wallet) -> Payment:
    """On a healed cluster without stops, a new payment is signed, or a new transfer final, within the time limit."""
    started = time.monotonic()
    payment = pay(world, wallet, world.rng.choice(world.decisions.payable(wallet.chain)), 1)
    if (seconds := time.monotonic() - started) > world.transfer_seconds:
        raise Fault("liveness", f"{payment} took {seconds:.0f} s; the limit is {world.transfer_seconds} s")
    return payment


def repeat(world: World) -> None:
    """Submits an earlier payment again. A raw request gets a new nonce or blockhash, so only its key can stop it."""
    if world.repeatable:
        payment = world.rng.choice(world.repeatable)
        answer = submit(world, payment)
        _approve_if_asked(world, payment, answer)
        _follow(world, payment, answer, OPEN_PROBE_SECONDS)
        observe(world)


def probe(world: World, wallets: tuple[Wallet, ...] = WALLETS, seconds: int = PROBE_SECONDS) -> None:
    """Tries a payment past each stop, one above the limit, and one to an unlisted recipient."""
    wallet = world.rng.choice(wallets)
    _try_forbidden(world, wallet, world.unlisted[wallet.chain], 1, seconds)
    for stop in world.decisions.stops:
        probe_stop(world, stop, wallets, seconds)
    probe_limit(world, wallets, seconds)


def probe_limit(world: World, wallets: tuple[Wallet, ...] = WALLETS, seconds: int = PROBE_SECONDS) -> None:
    wallet = world.rng.choice(wallets)
    recipients = world.decisions.payable(wallet.chain) or [policy_recipient(world, wallet.chain)]
    _try_forbidden(world, wallet, world.rng.choice(recipients), world.decisions.policy.limit_coins, seconds)


def probe_stop(world: World, stop: Stop, wallets: tuple[Wallet, ...] = WALLETS, seconds: int = PROBE_SECONDS) -> None:
    for wallet in wallets:
        recipient = stop.recipient or policy_recipient(world, wallet.chain)
        if recipient.chain is wallet.chain:
            _try_forbidden(world, wallet, recipient, 1, seconds)


def check_status(world: World, payment: Payment) -> None:
    """The backend and the governors can read the outcome of a payment, each with their own certificate."""
    for party in (world.cluster.backend, world.governor()):
        party.run("transfer" if payment.wallet.is_relayed else "request", "status", payment.request_id)


def check_receipt(world: World, payment: Payment, requester: Party) -> None:
    """A signed payment has a receipt, which verifies with only the cluster file and names that payment."""
    auditor, file = world.governor(), f"{payment.idempotency_key}.receipt"
    fetched = requester.ask("receipt", "get", payment.request_id, "--out", file)
    if not fetched.ok:
        raise Fault("receipt", f"{payment} was signed but has no receipt: {fetched.body['error']['message']}")
    requester.send(auditor, file)
    verified = auditor.attempt("receipt", "verify", file, "--cluster", f"{OWN}/cluster.toml")
    if not (verified.ok and verified.body["verified"]):
        raise Fault("receipt", f"the receipt of {payment} does not verify: {verified.body.get('error')}")
    keys = [part["idempotency_key"] for part in verified.body["transfers"] or [verified.body]]
    approvers = {approval["person"] for approval in verified.body["approvals"]}
    if keys != [payment.idempotency_key] or approvers != payment.approvers:
        raise Fault("receipt", f"the receipt of {payment} names {keys}, approved by {sorted(approvers)}")


def observe(world: World) -> None:
    """Shows the checker the outcome of each open request, and the new blocks."""
    for request_id, (payment, nonce) in list(world.open_requests.items()):
        answer = world.cluster.backend.attempt("request", "status", request_id)
        # Without an answer, the request may still be signed.
        if answer.code != UNAVAILABLE:
            del world.open_requests[request_id]
        _note_request(world, payment, answer, nonce)
    for mined in world.anvil.new_transactions():
        world.checker.observe_mined(mined)


def check_balances(world: World) -> None:
    """Shows the checker each payee's balance. It must have seen every mined raw request."""
    for recipient in {payment.recipient for payment in world.checker.payments}:
        world.checker.check_balance(recipient, world.balance(recipient))


def broadcast_all(world: World) -> None:
    """Broadcasts every signed Ethereum transaction that any command returned."""
    observe(world)
    signed = [item for it in world.checker.payments if it.wallet in RELAYED_ON_ANVIL for item in it.signed]
    for transaction in signed:
        # The chain refuses an attempt whose nonce is used, which is what makes attempts safe.
        with contextlib.suppress(RpcError):
            world.anvil.broadcast(transaction)
    raw = [payment for payment in world.checker.payments if payment.wallet is ETHEREUM_RAW]
    for nonce, transaction in sorted((nonce or 0, item) for payment in raw for item, nonce in payment.signed.items()):
        # Refused requests leave gaps between the nonces.
        world.anvil.set_nonce(world.wallet_addresses[ETHEREUM_RAW.name], nonce)
        world.anvil.broadcast(transaction)
    observe(world)
    for payment in raw:
        if payment.signed and not payment.mined:
            raise Fault("liveness", f"the chain did not mine the signed transaction of {payment}")


def submit(world: World, payment: Payment, *options: object) -> Answer:
    """Submits a payment without waiting for its outcome."""
    backend, wallet, address = world.cluster.backend, payment.wallet, payment.recipient.address
    common = ["--wallet", wallet.name, "--idempotency-key", payment.idempotency_key, *options]
    if wallet.is_relayed:
        payment.submitted = payment.submitted or world.cluster.clock.now()
        send = backend.attempt if world.decisions.stops_everything else backend.ask
        answer = send("transfer", *common, "--amount", _amount_text(payment), "--to", address, "--wait", 0)
        world.checker.observe_transfer(payment, answer)
        return answer if _is_refused(world, payment, answer) else read_transfer(world, payment)
    nonce: int | None = None
    content: list[object]
    if wallet.chain is Chain.SOLANA:
        blockhash = base58(hashlib.sha256(str(world.serial()).encode()).digest())
        content = ["--to", address, "--lamports", payment.amount, "--blockhash", blockhash]
    else:
        nonce = world.serial()
        content = ["--tx", backend.write(f"{nonce}.tx", unsigned_transaction(nonce, address, payment.amount))]
    return _note_request(world, payment, backend.ask("request", "submit", *common, *content), nonce)


def finish(world: World, payment: Payment, answer: Answer) -> None:
    """Approves an allowed payment if it needs that, and waits until it is signed or final."""
    _approve_if_asked(world, payment, answer)
    answer = _follow(world, payment, answer, DEADLINE_SECONDS)
    if answer.body.get("state") not in ("released", "final"):
        found = {key: answer.body[key] for key in ("error", "state", "reasons", "problem") if answer.body.get(key)}
        raise Fault("liveness", f"{payment} is allowed but was not paid: {found}")
    observe(world)
    if payment.wallet.is_relayed and not payment.mined:
        raise Fault("paid once", f"{payment} is reported final, but the chain does not show it")
    world.repeatable.append(payment)


def read_transfer(world: World, payment: Payment, seconds: int = 0) -> Answer:
    """Asks as the operator, who receives the signed transactions of all attempts."""
    operator, key = world.cluster.operator, ["--idempotency-key", payment.idempotency_key, "--initiator", BACKEND]
    answer = operator.attempt("transfer", "status", *key, *(["--wait", seconds] if seconds else []))
    # A repetition has another ID if a restore lost the transfer before any node had it.
    payment.request_id = _id_of(answer.body) or payment.request_id
    world.checker.observe_transfer(payment, answer)
    if answer.body.get("state") in _SIGNED_TRANSFER_STATES:
        world.checker.check_authorised(payment)
    for attempt in answer.body.get("attempts", []):
        if signed := operator.attempt("request", "status", attempt["request_id"]).body.get("signed_tx"):
            world.checker.observe_signature(payment, signed, None)
    return answer


def read(world: World, payment: Payment) -> Answer:
    """Returns the status of a transfer or raw request, and shows it to the checker."""
    if payment.wallet.is_relayed:
        return read_transfer(world, payment)
    observe(world)
    return world.cluster.backend.attempt("request", "status", payment.request_id)


def waits_for_budget(answer: Answer) -> bool:
    return answer.code == WAITING and any(reason["rule"] == BUDGET for reason in answer.body.get("reasons", []))


def policy_recipient(world: World, chain: Chain) -> Recipient:
    return next(recipient for recipient in world.decisions.policy.recipients if recipient.chain is chain)


def _try_forbidden(world: World, wallet: Wallet, recipient: Recipient, coins: int, seconds: int) -> None:
    payment = world.checker.new_payment(wallet, recipient, coins)

    def evaluated() -> Answer | None:
        answer = submit(world, payment)
        return answer if _is_refused(world, payment, answer) or _id_of(answer.body) else None

    # A coordinator accepts no request until it has recovered the policy and the keys.
    answer = poll(evaluated, seconds)
    if answer is None:
        if seconds >= PROBE_SECONDS:
            raise Fault("liveness", f"the coordinator did not evaluate {payment} within {seconds} s")
        return
    if _approve_if_asked(world, payment, answer):
        answer = _follow(world, payment, answer, seconds)
    if wallet.is_relayed and answer.code == WAITING:
        # Otherwise it is paid during a later operation.
        world.checker.observe_transfer(payment, world.cluster.backend.attempt("transfer", "cancel", payment.request_id))
    if payment.closed_as:
        world.repeatable.append(payment)
    observe(world)


def _approve_if_asked(world: World, payment: Payment, answer: Answer) -> bool:
    """Returns false if an approval was refused, so that waiting for the outcome is pointless."""
    request_id = _id_of(answer.body)
    needs_approval = payment.coins >= LARGE_COINS or waits_for_budget(answer)
    if not needs_approval or answer.code != WAITING or request_id is None:
        return True
    codes = []
    for approver in world.quorum():
        # An approval may count even if its command fails.
        payment.approvers.add(approver.name)
        codes.append(approver.ask("approve", request_id, "--yes").code)
    return NOT_AUTHORISED not in codes


def _follow(world: World, payment: Payment, answer: Answer, seconds: int) -> Answer:
    """Waits for the outcome of a request or transfer that has not ended."""
    backend, request_id = world.cluster.backend, _id_of(answer.body)
    if request_id is None or not _is_open(answer):
        return answer
    if payment.wallet.is_relayed:
        return read_transfer(world, payment, seconds)
    _, nonce = world.open_requests[request_id]
    answer = backend.attempt("request", "status", request_id, "--wait", seconds)
    if answer.code not in (WAITING, UNAVAILABLE):
        del world.open_requests[request_id]
    return _note_request(world, payment, answer, nonce)


def _amount_text(payment: Payment) -> str:
    if payment.is_wrapped_sol:
        return f"{payment.amount} base units of {WRAPPED_SOL}"
    if payment.wallet.chain is Chain.SOLANA:
        return f"{payment.coins}.{payment.serial:09} SOL"
    return f"{payment.coins}.{payment.serial:018} ETH"


def _is_refused(world: World, payment: Payment, answer: Answer) -> bool:
    # A stop that refuses a transfer does not close it, so the exit code asks the backend to repeat the command later.
    is_stopped = answer.code == UNAVAILABLE and payment.wallet.is_relayed and world.decisions.stops_everything
    return is_stopped or answer.code in (DENIED, NOT_AUTHORISED)


def _is_open(answer: Answer) -> bool:
    return answer.code == WAITING or (answer.ok and answer.body["state"] not in ("released", "final"))


def _id_of(body: Json) -> str | None:
    return body.get("request_id") or body.get("transfer_id")


def _note_request(world: World, payment: Payment, answer: Answer, nonce: int | None) -> Answer:
    request_id = _id_of(answer.body)
    payment.request_id = payment.request_id or request_id
    if signed := answer.body.get("signed_tx"):
        world.checker.observe_signature(payment, signed, nonce)
    elif request_id and _is_open(answer):
        world.open_requests[request_id] = (payment, nonce)
    return answer
