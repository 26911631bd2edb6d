import math

import pytest
from pydantic import ValidationError

from gossip.settings import (
    AckSettings,
    GossipSettings,
    HlcSettings,
    LimitSettings,
    MembershipSettings,
    OutboxSettings,
    QuarantineSettings,
    RepairSettings,
    parse_address,
)
from storage.errors import InvalidInput


def test_the_defaults_are_those_of_the_design():
    settings = GossipSettings()
    assert settings.kappa == 5
    assert settings.eps == 0.12
    assert (settings.fanout, settings.fanout_cap, settings.patience, settings.skip) == (
        6,
        24,
        16,
        32,
    )
    assert (settings.hop_max, settings.ttl_s) == (64, 3_600)
    assert (settings.ack.timeout_s, settings.ack.retries) == (2.0, 2)
    assert settings.eps_ppm == 120_000


@pytest.mark.parametrize(
    "section, key, value",
    [
        (GossipSettings, "kappa", 0),
        (GossipSettings, "kappa", 2.5),
        (GossipSettings, "fanout", True),
        (GossipSettings, "fanout_cap", 25),
        (GossipSettings, "ttl_s", 86_401),
        (GossipSettings, "eps", 0.51),
        (GossipSettings, "eps", math.nan),
        (GossipSettings, "tau", 1.5),
        (GossipSettings, "tau", "high"),
        (RepairSettings, "period_s", 0),
        (AckSettings, "timeout_s", 0),
        (QuarantineSettings, "down_s", 0),
        (LimitSettings, "peer_diffs_per_s", 0),
        (HlcSettings, "drift_s", -1),
        (MembershipSettings, "preset", "moon"),
    ],
)
def test_a_value_of_the_wrong_type_or_size_is_refused_by_its_key(section, key, value):
    with pytest.raises(ValidationError) as caught:
        section(**{key: value})
    assert [each["loc"] for each in caught.value.errors()] == [(key,)]


@pytest.mark.parametrize(
    "build, key",
    [
        (lambda: GossipSettings(fanout=6, fanout_cap=5), "gossip.fanout"),
        (lambda: GossipSettings(name=" laptop"), "gossip.name"),
        (lambda: GossipSettings(listen="7700"), "gossip.listen"),
        (lambda: GossipSettings(listen=":7700"), "gossip.listen"),
        (lambda: GossipSettings(peers=("a:1", "::1:2")), "gossip.peers[1]"),
        (lambda: OutboxSettings(retry_min_s=9, retry_max_s=1), "gossip.outbox.retry_min_s"),
        (lambda: MembershipSettings(suspect_s=0.5), "gossip.membership.suspect_s"),
    ],
)
def test_a_bad_name_address_or_combination_is_refused_by_its_key(build, key):
    with pytest.raises(InvalidInput) as caught:
        build()
    assert str(caught.value).startswith(f"{key}:")


@pytest.mark.parametrize(
    "text, expected",
    [("host:1", ("host", 1)), ("[::1]:65535", ("::1", 65_535)), (":0", ("", 0))],
)
def test_addresses_are_split(text, expected):
    assert parse_address(text, "key") == expected


@pytest.mark.parametrize("text", ["", "host", "host:", "host:x", "host:65536", "host:-1", "::1:1"])
def test_a_malformed_address_is_refused(text):
    with pytest.raises(InvalidInput):
        parse_address(text, "key")
