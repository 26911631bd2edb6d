import math
from dataclasses import fields

import pytest

from gossip.settings import (
    AckSettings,
    GossipSettings,
    HlcSettings,
    LimitSettings,
    MembershipSettings,
    OutboxSettings,
    QuarantineSettings,
    RepairSettings,
    membership_preset,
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
    "build, key",
    [
        (lambda: GossipSettings(kappa=0), "gossip.kappa"),
        (lambda: GossipSettings(kappa=2.5), "gossip.kappa"),
        (lambda: GossipSettings(fanout=True), "gossip.fanout"),
        (lambda: GossipSettings(fanout_cap=25), "gossip.fanout_cap"),
        (lambda: GossipSettings(fanout=6, fanout_cap=5), "gossip.fanout"),
        (lambda: GossipSettings(ttl_s=86_401), "gossip.ttl_s"),
        (lambda: GossipSettings(eps=0.51), "gossip.eps"),
        (lambda: GossipSettings(eps=math.nan), "gossip.eps"),
        (lambda: GossipSettings(tau=1.5), "gossip.tau"),
        (lambda: GossipSettings(tau="high"), "gossip.tau"),
        (lambda: GossipSettings(listen="7700"), "gossip.listen"),
        (lambda: GossipSettings(listen=":7700"), "gossip.listen"),
        (lambda: GossipSettings(peers=("a:1", "::1:2")), "gossip.peers[1]"),
        (lambda: RepairSettings(period_s=0), "gossip.repair.period_s"),
        (lambda: AckSettings(timeout_s=0), "gossip.ack.timeout_s"),
        (lambda: OutboxSettings(retry_min_s=9, retry_max_s=1), "gossip.outbox.retry_min_s"),
        (lambda: QuarantineSettings(down_s=0), "gossip.quarantine.down_s"),
        (lambda: LimitSettings(peer_diffs_per_s=0), "gossip.limits.peer_diffs_per_s"),
        (lambda: HlcSettings(drift_s=-1), "gossip.hlc.drift_s"),
        (lambda: MembershipSettings(suspect_s=0.5), "gossip.membership.suspect_s"),
        (lambda: membership_preset("moon"), "gossip.membership.preset"),
    ],
)
def test_a_bad_value_is_refused_by_its_key(build, key):
    with pytest.raises(InvalidInput) as caught:
        build()
    assert str(caught.value).startswith(f"{key}:")


def test_every_field_says_whether_it_reloads():
    assert all("hot" in each.metadata for each in fields(GossipSettings))


def test_the_wan_preset_is_slower():
    assert membership_preset("wan").dead_s > membership_preset("lan").dead_s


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
