"""Tags that a page leaves open do not change the elements that it nests properly."""

import pytest

from node.importing.parsers.html_tree import parse

NESTED = '<span class="old"><span>40</span> EUR</span> <i hidden><i>our</i> cost</i> 30'


@pytest.mark.parametrize(
    "start", ['<p><span id="a"/>Line</p>', "<p><span>Line</p>", '<i class="icon"/>', "<td><i>Cell"]
)
def test_nested_elements_keep_their_text(start):
    tree = parse(f"{start * 600}<p>{NESTED}</p>")
    assert tree.css_first(".old").text() == "40 EUR"
    assert tree.css_first("[hidden]").text() == "our cost"


def test_a_hidden_element_that_is_left_open_still_covers_what_follows():
    tree = parse("<p><span>Line</p>" * 600 + "<p><span hidden>our <span>cost</p>")
    assert tree.css_first("[hidden]").text() == "our cost"


def test_a_page_may_close_all_its_fonts_at_its_end():
    tree = parse('<font face="Arial"><b>Line ' * 2_000 + "</b></font>" * 2_000)
    assert tree.body.text().count("Line") == 2_000
