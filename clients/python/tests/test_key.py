import pickle

import pytest
from quorate_client import FixError, LocalKey, RetryError
from quorate_client._key import Identity

SEED = "ab" * 32


def test_a_key_file_may_have_whitespace_and_the_key_never_leaks() -> None:
    key = LocalKey(f"\ufeff{SEED.upper()}\r\n")
    assert key.public_key == LocalKey(bytes.fromhex(SEED)).public_key
    with pytest.raises(FixError, check=lambda error: "abab" not in repr(error)):
        LocalKey(SEED + "0")
    with pytest.raises(TypeError):
        pickle.dumps(key)


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("failure", "kind", "code"),
    [
        (OSError(), RetryError, "unavailable"),
        (FixError("not_authorised", "no"), FixError, "not_authorised"),
        (None, FixError, "malformed"),
    ],
)
async def test_a_kms_that_is_unavailable_refuses_or_holds_another_key(
    failure: Exception | None, kind: type[Exception], code: str
) -> None:
    class Service:
        public_key = LocalKey(SEED).public_key

        async def sign(self, message: bytes) -> bytes:
            if failure:
                raise failure
            return await LocalKey(bytes(32)).sign(message)

    with pytest.raises(kind) as raised:
        await Identity("c-01", "svc", Service()).sign(bytes(32))
    # Task queues pass errors between processes in this way.
    assert pickle.loads(pickle.dumps(raised.value)).code == code
