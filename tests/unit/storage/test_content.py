"""Content forms: published vectors, cases, and invariants."""

from __future__ import annotations

import random
import sys
import unicodedata
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.content import SLICE, SPACE, check_name, check_text, normal_label, normalize
from storage.errors import ContentTooLarge, InvalidInput
from storage.model import compose, name_key
from storage.text.terms import query_words

HELLO = "b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9"
LINES = "e490ed577595f61675761642aa202c2f1f59ef292f58c24fe0b431b05eeb86ec"
CAFE = "850f7dc43910ff890f8879c0ed26fe697c93a067ad93a7d50f466a7028a9bf4e"
A_B = "c8687a08aa5d6ed2044328fa6a697ab8e96dc34291e8c2034ae8c38e6fcc6d65"
AB = "fb8e20fc2e4c3f248c60c39bd652f3c1347298bb977b8b4d5903b85055620603"
PLUS = "41c61a5e1f26cd87760fb243a3aeb17d2d1504c535dbabc5e3fde6a18a73e512"
WOMAN, LAPTOP, ZWJ = "\U0001f469", "\U0001f4bb", "\u200d"

VECTORS = [
    ("Hello   World!", "Hello World!", "hello world", HELLO),
    (" hello world ", "hello world", "hello world", HELLO),
    ("hello world?!...", "hello world?!...", "hello world", HELLO),
    (
        "\r\nLine one\r\n\r\nline  two ;",
        "Line one line two ;",
        "line one line two",
        LINES,
    ),
    (
        "!!!",
        "!!!",
        "!!!",
        "e84c538e7fe250730ef62de220c40dfa808d3008c0cdb437181564b88b8714b8",
    ),
    (
        "Wait ...  !",
        "Wait ... !",
        "wait ...",
        "c9a63dacd91ea04a198cdcce25ec9da3b753ba160375b32d9cd0a65dcc3866ac",
    ),
    (
        "End.) ",
        "End.)",
        "end.)",
        "58e8eb82d10235e56399afb277b5984bf125ffe00d2f4506fad807b0cc46c6cb",
    ),
    (
        "Ünïcode  CAFÉ.",
        "Ünïcode CAFÉ.",
        "ünïcode café",
        "2f5cf40a6337e1bf0083e127c244f7c8b1f20bef8da08e0a82dc31e8d667e839",
    ),
    (
        "I use C",
        "I use C",
        "i use c",
        "b781a3070e0387f3d6b8525f60bb739bcb1e1dba1a143f26f0a66a547ca63968",
    ),
    ("I use C++", "I use C++", "i use c++", PLUS),
    (
        "I use C#",
        "I use C#",
        "i use c#",
        "caa1c933a938ab6dc7787ae8d71b745885470a7a2ae96e413e58d9a4331c6d0f",
    ),
    ("I use C++.", "I use C++.", "i use c++", PLUS),
    ("caf\u00e9", "caf\u00e9", "caf\u00e9", CAFE),
    ("cafe\u0301", "caf\u00e9", "caf\u00e9", CAFE),
    ("a\u00a0b", "a b", "a b", A_B),
    ("a\u3000b", "a b", "a b", A_B),
    ("a\ufeffb", "a b", "a b", A_B),
    ("a\r\nb", "a b", "a b", A_B),
    ("a\nb", "a b", "a b", A_B),
    ("a\u200bb", "a\u200bb", "ab", AB),
    ("ab", "ab", "ab", AB),
    (
        WOMAN + ZWJ + LAPTOP,
        WOMAN + ZWJ + LAPTOP,
        WOMAN + ZWJ + LAPTOP,
        "427274538f1f24ef137872891551ffb4263f6edd90c80c533534578e8a5a9893",
    ),
    (
        WOMAN + LAPTOP,
        WOMAN + LAPTOP,
        WOMAN + LAPTOP,
        "d25e37d7cceaf5f3a4af76b4aa6fd5a313b3ba355482d10c4357ec72bbff327c",
    ),
    (
        "東京",
        "東京",
        "東京",
        "130016b2599bf7e5978cae78e528c67f29aa47eaa2490ffedd729df334a2790c",
    ),
    (
        "Αθήνα",
        "Αθήνα",
        "αθήνα",
        "3e6724f0c5aee35e2726ad15f3b874a2b00fb4256fa7b475309bfb5b9d2f2b72",
    ),
    (
        "🎉",
        "🎉",
        "🎉",
        "6146299cd54818a0e659eb6ac88e80f6f8f70536bbbd962d36973f2d2323f26c",
    ),
    (
        "🔥",
        "🔥",
        "🔥",
        "ed8d830565bfcc5cb5b15e7deef7b6d07645d06597c8d17c7bdd49ad6f0e310a",
    ),
    (
        "東京。",
        "東京。",
        "東京。",
        "7ff531754f066a5d4ab9c3e3d18ae99674b16e686dc0c539d259a51cb3bebeca",
    ),
]


