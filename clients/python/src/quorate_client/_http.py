"""HTTP transport: calls are authenticated, bounded in time and size, never redirected, and retried unchanged."""

import asyncio
import random
import ssl
from collections.abc import Callable
from typing import TypeVar
from urllib.parse import urlencode

import httpx
from pydantic import BaseModel

from ._codec import REQUEST_ID, json_object, matches, now_ms
from ._errors import (
    AskError,
    FixError,
    QuorateError,
    RetryError,
    StopError,
    decoding,
    ensure,
    malformed,
    words,
    wrong_answer,
)
from ._key import Identity
from ._pools import Pools
from ._statement import Call, sign_token

MAX_TIMEOUT = 3_600
TOKEN_LIFETIME_MS = 60_000
MAX_ANSWER = 32 << 20
ATTEMPTS = 4
PAUSES = (0.05, 0.1, 0.2, 0.4, 0.8, 2.0)
# If the service requests a longer retry delay, the error is returned to the caller.
MAX_ASKED_PAUSE = 10
ACTIONS = {"ask": AskError, "fix": FixError, "retry": RetryError, "stop": StopError}

Model = TypeVar("Model", bound=BaseModel)


class Http:
    def __init__(self, url: str, tokens: Identity | None, tls: ssl.SSLContext | None, timeout: float) -> None:
        if not isinstance(timeout, int | float) or not 0 < timeout <= MAX_TIMEOUT:
            raise malformed("timeout", "must be seconds, more than zero and at most an hour")
        self._base = _base(url)
        is_https = self._base.startswith("https:")
        if tls is not None and not (is_https and isinstance(tls, ssl.SSLContext)):
            raise malformed("tls", "must be an SSLContext, beside a url with https")
        self._tokens = tokens
        self._timeout = timeout
        # Plain HTTP must stay on this machine, so it ignores any proxy set in the environment.
        self._pools = Pools(tls, trust_env=is_https)

    async def aclose(self) -> None:
        await self._pools.aclose()

    async def call(self, model: type[Model], call: Call, on_repeat: Callable[[], object] = lambda: None) -> Model:
        """Makes a call and retries it while there is no response, calling `on_repeat` on each retry."""
        for attempt in range(1, ATTEMPTS):
            try:
                return await self.once(model, call)
            except RetryError as error:
                if error.after > MAX_ASKED_PAUSE:
                    raise
                on_repeat()
                await asyncio.sleep(max(pause(attempt), error.after))
        return await self.once(model, call)

    async def once(self, model: type[Model], call: Call, held: float = 0) -> Model:
        """Makes one attempt, whose response the service may delay for `held` seconds."""
        headers = {"content-type": "application/json"} if call.body else {}
        if self._tokens:
            headers["authorization"] = f"Quorate {await sign_token(call, self._tokens, now_ms() + TOKEN_LIFETIME_MS)}"
        body = bytearray()
        try:
            pool = await self._pools.current()
            exchange = pool.stream(call.method, self._base + call.target, headers=headers, content=call.body)
            async with asyncio.timeout(held + self._timeout), exchange as response:
                async for part in response.aiter_raw():
                    body += part
                    if len(body) > MAX_ANSWER:
                        raise wrong_answer(f"it has more than {MAX_ANSWER} bytes")
        except QuorateError:
            raise
        except Exception as error:
            # httpx lets errors of the layers below it through. After any of them the call may have arrived.
            message = f"cannot reach {self._base}: {words(error)}"
            if _is_about_certificate(error):
                raise FixError("not_authorised", message) from error
            raise RetryError("unreachable", message) from error
        if response.status_code != 200:
            raise _refusal(response, _texts(body))
        with decoding(wrong_answer):
            return model.model_validate_json(body, strict=True)


def get(path: str, /, **query: object) -> Call:
    with decoding(lambda why: malformed("query", f"is no text: {why}")):
        encoded = urlencode({name: value for name, value in query.items() if value is not None})
    return Call("GET", f"{path}?{encoded}" if encoded else path)


def post(target: str, body: BaseModel) -> Call:
    return Call("POST", target, body.model_dump_json(exclude_none=True, by_alias=True).encode())


def pause(failures: int) -> float:
    """The backoff in seconds after consecutive failures. Jitter keeps backends from retrying simultaneously."""
    return PAUSES[min(failures, len(PAUSES) - 1)] * random.uniform(0.5, 1)


def _base(text: str) -> str:
    rule = "must be https://HOST[:PORT][/PATH], or the same with http on loopback"
    with decoding(lambda _: malformed("url", rule)):
        url = httpx.URL(text)
        is_local = url.scheme == "http" and matches(url.host, r"localhost|127(\.\d+){3}|::1")
        ensure((url.scheme == "https" or is_local) and bool(url.host) and (url.port or 0) in range(1 << 16), rule)
        ensure(not (url.userinfo or "?" in text or "#" in text), rule)
    return str(url).removesuffix("/")


def _texts(body: bytearray) -> dict[str, str]:
    """The texts of a problem document. Parsed without the model, so that an unknown code keeps its action."""
    try:
        return {name: value for name, value in json_object(body).items() if isinstance(value, str)}
    except ValueError:
        return {}


def _refusal(response: httpx.Response, problem: dict[str, str]) -> QuorateError:
    """Builds the error from the service's problem document or, if a proxy responded, from the status."""
    status, asked = response.status_code, response.headers.get("retry-after", "")
    after = int(asked) if matches(asked, r"\d{1,6}") else 0
    kind = ACTIONS.get(problem.get("action", ""))
    if kind and matches(problem.get("code"), r"[a-z_]{1,64}"):
        message = "; ".join(problem[name] for name in ("detail", "hint") if name in problem)
        request = problem["request"] if matches(problem.get("request"), REQUEST_ID) else None
        return kind(problem["code"], message, field=problem.get("field"), request=request, after=after)
    if response.is_redirect:
        return malformed("url", "redirects; give the API's own address")
    message = f"HTTP status {status} without a problem document"
    if status in (408, 429) or status >= 500:
        return RetryError("unavailable", message, after=after)
    if status in (401, 403):
        return FixError("not_authorised", message)
    return malformed("url", f"answers with {message}; check it and any proxy before the API")


def _is_about_certificate(error: BaseException | None) -> bool:
    """Returns whether one side refused the other's certificate."""
    if isinstance(error, ssl.SSLError):
        return matches(getattr(error, "reason", None), r".*(CERT|UNKNOWN_CA).*")
    return error is not None and _is_about_certificate(error.__cause__ or error.__context__)
