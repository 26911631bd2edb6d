"""The soak tells wrong answers and a leak from right ones, and its messages have real sizes."""

from __future__ import annotations

from statistics import fmean

import pytest

from ops.soak.expected import Lost, Returned, Turn, User, late_growth
from ops.tooling.chat_texts import ChatTexts

KEPT = Turn("user", 1, "I sail.", id="kept")
FORGOTTEN = Turn("assistant", 2, "Where?", id="forgotten", is_forgotten=True)
ANN = User("ann", {"chat": [KEPT, FORGOTTEN]})


def test_answers_with_the_stored_turns_pass() -> None:
    ANN.check_list({KEPT.id: KEPT.content})
    ANN.check_answer("context", [KEPT.id, None], KEPT.content)


@pytest.mark.parametrize("listed", [{}, {KEPT.id: KEPT.content[:-1]}])
def test_a_missing_or_changed_turn_is_lost(listed: dict[str, str]) -> None:
    with pytest.raises(Lost):
        ANN.check_list(listed)


def test_a_forgotten_text_is_noticed_in_a_quotation_without_an_id() -> None:
    with pytest.raises(Returned, match=FORGOTTEN.mark):
        ANN.check_answer("context", [None], f"Last time: {FORGOTTEN.content}")


def test_a_turn_that_is_listed_twice_is_noticed() -> None:
    with pytest.raises(Returned, match="copy"):
        ANN.check_list({KEPT.id: KEPT.content, "copy": KEPT.content})


def test_a_leak_is_growth_but_filling_caches_and_a_peak_are_not() -> None:
    leaking = [200 + second for second in range(100)]
    levelling_off = [min(each, 240) for each in leaking]
    assert late_growth(leaking) == pytest.approx(1.16, abs=0.01)
    assert late_growth([*levelling_off, 900]) == 1


def test_generated_messages_have_the_sizes_of_real_ones() -> None:
    texts = ChatTexts(seed=1)
    exchanges = [texts.exchange() for _ in range(200)]
    assert fmean(len(prompt) for prompt, _ in exchanges) == pytest.approx(250, rel=0.15)
    assert fmean(len(reply) for _, reply in exchanges) == pytest.approx(1_700, rel=0.05)
    assert ChatTexts(seed=1).exchange() == exchanges[0]