@pytest.mark.parametrize(("text", "storage", "normalized", "digest"), VECTORS)
def test_published_vector(text: str, storage: str, normalized: str, digest: str) -> None:
    forms = normalize(text)
    assert (forms.storage, forms.normalized, forms.content_hash, forms.hash_version) == (
        storage,
        normalized,
        digest,
        1,
    )


@pytest.mark.parametrize(
    ("text", "storage"),
    [
        ("Hello   World!", "Hello   World!"),
        ("\r\nLine one\r\n\r\nline  two ;", "Line one\n\nline  two ;"),
        ("Wait ...  !", "Wait ...  !"),
        ("a\rb", "a\nb"),
    ],
)
def test_without_collapse_inner_whitespace_stays(text: str, storage: str) -> None:
    assert normalize(text, collapse=False).storage == storage


@pytest.mark.parametrize("text", ["   ", "", "\r\n", "\ufeff\u00a0\u3000\u2028"])
def test_blank_content_is_required(text: str) -> None:
    with pytest.raises(InvalidInput, match=r"^content is required$"):
        normalize(text)


def test_missing_content_is_required() -> None:
    with pytest.raises(InvalidInput, match=r"^content is required$"):
        normalize(None)  # type: ignore[arg-type]


def test_texts_without_latin_letters_have_four_hashes() -> None:
    assert len({normalize(text).content_hash for text in ("東京", "Αθήνα", "🎉", "🔥")}) == 4


def test_punctuation_alone_keeps_its_own_hash() -> None:
    bang, question = normalize("!!!"), normalize("???")
    assert bang.content_hash == "e84c538e7fe250730ef62de220c40dfa808d3008c0cdb437181564b88b8714b8"
    assert bang.content_hash != question.content_hash


@pytest.mark.parametrize("length", [SLICE - 1, SLICE, SLICE + 1, 3 * SLICE + 7])
def test_long_texts_are_collapsed_as_short_ones(length: int) -> None:
    text = "".join(random.Random(length).choices("ab \n\u3000\ufeffé", k=length))
    assert normalize(text).storage == " ".join(text.replace("\ufeff", " ").split())


def test_punctuation_alone_is_reported_as_folded_empty() -> None:
    assert (normalize("!!!").folded_empty, normalize("a!").folded_empty) == (True, False)


def test_c_and_its_children_stay_apart() -> None:
    texts = ("I use C", "I use C++", "I use C#")
    assert len({normalize(text).content_hash for text in texts}) == 3


def test_a_trailing_dot_makes_no_second_row() -> None:
    assert normalize("I use C++").content_hash == normalize("I use C++.").content_hash


def test_composed_and_decomposed_meet() -> None:
    assert {normalize("caf\u00e9").content_hash, normalize("cafe\u0301").content_hash} == {CAFE}


def test_every_kind_of_space_meets() -> None:
    texts = ("a\u00a0b", "a b", "a\r\nb", "a\nb")
    assert {normalize(text).content_hash for text in texts} == {A_B}


def test_joined_emoji_stays_joined_and_apart() -> None:
    joined, loose = normalize(WOMAN + ZWJ + LAPTOP), normalize(WOMAN + LAPTOP)
    assert ZWJ in joined.storage
    assert joined.content_hash != loose.content_hash


def test_collapse_changes_storage_and_never_the_hash() -> None:
    text = "\r\nLine one\r\n\r\nline  two ;"
    on, off = normalize(text), normalize(text, collapse=False)
    assert (on.storage, off.storage) == ("Line one line two ;", "Line one\n\nline  two ;")
    assert (on.content_hash, off.content_hash) == (LINES, LINES)


def test_the_strip_runs_once() -> None:
    assert normalize("Wait ...  !").normalized == "wait ..."


def test_two_numbers_are_two_rows() -> None:
    assert normalize("rent is 900").content_hash != normalize("rent is 950").content_hash


