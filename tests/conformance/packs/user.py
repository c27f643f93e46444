"""A user's program that takes two tickets with the packed client."""

import hostd
import hostd.typed


def mistake(client: hostd.Client) -> None:
    """Never runs. If the package's types were lost, mypy would report the unused comment."""
    client.call(1)  # type: ignore[arg-type]


with hostd.Client() as client:
    first = client.call("ticket")
    assert client.call("ticket") == first + 1
