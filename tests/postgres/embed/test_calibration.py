"""A model is measured once, and gets its prefixes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import numpy as np
import pytest

from gossip.cores.affinity import quantise
from gossip.cores.interests import Rule, described, learnt
from gossip.cores.profile import AgentInterest, Profile, entries_of
from gossip.settings import PPM
from node.embed.calibration import Calibration, calibrate, stored_calibration
from node.embed.choose import open_embedder
from node.embed.embedder import Embedder, EmbeddingUnavailable, Vectors
from node.embed.prefixes import with_prefixes
from node.embed.settings import EmbeddingSettings
from storage.postgres.pool import Database
from storage.text.scripts import OTHER, SAMPLED
from tests.support.memory import FakeEmbedder, World, make_world
from tests.support.services import bundled

pytestmark = pytest.mark.postgres


class Narrow:
    """The bundled model, with cosines of 0.75 between unrelated texts."""

    dimension = 257
    model_id = "narrow@257#0"

    async def embed(self, texts: Sequence[str]) -> Vectors:
        shared = np.full((len(texts), 1), 0.75**0.5, np.float32)
        return np.hstack((0.5 * await bundled().embed(texts), shared))


class Recorded(FakeEmbedder):
    def __init__(self, *, is_down: bool = False) -> None:
        self.texts: list[str] = []
        self.is_down = is_down

    async def embed(self, texts: Sequence[str]) -> Vectors:
        if self.is_down:
            raise EmbeddingUnavailable("the embedding server could not be reached")
        self.texts += texts
        return await super().embed(texts)


async def test_weight_and_threshold_follow_the_scale_of_a_model() -> None:
    assert msgspec.structs.replace(await calibrate(bundled()), routine=None) == Calibration(
        alpha=0.5, tau=0.19, tau_of_means=0.25, floor=0.09, unread_scripts=(*SAMPLED, OTHER)
    )
    narrow = await calibrate(Narrow())
    assert (narrow.alpha, narrow.tau) == (0.8, pytest.approx(0.8, abs=0.02))
    assert narrow.tau_of_means == pytest.approx(0.87, abs=0.02)
    assert narrow.floor == pytest.approx(0.62, abs=0.01)


@pytest.mark.parametrize("model", [bundled, Narrow])
@pytest.mark.parametrize("is_description", [True, False])
async def test_a_cook_wants_a_recipe_and_no_invoice(
    model: Callable[[], Embedder], is_description: bool
) -> None:
    measured = await calibrate(model())
    assert measured.tau is not None
    assert measured.tau_of_means is not None
    dishes = ["Grill the trout with herbs", "Bake bread for dinner", "Simmer the lemon sauce"]
    rule = Rule(measured.tau, measured.tau_of_means, k_min=3, routine=measured.routine)
    vectors = await model().embed(["cooking and recipes"] if is_description else dishes)
    young = vectors[:0]
    interest = (
        described(vectors[0], young, rule) if is_description else learnt(vectors, young, rule)
    )
    entries, tau_ppm = entries_of([AgentInterest(bytes(16), bytes(16), interest)], PPM)
    profile = Profile(bytes(16), entries, tau_ppm, "model", 0, bytes(16))
    texts = await model().embed(["Bake the salmon with lemon for dinner", "The invoice is overdue"])
    assert [profile.wants(quantise(each)) for each in texts] == [True, False]


async def test_a_model_is_measured_at_the_first_start_at_which_it_answers(db: Database) -> None:
    assert await stored_calibration(db, Recorded(is_down=True)) == Calibration()
    measured = await stored_calibration(db, Recorded())
    assert await stored_calibration(db, Recorded(is_down=True)) == measured != Calibration()
    assert await stored_calibration(db, Narrow()) != measured


@pytest.mark.parametrize(("measured", "ppm"), [(0.87, 870_000), (0.1, 100_000)])
async def test_the_threshold_is_that_of_the_model(world: World, measured: float, ppm: int) -> None:
    interests = world.context.subscriptions.interests
    interests.calibration = Calibration(tau=measured)
    assert round(interests.plain_rule().tau * PPM) == ppm


@pytest.mark.parametrize("model", [bundled, Narrow])
async def test_routine_notes_are_told_from_findings(model: Callable[[], Embedder]) -> None:
    routine = (await calibrate(model())).routine
    assert routine is not None
    texts = ["Started the next task in the queue.", "The motor supplier has filed for insolvency."]
    assert (routine.scores(await model().embed(texts)) >= routine.likely).tolist() == [True, False]


async def test_questions_and_memories_have_their_own_prefixes(db: Database, tmp_path: Path) -> None:
    model = Recorded()
    world = await make_world(db, tmp_path, embedder=with_prefixes(model, "passage: ", "query: "))
    agent = await world.agent("a1")
    await world.store(agent, "the harbour opens")
    (hit,) = (await world.recall(agent, "harbour")).hits
    assert model.texts == ["passage: the harbour opens", "query: harbour"]
    assert hit.memory.content == "the harbour opens"


async def test_only_the_prefix_of_documents_makes_another_model() -> None:
    async with (
        open_embedder(EmbeddingSettings(query_prefix="query: "), {}) as same,
        open_embedder(EmbeddingSettings(document_prefix="passage: "), {}) as other,
    ):
        assert same.model_id == bundled().model_id != other.model_id