@pytest.mark.parametrize("text", ["a\x00b", "a\ud800", "\udfffb"])
def test_unstorable_character_is_refused_without_repeating_it(text: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        normalize(text)
    assert str(caught.value) == "content contains a character that cannot be stored"


def test_check_text_names_the_field() -> None:
    with pytest.raises(InvalidInput, match=r"^who contains a character that cannot be stored$"):
        check_text("\x00", "who")


def test_check_text_refuses_another_type() -> None:
    with pytest.raises(InvalidInput, match=r"^tags must be text$"):
        check_text(7, "tags")  # type: ignore[arg-type]


def test_content_of_exactly_the_limit_is_kept() -> None:
    assert len(normalize("x" * (1 << 20)).storage) == 1 << 20


@pytest.mark.parametrize("text", ["x" * ((1 << 20) + 1), "é" * ((1 << 19) + 1)])
def test_content_above_the_limit_is_refused(text: str) -> None:
    with pytest.raises(ContentTooLarge, match=r"^content exceeds 1048576 bytes$"):
        normalize(text)


def test_storage_form_that_grows_beyond_the_limit_is_refused() -> None:
    grows = "\u0958"  # its composed form is two characters
    with pytest.raises(ContentTooLarge):
        normalize(grows * 10, max_bytes=30)


@given(st.text(alphabet=st.characters(blacklist_categories=["Cs"], blacklist_characters="\0")))
def test_always_flag_independent_and_storable(text: str) -> None:
    try:
        on = normalize(text)
    except InvalidInput:
        with pytest.raises(InvalidInput):
            normalize(text, collapse=False)
        return
    off = normalize(text, collapse=False)
    assert (on.content_hash, on.normalized) == (off.content_hash, off.normalized)
    assert on.normalized
    again = normalize(on.storage)
    assert (again.storage, again.content_hash) == (on.storage, on.content_hash)


def test_final_sigma_before_a_byte_order_mark_hashes_alike_with_and_without_collapse() -> None:
    text = "ΑΣ\ufeffΑ"
    assert normalize(text).content_hash == normalize(text, collapse=False).content_hash


def test_a_long_run_of_spaces_takes_linear_time() -> None:
    """A regular expression that looks for the outer space took hours."""
    assert normalize("a" + " " * 1_000_000 + "b").storage == "a b"


def test_space_is_what_python_calls_space_and_the_byte_order_mark() -> None:
    characters = {chr(code) for code in range(sys.maxunicode + 1) if chr(code).isspace()}
    assert set(SPACE) == characters | {"\ufeff"}


# names


@pytest.mark.parametrize(
    ("given_name", "stored"),
    [
        (" Bob\n", "Bob"),
        ("Zoe\u0301", "Zo\u00e9"),
        ("a:b 'c' #1", "a:b 'c' #1"),
        ("名前", "名前"),
        ("می\u200cشود", "می\u200cشود"),
        ("👩\u200d💻", "👩\u200d💻"),
    ],
)
def test_a_name_is_composed_trimmed_and_keeps_its_case(given_name: str, stored: str) -> None:
    assert check_name(given_name, "name", 20) == stored


@pytest.mark.parametrize(
    ("given_name", "problem"),
    [
        ("", "must have 1 to 20 characters"),
        (" \u3000 ", "must have 1 to 20 characters"),
        ("x" * 21, "must have 1 to 20 characters"),
        ("a/b", "must not contain `..` or `/`"),
        ("..", "must not contain `..` or `/`"),
        ("\x00", "contains a character that cannot be stored"),
        *(
            (f"a{sign}b", "contains a non-printable character")
            for sign in "\n\t\x1b\x7f\x9b\xa0\xad\u200b\u200c\u200e\u2028\u202e\u2066\ufeff\ue000"
        ),
    ],
)
def test_a_name_that_could_mislead_is_refused(given_name: str, problem: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        check_name(given_name, "name", 20)
    assert str(caught.value) == f"name {problem}"


@pytest.mark.parametrize("text", ["0" * 32, "DEADBEEF" * 4, "1b4e28ba-2fa1-11d2-883f-0016d3cca427"])
def test_a_name_in_the_form_of_an_id_is_refused(text: str) -> None:
    """A tag is never taken for an id."""
    with pytest.raises(InvalidInput, match=r"^name must not look like an id$"):
        check_name(text, "name", 64)
    assert check_name(text, "tags", 64, is_tag=True) == text
    assert check_name("a/b", "tags", 64, is_tag=True) == "a/b"


@pytest.mark.parametrize("pair", [("Bob", "BOB "), ("\u00c9", "e\u0301"), ("Straße", "STRASSE")])
def test_names_that_differ_only_in_case_or_composition_have_one_key(pair: tuple[str, str]) -> None:
    assert name_key(pair[0]) == name_key(pair[1])


@pytest.mark.parametrize("marks", ["\u0301\u0316", "\u0f73\u0344", "\u0301\uff9e"])
def test_long_runs_of_marks_are_ordered_before_unicodedata_gets_them(
    marks: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    text, real = f"\u304b{marks * 100} \u1e69{marks * 100}", unicodedata.normalize
    misplaced = []

    def counting(form: Any, given: str) -> str:
        parts = "".join(real(form.replace("C", "D"), one) for one in given)
        classes = map(unicodedata.combining, parts)
        misplaced.append(sum(one > following > 0 for one, following in pairwise(classes)))
        return real(form, given)

    monkeypatch.setattr(unicodedata, "normalize", counting)
    assert real("NFC", text) == normalize(text).storage == normal_label(text, "tags")
    assert real("NFKC", text) == compose(text, "NFKC")
    name_key(text)
    query_words(text)
    assert max(misplaced) <= 2  # the marks of the two letters
