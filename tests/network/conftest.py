"""Real nodes in network namespaces; `ops/dev test --network` runs these tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ops.network.hosts import Network, open_network


@pytest.fixture
def network() -> Iterator[Network]:
    with open_network() as made:
        yield made
