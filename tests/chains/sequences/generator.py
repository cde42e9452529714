"""Generates the requests of one sequence, and the funds that they spend."""

import random
from dataclasses import replace

from .model import GAP_LIMIT, LAST_CHANGE_INDEX, LAST_INDEX, LIMIT_FACTOR, NFT_ITEMS, Asset, KeyPath, Layout, Owner, Request, Role, Runtime

# The keys with the most rights are drawn most often.
INITIATORS = ["backend"] * 10 + ["sweeper"] * 5 + ["gas", "relayer"] * 2 + ["watcher", "approver"]


class Generator:
    """Draws a few paths for the whole sequence, so that a request often spends what an earlier one moved."""

    def __init__(self, rng: random.Random, runtime: Runtime, layout: Layout) -> None:
        self.rng = rng
        self.runtime = runtime
        self.layout = layout

        self.deposits = self.boundary_paths("deposit", 2)
        self.change = self.boundary_paths("change", 2) if runtime.has_change else []
        self.hidden = self.boundary_paths("hidden", 1)

    def boundary_paths(self, role: Role, count: int) -> list[KeyPath]:
        layout = self.layout
        edges = (1, GAP_LIMIT, layout.last_change + 1, LAST_CHANGE_INDEX + 1, LAST_INDEX + 1, layout.children.start, layout.children.stop)
        indices = sorted({index for edge in edges for index in (edge - 1, edge) if 0 <= index <= LAST_INDEX})
        branches = [*layout.change_branches(), (*layout.main, self.rng.choice([2, layout.children.start, LAST_INDEX]))]
        paths = dict.fromkeys((*branch, index) for branch in branches for index in indices)
        return self.rng.sample([path for path in paths if layout.role(path, self.runtime.has_change) == role], count)

    def amount(self, asset: Asset) -> int:
        if asset == "nft":
            return self.rng.choice(NFT_ITEMS)
        threshold = self.runtime.assets[asset].threshold
        return self.rng.choice([threshold // 100, threshold // 50, threshold * 2 // 3, threshold + 1, threshold * LIMIT_FACTOR + 1])

    def arbitrary_request(self) -> Request:
        """Returns a request that the policy may accept or deny."""
        rng = self.rng
        spendable = [self.layout.main, *self.deposits]
        paths = [*spendable, *self.change, *self.hidden]
        if self.runtime.has_change:
            sources = rng.sample(paths, rng.randint(1, 3))
        else:
            # The selector chooses the signing key, so it must be able to name the source.
            sources = [rng.choice([self.layout.main] * 2 + [path for path in paths if self.layout.child(path) is not None])]

        asset = rng.choice(list(self.runtime.assets))
        recipients: list[Owner] = [None, *spendable, *paths, *sources[1:]]
        count = rng.choice([1, rng.randint(1, self.runtime.max_payments)])
        request = Request(
            initiator=rng.choice(INITIATORS),
            form="raw",
            sources=sources,
            payments=[(rng.choice(recipients), self.amount(asset)) for _ in range(count)],
            change=rng.choice([self.layout.main, rng.choice(sources), rng.choice(paths)]),
            asset=asset,
            names_source=not self.runtime.has_change or rng.random() < 0.15,
            names_recipient=rng.random() < (0.2 if self.runtime.has_change else 0.8),
            is_variant=rng.random() < (0.6 if asset == "nft" else 0.2),
        )

        # Only on Bitcoin does a transaction without payments move funds.
        if self.runtime.has_change and rng.random() < (0.8 if request.initiator == "relayer" else 0.2):
            request = replace(request, payments=[])
        if request.initiator == "relayer" and rng.random() < 0.8:
            return replace(request, form="cancellation")
        if request.payments and asset != "nft" and rng.random() < (0.8 if request.initiator == "gas" else 0.25):
            return replace(request, form="transfer", payments=request.payments[:1])
        return request

    def redirected_request(self) -> Request:
        """Returns an honest request whose change or payment goes to another address of the key, which may also be an input."""
        request = self.rng.choice(list(self.honest_requests().values()))
        path = self.rng.choice([*self.deposits, *self.change[:1], *self.hidden])
        if self.runtime.has_change and path not in request.sources and self.rng.random() < 0.6:
            request = replace(request, sources=[*request.sources, path], names_source=False)
        if self.runtime.has_change and (not request.payments or self.rng.random() < 0.5):
            return replace(request, change=path)
        return replace(request, payments=[(path, self.amount(request.asset))])

    def honest_requests(self) -> dict[str, Request]:
        """Returns requests that must be signed without approvals, although most move more than the daily limit."""
        main = self.layout.main
        deposit = self.deposits[0]
        small = self.runtime.assets["coin"].threshold // 50
        asset = self.rng.choice([asset for asset in self.runtime.assets if asset != "nft"])
        large = self.runtime.assets[asset].threshold * LIMIT_FACTOR * 2
        sweep = Request(self.rng.choice(["sweeper", "backend"]), "raw", [deposit], [(main, large)], main, asset)
        requests = {"raw sweep": sweep, "sweep": replace(sweep, form="transfer")}

        if not self.runtime.has_change:
            top_up = Request("backend", "raw", [main], [(deposit, small)], main)
            if self.layout.pays_anyone:
                requests["payment"] = replace(top_up, payments=[(None, small)])
                if "nft" in self.runtime.assets:
                    requests["NFT payment"] = replace(top_up, payments=[(None, 0)], asset="nft", is_variant=True)
            return requests | {"raw top-up": top_up, "top-up": replace(top_up, initiator="gas", form="transfer")}

        payment = Request("backend", "raw", [main], [(None if self.layout.pays_anyone else main, small)], main, names_source=False)
        source = self.rng.choice([deposit, *self.hidden])
        target = self.rng.choice([main, self.layout.sweep_targets(has_change=True)[-1]])
        consolidation = Request(sweep.initiator, "raw", [*self.deposits, *self.hidden], [], target, names_source=False)
        return requests | {
            "ordinary change": replace(payment, change=self.change[0]),
            "change back to an input": replace(payment, sources=[source], change=source),
            "raw consolidation": consolidation,
            "consolidation": replace(consolidation, initiator="sweeper", form="transfer", sources=self.deposits, payments=[(main, 5_460)]),
            "cancellation": replace(consolidation, initiator="relayer", form="cancellation"),
        }

    def fund(self, request: Request) -> None:
        """Has an unknown party pay the sources, so that the chain can execute the request."""
        first, *others = request.sources
        paid = sum(amount for _, amount in request.payments)
        needed = self.runtime.assets["coin"].threshold * LIMIT_FACTOR * 2 + (paid if request.asset == "coin" else 0)
        if self.runtime.balance(first, "coin") < needed:
            self.runtime.fund(first, "coin", needed)
        if request.asset != "coin":
            self.runtime.fund(first, request.asset, paid)

        for source in others:
            if self.rng.random() < 0.3 or not self.runtime.balance(source, "coin"):
                self.runtime.fund(source, "coin", self.amount("coin"))
