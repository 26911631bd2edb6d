"""Access classes, and the masks of readers over them."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.filters import visible
from storage.hot.access_mask import AccessMask
from storage.hot.graph import HotGraph
from storage.hot.residents import SPARE_ENTRIES, AccessClass, AccessClasses
from storage.hot.settings import HotSettings
from storage.model import Resident, Viewer
from tests.support.hits import AGENT, NOW, by_vector, readers, residents


@given(residents, readers, st.booleans())
def test_the_mask_and_the_expiry_agree_with_visible(
    one: Resident, reader: Viewer, superseded: bool
) -> None:
    graph, vector = HotGraph(8, HotSettings(threads=1), lambda: NOW), np.ones(8, np.float32)
    graph.insert([one], vector[np.newaxis])
    mask = AccessMask(lambda each: visible(each, reader, NOW, superseded=superseded))
    assert len(by_vector(graph, vector, 1, mask)) == visible(
        one, reader, NOW, superseded=superseded
    )


@pytest.mark.slow
@given(st.lists(st.tuples(residents, st.booleans()), max_size=60))
def test_a_mask_follows_classes_as_residents_are_added_and_removed(
    steps: list[tuple[Resident, bool]],
) -> None:
    classes = AccessClasses()
    mask = AccessMask(lambda one: one.agent_id == AGENT)
    added: list[tuple[Resident, int]] = []
    for one, removes in steps:
        added.append((one, classes.add(one)))
        if removes:
            classes.remove(added.pop(0)[1])
        values = mask.of(classes)
        for resident, number in added:
            assert values[number] == (resident.agent_id == AGENT)
    assert len(classes) == len({AccessClass.of(resident) for resident, _ in added})


def test_the_number_of_an_empty_class_is_reused(resident) -> None:
    classes = AccessClasses()
    mask = AccessMask(lambda one: one.agent_id[-1] == 1)
    for agent in range(3 * SPARE_ENTRIES):
        number = classes.add(resident(1, agent=agent % 256))
        assert mask.of(classes)[number] == (agent % 256 == 1)
        classes.remove(number)
    assert (len(classes), len(classes.by_number)) == (0, 1)
    assert len(classes.added) <= SPARE_ENTRIES + 4
