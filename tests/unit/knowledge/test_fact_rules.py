"""What fixed rules read in a text."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from node.knowledge.fact_rules import MAX_OF_A_KIND, find_facts
from storage.text.entity_names import strict_key

TEXT = """
The plan is in [[Harbour Notes|the notes]] and in [[Harbour Notes#May]].
Harbour uses Tide Table. Mnemesh supports Evidence.
Harbour Light must burn all night. It is dark. Is Harbour open? the pier is long.
"""


def test_a_text_gives_names_claims_and_links() -> None:
    found = [
        (each.operation, each.payload, each.confidence, each.risk) for each in find_facts(TEXT)
    ]
    claim = {"aspect": "extracted", "group_key": "transcript"}
    assert found == [
        ("create_entity", {"name": "Harbour Notes", "entity_type": "concept"}, 0.7, "low"),
        (
            "add_claim_value",
            {
                "entity": "Harbour Light",
                **claim,
                "claim_key": "harbour_light_must_burn_all_night",
                "value": "Harbour Light must burn all night.",
            },
            0.55,
            "medium",
        ),
        (
            "create_link",
            {"source_entity": "Harbour", "target_entity": "Tide Table", "link_type": "uses"},
            0.58,
            "medium",
        ),
        (
            "create_link",
            {
                "source_entity": "Mnemesh",
                "target_entity": "Evidence",
                "link_type": "supports_claim",
            },
            0.58,
            "medium",
        ),
    ]


def test_the_quote_of_a_name_is_its_whole_wikilink() -> None:
    links = ["[[Harbour|the port]]", "[[Pilot#May]]", "[[Tide]]"]
    assert [each.quote for each in find_facts(" ".join([*links, "[[Unclosed"]))] == links


def test_a_long_text_gives_a_limited_number_of_facts() -> None:
    names = " ".join(f"[[Pier {number}]]" for number in range(1_000))
    assert len(find_facts(names)) == MAX_OF_A_KIND


@pytest.mark.parametrize(
    "text, key",
    [("Deploy-Target", "deploy_target"), ("db", None), ("__Tried  Count!!__", "tried_count")],
)
def test_a_key_of_a_text_has_letters_and_digits_alone(text: str, key: str | None) -> None:
    assert strict_key(text) == key


def links(text: str, speaker: str | None = None) -> str:
    """The links of a text, sorted, as `source type target; ...`."""
    found = [each.payload for each in find_facts(text, speaker) if each.operation == "create_link"]
    ends = ("source_entity", "link_type", "target_entity")
    return "; ".join(sorted(" ".join(each[name] for name in ends) for each in found))


def test_people_employers_and_places_get_their_types_and_claims() -> None:
    text = "Mira Holt works at Acme in Oslo. She reports to Jon Beck."
    found = find_facts(text)
    assert {each.payload["name"]: each.payload["entity_type"] for each in found[:4]} == {
        "Mira Holt": "person",
        "Acme": "organization",
        "Oslo": "place",
        "Jon Beck": "person",
    }
    assert [each.payload["value"] for each in found[4:6]] == [
        "Mira Holt works at Acme",
        "Mira Holt reports to Jon Beck",
    ]
    assert links(text) == (
        "Acme located_in Oslo; Mira Holt reports_to Jon Beck; Mira Holt works_at Acme"
    )
    assert all(each.quote in text for each in found)


@pytest.mark.parametrize(
    "text, wanted",
    [
        ("Yesterday Tom joined IBM.", "Tom works_at IBM"),
        ("Dr. Ana de Souza is a senior engineer at Nordlys.", "Ana de Souza works_at Nordlys"),
        ("Li Wei, the CTO of Brightway, lives in San Diego.",
         "Li Wei lives_in San Diego; Li Wei works_at Brightway"),
        ("Sam O'Neill works for the Bank of Ireland and lives in Cork.",
         "Sam O'Neill lives_in Cork; Sam O'Neill works_at Bank of Ireland"),
        ("Åse Ødegård has moved from Bodø to Tromsø.", "Åse Ødegård lives_in Tromsø"),
        ("Ben and Carla work at Fjordline.", "Ben works_at Fjordline; Carla works_at Fjordline"),
        ("Ben works at Fjordline and Carla lives in Rome.",
         "Ben works_at Fjordline; Carla lives_in Rome"),
        ("Ben reports to Carla, who lives in Rome.", "Ben reports_to Carla; Carla lives_in Rome"),
        ("Ben's manager is Carla Diaz.", "Ben reports_to Carla Diaz"),
        ("Carla is Ben\u2019s wife.", "Ben married_to Carla"),
        ("Kestrel was founded in 2011 by Ida Moen. It is based in Turku.",
         "Ida Moen founded Kestrel; Kestrel located_in Turku"),
        ("Atlas uses Redis, Node.js and C++.",
         "Atlas uses C++; Atlas uses Node.js; Atlas uses Redis"),
        ("- **Atlas** depends on Kafka", "Atlas depends_on Kafka"),
        ("Ida Moen leads Atlas. Moen studied physics at Aalto University.",
         "Ida Moen manages Atlas; Ida Moen studied_at Aalto University"),
        ("Ida works at Kestrel. She reports to Per. He lives in Pori.",
         "Ida reports_to Per; Ida works_at Kestrel; Per lives_in Pori"),
        ("Nina left her job and joined Initech.", "Nina works_at Initech"),
        ("Tern Ltd. is headquartered in Leeds.", "Tern Ltd located_in Leeds"),
        ("Alma is Head of Sales at Tern.", "Alma works_at Tern"),
        ("Ravi heads the Platform team.", "Ravi manages Platform"),
        ("Ida joined Kestrel in March.", "Ida works_at Kestrel"),
        ("I'm working at Kestrel now, and my sister Eva lives in Graz.",
         "Eva lives_in Graz; Noor related_to Eva; Noor works_at Kestrel"),
    ],
)  # fmt: skip
def test_ordinary_sentences_give_their_relations(text: str, wanted: str) -> None:
    assert links(text, speaker="Noor") == wanted


@pytest.mark.parametrize(
    "text",
    [
        "Ida does not work at Kestrel.",
        "Ida no longer lives in Pori.",
        "Ida used to work at Kestrel.",
        "Ida wants to work at Kestrel.",
        "Ida plans to quit and work at Kestrel.",
        "Ida manages the Tokyo office.",
        "Ida might move to Pori.",
        "Does Ida work at Kestrel?",
        "If Ida joined Kestrel, we would know.",
        "I don't think Ida lives in Pori.",
        "The brother of Ida works at Kestrel.",
        "Ida's brother works at Kestrel.",
        "Ida is a former engineer at Kestrel.",
        "Ida is a customer at Kestrel.",
        "Ida lives in Per's flat.",
        "I work at Kestrel.",
        "She works at Kestrel.",
        "Everyone uses Slack.",
    ],
)
def test_what_a_sentence_does_not_state_is_no_link(text: str) -> None:
    assert links(text) == ""


def test_a_pronoun_that_can_mean_two_people_gives_nothing() -> None:
    assert links("Ida reports to Per. He lives in Pori.") == "Ida reports_to Per"


def test_names_are_found_outside_relations_but_not_for_a_capital_alone() -> None:
    text = "# Weekly Notes\nLunch was late. On Monday we showed Ida Moen the new office in Lisbon."
    assert [each.payload["name"] for each in find_facts(text)] == ["Ida Moen", "Lisbon"]


def test_a_claim_has_the_date_of_its_sentence() -> None:
    text = "I have lived in Graz since March 2021. I prefer green tea."
    found = find_facts(text, "Noor", datetime(2026, 8, 1, tzinfo=UTC))
    claims = [each.payload for each in found if each.operation == "add_claim_value"]
    assert [(each["value"], each.get("created_at", "")[:10]) for each in claims] == [
        ("Noor lives in Graz", "2021-03-01"),
        ("Noor prefers green tea", ""),
    ]
