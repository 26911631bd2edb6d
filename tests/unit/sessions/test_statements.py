"""Which parts of a message are standing statements."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest

from storage.text.cues import Weight
from storage.text.quotes import closing_question, in_frame
from storage.text.sentences import Span
from storage.text.standing import find, statements_of

# The statements are in square brackets.
MESSAGES = """
[I'm allergic to wool, so please never suggest merino stuff.]
[My shoe size is 41 now]
[Always show prices in euros.]
[hi im vegan] can u suggest a cake
[btw i dont eat pork]
The parcel came yesterday. [I bank with Nordsee.] Where is my refund?
Can you suggest a base layer, [I'm allergic to wool?]
[I have two kids], what should we do on Sunday?
Thanks! [From now on, send everything to Am Hafen 8.] Did the jacket ship?
[vegetarian here], any ideas for dinner
[allergic to peanuts]
[not a fan of spicy food]
[wool gives me a rash]
[no emojis please]
[keep your answers short]
[Call me Sam.]
[could you please always use metric units?]
[can you explain things step by step from now on]
[I've been vegetarian for ten years.]
it's too small. [i'm usually a medium.] can i swap it?
[Can't have gluten.]
[i'm in 9th grade and i learn best with examples]
[my daughter is lactose intolerant]
[we moved to Rostock last week]
[I play the cello.]
[We decided to use Postgres.]
[In this repository we push straight to main.]
[Product images must stay under 300 kB]
[My address is Goethestr. 4 in Jena.]
[Ich bin übrigens Vegetarierin.] Was kann ich heute kochen?
[bin allergisch gegen nüsse], habt ihr was ohne?
[Bitte antworte immer auf Deutsch.]
[Meine Schuhgröße ist jetzt 41.]
[Wolle vertrage ich nicht.]
[Je suis allergique aux noix], que me conseillez-vous ?
[j'habite à lyon]
[Réponds toujours en français.]
[hola, soy celíaca], ¿qué me recomiendas?
[no me gusta el picante]
[A partir de ahora muestra los precios en euros.]
[Sono allergica al lattosio.] Cosa mi consigli?
[mi sono trasferito a Torino]
[Moro em Lisboa e não como carne.]
[ik ben allergisch voor wol], wat raad je aan?
[Antwoord altijd in het Nederlands.]
Am I allergic to wool?
What should I eat if I'm vegan?
Do I like jazz?
What should I do going forward?
I'm looking for a warm jacket.
I'm not sure, I don't understand step 3.
I have a question about my order.
Can you help me with that? Here's what I have so far:
My order is late and I need a refund.
I love it, thanks!
never mind
I tried that and I got an error.
Translate this: I am a doctor and I live in Paris.
My friend wrote "I'm vegan now and I never eat cheese" yesterday.
for i in range(3): print(i)
Im Sommer ist das Büro geschlossen.
Ich habe eine Frage zu meiner Bestellung.
I prezzi sono troppo alti per questo prodotto.
Does it come with soy sauce?
Je cherche une veste chaude.
""".strip().splitlines()


def quotes(text, is_note=False):
    return [text[each.start : each.end] for each in find(text, is_note)]


@pytest.mark.parametrize("marked", MESSAGES)
def test_statements_are_found_without_the_questions_and_tasks_around_them(marked):
    expected = [part.partition("]")[0] for part in marked.split("[")[1:]]
    assert quotes(marked.replace("[", "").replace("]", "")) == expected


def test_pasted_material_is_skipped_but_not_what_follows_it():
    text = "Fix this:\n```\n# I always fail here\n```\n> I hate Mondays\nI prefer tabs."
    assert quotes(text) == ["I prefer tabs."]
    assert quotes("log line\n" * 5_000 + "\nI'm colour-blind.") == ["I'm colour-blind."]


def test_only_a_note_about_a_user_may_use_the_third_person():
    assert quotes("Ann prefers window seats", is_note=True) == ["Ann prefers window seats"]
    assert quotes("Ann prefers window seats") == []


@pytest.mark.parametrize(
    ("fields", "is_found"),
    [
        ({"who": "user"}, True),
        ({}, True),
        ({"who": "Ann", "metadata": '{"role":"user"}'}, True),
        ({"who": "assistant"}, False),
        ({"who": "Ann", "metadata": '{"role":"assistant"}'}, False),
        ({"sequence": "diary.md"}, False),
    ],
)
def test_only_the_users_own_words_count(fields, is_found):
    blank = dict.fromkeys(["who", "user_id", "source_type", "sequence", "metadata"])
    assert bool(statements_of(SimpleNamespace(**blank | fields), "I prefer tea.")) is is_found


@pytest.mark.parametrize(
    ("text", "weight", "is_personal"),
    [
        ("I'm colour-blind", Weight.VITAL, True),
        ("I prefer tabs", Weight.CLEAR, True),
        ("Always answer briefly", Weight.RULE, True),
        ("Never push to main", Weight.RULE, False),
        ("Always run the tests first", Weight.RULE, False),
        ("I prefer tabs in this repository", Weight.CLEAR, False),
    ],
)
def test_a_statement_about_the_work_is_not_personal(text, weight, is_personal):
    assert [(each.weight, each.is_personal) for each in find(text)] == [(weight, is_personal)]


@pytest.mark.parametrize(
    ("text", "question"),
    [
        ("Thanks. Any allergies?", "Any allergies?"),
        ("**Which size?** Let me know.", "**Which size?"),
        ("好的。有忌口吗？", "有忌口吗？"),
        ("See https://shop.example/find?q=wool", None),
        ("Why? " + "Because of many things. " * 5, None),
    ],
)
def test_the_question_that_ends_a_turn_is_found(text, question):
    found = closing_question(text)
    assert (found and text[slice(*found)]) == question


def test_a_quotation_from_a_long_text_is_bounded_and_marks_its_gaps():
    text = f"{'word ' * 100}I'm vegan {'word ' * 100}. One. Two. Three. I live in Graz. Four. Five."
    parts = [Span(text.index(each), text.index(each) + 9) for each in ("I'm vegan", "I live in")]
    quoted = in_frame(text, parts)
    assert re.fullmatch(r"… (word )+I'm vegan (word )+… Three. I live in Graz. Four. …", quoted)
    assert len(quoted) < 400


@pytest.mark.parametrize(
    "text",
    [
        *("Sesame gives me anaphylaxis.", "I carry an EpiPen.", "I take warfarin every day."),
        *("I have a heart condition.", "I can't eat hazelnuts.", "I'm on chemotherapy."),
        *("Ich habe Asthma.", "Je suis cœliaque.", "Tengo epilepsia.", "Ho il diabete."),
        *("Tenho asma.", "Ik heb epilepsie."),
    ],
)
def test_a_statement_about_health_has_the_highest_weight(text):
    assert [each.weight for each in find(text)] == [max(Weight)]
