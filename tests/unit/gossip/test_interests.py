"""Interests on made-up vectors: all texts share one direction, and each subject adds its own."""

import numpy as np
import pytest
from msgspec.structs import replace

from gossip.cores.affinity import cos_ppm, from_q8, quantise
from gossip.cores.interests import Routine, Rule, described, learnt, substantial

DIM = 128
AXES = np.eye(DIM, dtype=np.float32)
COMMON, ROUTINE = AXES[0], AXES[1]
RULE = Rule(tau=0.19, tau_of_means=0.25, k_min=5, routine=Routine(tuple(ROUTINE), 0.3, 0.5))
NOTHING = np.zeros((0, DIM), np.float32)


def unit(vectors):
    return (vectors / np.linalg.norm(vectors, axis=-1, keepdims=True)).astype(np.float32)


def texts(subject, count, seed=0):
    noise = np.random.default_rng([subject, seed]).standard_normal((count, DIM)) * 0.06
    return unit(0.55 * COMMON + 0.45 * AXES[subject] + noise)


def project(subjects, each=15):
    return np.concatenate([texts(subject, each, seed=1) for subject in subjects])


def description(subject):
    return unit(0.2 * COMMON + AXES[subject])


def heard(interest, subject):
    cosines = [cos_ppm(from_q8(interest.q), quantise(each)) for each in texts(subject, 100, 2)]
    return np.mean(np.array(cosines) >= interest.threshold_ppm)


@pytest.mark.parametrize("subjects", [2, 3, 10])
def test_a_specialist_hears_its_subject_and_not_what_all_texts_share(subjects):
    interest = learnt(texts(2, 30), project(range(2, 2 + subjects), 150 // subjects), RULE)
    assert heard(interest, 2) > 0.85
    assert heard(interest, 3) < 0.05


def test_a_generalist_hears_each_of_its_subjects():
    own = np.concatenate([texts(subject, 10) for subject in (2, 3, 4)])
    interest = learnt(own, project(range(2, 12)), RULE)
    assert min(heard(interest, subject) for subject in (2, 3, 4)) > 0.7
    assert heard(interest, 5) < 0.1


def test_a_description_stands_out_from_the_project():
    interest = described(description(2), project(range(2, 12)), RULE)
    assert heard(interest, 2) > 0.9
    assert heard(interest, 3) < 0.05


def test_agents_of_a_project_with_one_subject_hear_that_subject():
    background = texts(2, 150, seed=1)
    assert heard(learnt(texts(2, 30), background, RULE), 2) > 0.95
    assert heard(described(description(2), background, RULE), 2) > 0.95


@pytest.mark.parametrize("background", [NOTHING, project(range(2, 12), 1)])
def test_a_young_project_uses_the_calibrated_thresholds(background):
    assert learnt(texts(2, 30), background, RULE).threshold_ppm == 250_000
    interest = described(description(2), background, RULE)
    assert (interest.q, interest.threshold_ppm) == (quantise(description(2)).raw, 190_000)


def test_a_configured_threshold_is_one_of_plain_cosines():
    rule = replace(RULE, tau=0.6, tau_of_means=0.6, is_fixed=True)
    own, background = texts(2, 30), project(range(2, 12))
    for interest, vector in (
        (learnt(own, background, rule), own.mean(axis=0)),
        (described(description(2), background, rule), description(2)),
    ):
        assert (interest.q, interest.threshold_ppm) == (quantise(vector).raw, 600_000)


def test_no_mean_covers_fewer_than_k_min_texts():
    background = project(range(2, 12))
    assert learnt(texts(2, 4), background, RULE) is None
    strict = replace(RULE, k_min=len(background) + 1)
    assert described(description(2), background, strict).q == quantise(description(2)).raw


def test_routine_notes_teach_nothing():
    background = project(range(2, 12))
    routine = unit(texts(1, 200) + ROUTINE / 2)
    assert learnt(routine, background, RULE) is None
    interest = learnt(np.concatenate([routine, texts(2, 20)]), background, RULE)
    assert heard(interest, 2) > 0.85
    assert heard(interest, 1) < 0.05


def test_reports_from_one_template_show_a_subject_if_there_is_nothing_else():
    reports = unit(texts(2, 1) + 0.1 * texts(2, 50, seed=3))
    assert not substantial(reports, RULE).any()
    assert heard(learnt(reports, project(range(2, 12)), RULE), 2) > 0.9


def test_texts_that_cancel_out_show_no_interest():
    assert learnt(np.concatenate([AXES[2:6], -AXES[2:6]]), NOTHING, RULE) is None
