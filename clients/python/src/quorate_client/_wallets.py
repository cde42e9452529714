"""A client's wallets: fetched once, checked against the pins, and selected by name."""

import time
from datetime import timedelta

from . import schema
from ._errors import RetryError, malformed
from ._http import Http, get
from ._intent import MAX_LIFETIME, MILLISECOND
from ._pins import Pins, not_pinned
from ._selector import parse_selector
from ._wallet import Wallet, read_wallet, select_wallet

# How long the delays of a wallet are reused, in seconds.
MAX_DELAYS_AGE = 30


class Wallets:
    """Keeps the first key and range that it sees for each wallet."""

    def __init__(self, http: Http, initiator: str, pins: Pins | None) -> None:
        self._http = http
        self._initiator = initiator
        self._pins = pins.wallets if pins else {}
        self._known: dict[str, Wallet] = {}
        # The initiator's longest delay for each wallet, and the time at which it was fetched.
        self._delays: dict[str, tuple[timedelta, float]] = {}
        # The highest watched deposit index of each wallet, as last reported.
        self._last_watched: dict[str, int | None] = {}

    def is_pinned(self, selector: str) -> bool:
        return parse_selector(selector).id in self._pins

    async def for_funding(self, selector: str) -> Wallet:
        """Returns a wallet whose address can be handed out for deposits."""
        name, child, _ = parse_selector(selector)
        is_cached = name in self._known
        wallet = await self.pinned(selector)
        if child is None:
            return wallet
        last = self._last_watched[name]
        if is_cached and (last is None or child > last):
            # The range grows with deposits.
            last = (await self._fetch(name)).last_watched_index
        if last is not None and child > last:
            cause = f"{child} is beyond the watched range, which ends at {last}, so a deposit would not be credited"
            raise malformed("child", f"{cause}; hand out consecutive indices, or raise the watcher's watch.lookahead")
        return wallet

    async def pinned(self, selector: str) -> Wallet:
        """Returns a wallet whose key and addresses match its pin."""
        if not self.is_pinned(selector):
            raise not_pinned(f"wallet {selector} has no pin")
        return await self.for_signing(selector)

    async def for_signing(self, selector: str) -> Wallet:
        """Returns a wallet that may lack a pin. Its key and addresses must not reach the caller then."""
        name, child, to_child = parse_selector(selector)
        pin = self._pins.get(name)
        if pin and not all(index is None or pin.covers(index) for index in (child, to_child)):
            raise not_pinned(f"{selector} is outside the pinned range of deposit addresses")
        if name not in self._known:
            self._known.setdefault(name, read_wallet(name, await self._fetch(name), pin))
        return select_wallet(self._known[name], selector)

    async def default_lifetime(self, selector: str, usual: timedelta) -> timedelta:
        """Adds the longest delay that the policy can impose to the usual lifetime."""
        name = parse_selector(selector).id
        last = self._delays.get(name)
        if last is None or time.monotonic() - last[1] > MAX_DELAYS_AGE:
            try:
                await self._fetch(name)
            except RetryError:
                # A request can be prepared during an outage, with the last known delay.
                if last is None:
                    raise
        delay, _ = self._delays[name]
        return min(usual + delay, MAX_LIFETIME)

    async def _fetch(self, name: str) -> schema.Wallet:
        answer = await self._http.call(schema.Wallet, get(f"/v1/wallets/{name}"))
        own = (it.delay_ms for it in answer.delays or () if it.initiators is None or self._initiator in it.initiators)
        longest_ms = min(max(own, default=0), MAX_LIFETIME // MILLISECOND)
        self._delays[name] = (longest_ms * MILLISECOND, time.monotonic())
        self._last_watched[name] = answer.last_watched_index
        return answer
