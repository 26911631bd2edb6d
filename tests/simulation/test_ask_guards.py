"""Without any one guard of questions and digests, a test fails that passes with it."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import pytest

from gossip.cores import digest, merge_hits
from gossip.cores.ask import AskWave
from gossip.cores.member_choice import KnownDigests
from gossip.questions.own_digests import OwnDigests
from node.search.mesh import ranking
from tests.property import test_digest as digests
from tests.property import test_own_digests as own_digests
from tests.simulation import test_ask_mesh as simulated
from tests.support.ask_cores import hit
from tests.support.guards import replace_guard
from tests.unit.gossip import test_ask_wave as waves
from tests.unit.gossip import test_member_choice as choices
from tests.unit.gossip import test_merge_hits as merges

pytestmark = pytest.mark.slow


class Guard(NamedTuple):
    """A condition in a function, what stands there without it, and the test that fails then."""

    function: Callable[..., Any]
    text: str
    other: str
    test: Callable[[], object]


def refused(**changes: Any) -> Callable[[], object]:
    """A digest with these fields is refused."""
    return partial(digests.test_a_digest_that_no_node_builds_is_refused, changes)


removal: Any = digests.test_a_removed_memory_leaves_the_digest_as_if_it_had_never_been_there
size: Any = digests.test_a_digest_fits_its_limit_and_decodes
described = partial(own_digests.test_no_digest_describes_what_its_node_does_not_have, 7)

GUARDS = [
    # Who is asked, and whose answer counts.
    Guard(
        AskWave.handle,
        "if self._is_over",
        "if False",
        waves.test_answers_of_others_and_after_the_end_change_nothing,
    ),
    Guard(
        AskWave.handle,
        "if self._settle(member, ANSWERED, now)",
        "if self._settle(member, ANSWERED, now) or True",
        waves.test_answers_of_others_and_after_the_end_change_nothing,
    ),
    Guard(
        AskWave._settle,
        "sent is None or sent.status != LATE",
        "sent is None",
        waves.test_the_first_answer_of_a_member_counts,
    ),
    Guard(
        AskWave.handle,
        " or now.mono_ms >= self._deadline_ms",
        "",
        waves.test_all_silent_ends_at_the_deadline_without_an_answer,
    ),
    Guard(
        AskWave._ask,
        ", MOST_WAIT_MS)",
        ", 1_000)",
        waves.test_a_slow_member_gets_more_time_but_never_more_than_250_ms,
    ),
    Guard(
        AskWave._replace,
        "min(most, len(self._choice.order))",
        "len(self._choice.order)",
        waves.test_a_failing_member_is_replaced_at_once_and_at_most_two_are,
    ),
    Guard(
        AskWave._replace,
        "sent.is_replaced or ",
        "",
        waves.test_a_silent_member_is_replaced_once,
    ),
    Guard(
        AskWave._finish,
        "len(self._replies) < len(self._asked) or ",
        "",
        waves.test_all_failing_ends_at_once,
    ),
    Guard(
        AskWave._finish,
        "any(not each.bound for each in unasked)",
        "False",
        waves.test_an_answer_is_partial_while_a_member_without_a_digest_was_not_asked,
    ),
    Guard(
        AskWave._finish,
        "sorted(self._replies)",
        "self._replies",
        waves.test_the_order_of_answers_does_not_change_what_was_told,
    ),
    # Which digests are used.
    Guard(
        KnownDigests.accept,
        "version < self._oldest.get(node_id, 0) or ",
        "",
        choices.test_a_digest_from_before_a_removal_is_dropped_and_refused,
    ),
    Guard(
        KnownDigests.accept,
        " or (known is not None and version < known)",
        "",
        choices.test_an_older_digest_does_not_replace_a_newer_one,
    ),
    Guard(
        KnownDigests.forget_older,
        "self.forget(home, project)",
        "pass",
        choices.test_a_digest_from_before_a_removal_is_dropped_and_refused,
    ),
    Guard(
        KnownDigests.forget,
        "self._indexes.pop(each, None)",
        "pass",
        choices.test_a_forgotten_member_has_no_digest_in_that_project,
    ),
    Guard(
        KnownDigests.choose,
        "np.append(trust, np.float32(0))",
        "np.append(trust, np.float32(1))",
        choices.test_at_most_three_are_asked_and_only_those_near_the_best_bound,
    ),
    Guard(
        KnownDigests.learn,
        "(best >= NEAR_SHARE * undiscounted)",
        "1",
        choices.test_a_member_that_never_gives_what_its_digest_says_is_not_asked_any_more,
    ),
    # What a digest may be.
    Guard(
        digest.decode_signed,
        "if not records.verified(public, DOMAIN_DIGEST, body, signature)",
        "if False",
        digests.test_only_the_node_itself_signs_its_digest,
    ),
    Guard(
        digest.decode_signed,
        "if digest.head.node_id != node_id",
        "if False",
        digests.test_only_the_node_itself_signs_its_digest,
    ),
    Guard(
        digest.decode,
        "max_bytes=MAX_DIGEST",
        "max_bytes=1 << 30",
        digests.test_a_digest_above_the_limit_is_refused,
    ),
    Guard(
        digest.decode,
        "if len(parsed.sizes) % 2 or len(parsed.stems) % 2",
        "if False",
        refused(stems=b"\5\0\6\0\5"),
    ),
    Guard(
        digest.decode,
        "if int(sizes.sum(dtype=np.int64)) != found.size",
        "if False",
        refused(stems=b"\5\0\6\0"),
    ),
    Guard(
        digest.decode,
        "if rest or (width == 0) != (sizes.size == 0)",
        "if False",
        refused(codes=bytes(5)),
    ),
    Guard(digest.decode, "if parsed.memories < sizes.size", "if False", refused(memories=1)),
    Guard(
        digest.decode,
        "if (np.diff(groups.astype(np.int64) << 16 | found) <= 0).any()",
        "if False",
        refused(stems=b"\6\0\5\0\5\0"),
    ),
    Guard(
        digest.build,
        "described = sorted(",
        "described = list(",
        partial(removal.hypothesis.inner_test, ["word1 word2", "word3"], random.Random(1)),
    ),
    Guard(
        digest._fitting,
        "if len(keys) > left",
        "if False",
        partial(size.hypothesis.inner_test, 300, 1_024, 0),
    ),
    # What is in the digest of this node.
    *(
        Guard(function, text, other, described)
        for function, text, other in (
            (OwnDigests.stored, "if self._building", "if False"),
            (OwnDigests.stored, "self._void(row.project_id)", "pass"),
            (OwnDigests.removed, "if self._building", "if False"),
            (OwnDigests.removed, "self._void(project)", "pass"),
            (OwnDigests._build, "drops != self._drops or ", ""),
            (OwnDigests._void, "self._unnotified |= ", "_ = "),
            (OwnDigests.pull, "self._peers[project].add(peer)", "pass"),
            (OwnDigests.send_invalidations, "built.expires_at <= now", "False"),
        )
    ),
    # Which hits are in the answer.
    Guard(
        merge_hits.merge,
        "(hit.verified, hit.version) > (known.verified, known.version)",
        "hit.version > known.version",
        partial(
            merges.test_the_newest_verified_version_counts,
            hit(1, "own"),
            hit(1, "forged", version=9, verified=False),
            "own",
        ),
    ),
    Guard(
        merge_hits.merge,
        "sorted(replies, key=lambda each: each.member)",
        "replies",
        merges.test_the_order_of_answers_changes_nothing,
    ),
    Guard(
        merge_hits.merge,
        "np.clip(cosines, 0.0, 1.0)",
        "cosines",
        merges.test_cosines_outside_0_to_1_are_cut,
    ),
    Guard(
        ranking.rank_checked,
        "if not (invalid or stale & deciding)",
        "if True",
        simulated.test_forgotten_and_forged_memories_are_in_no_answer,
    ),
    Guard(
        ranking.rank_checked,
        "invalid |= stale | await",
        "invalid |= await",
        simulated.test_forgotten_and_forged_memories_are_in_no_answer,
    ),
]


@pytest.mark.parametrize("guard", GUARDS, ids=lambda each: f"{each.function.__name__}: {each.text}")
def test_a_guard_is_needed(monkeypatch: pytest.MonkeyPatch, guard: Guard) -> None:
    replace_guard(monkeypatch, guard.function, guard.text, guard.other)
    try:
        guard.test()
    except (Exception, pytest.fail.Exception):  # noqa: BLE001 - any failure is one of the test
        return
    pytest.fail("no test misses it")
