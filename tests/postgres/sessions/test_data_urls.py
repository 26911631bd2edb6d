"""A picture or a file in a message's text is dropped, and the text around it stays."""

from __future__ import annotations

import base64
import random
import textwrap

import pytest

from mnemesh.client.arguments import chat_messages
from mnemesh.scrub import scrub
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge

__all__ = ["edge"]

RAW = random.Random(1).randbytes(3_001)
DATA = base64.b64encode(RAW).decode()
PICTURE = f"data:image/png;base64,{DATA}"


@pytest.mark.parametrize(
    "url",
    [
        PICTURE,
        PICTURE.rstrip("="),
        f"data:;base64,{DATA}",
        f"data:application/pdf;name=my%20file.pdf;base64,{DATA}",
        f"data:image/png;base64,{base64.urlsafe_b64encode(RAW).decode()}",
        "data:image/png;base64," + "\r\n".join(textwrap.wrap(DATA, 76)),
        "data:image/svg+xml;utf8,<svg xmlns='http://www.w3.org/2000/svg'><path d='M0 0'/></svg>",
        "data:image/svg+xml,%3Csvg%20width%3D%221%22%3E%3C%2Fsvg%3E",
    ],
    ids=range(8),
)
@pytest.mark.parametrize("place", ["![scan]({}) is it", '<img src="{}"> here', "See {}\nIt's mine"])
def test_a_data_url_is_dropped_by_hooks_and_clients(place: str, url: str) -> None:
    (message,) = chat_messages([{"role": "user", "content": place.format(url)}])
    assert scrub(place.format(url)) == message.content == place.format("")


def test_talk_about_data_urls_stays() -> None:
    text = "Prefix it with `data:image/png;base64,` or data:image/svg+xml, as in the guide."
    assert scrub(text) == text


def test_a_client_drops_a_photo_before_it_measures_the_text() -> None:
    photo = f"data:image/jpeg;base64,{'QUJD' * 1_000_000}"
    (message,) = chat_messages([{"role": "user", "content": f"{photo} from the ferry"}])
    assert message.content == " from the ferry"


@pytest.mark.postgres
@pytest.mark.parametrize(
    ("route", "fields"),
    [("/api/sessions/append", {"session": "a"}), ("/api/memory/remember", {})],
)
async def test_the_node_drops_a_data_url(edge: Edge, route: str, fields: dict[str, str]) -> None:
    messages = [{"role": "user", "content": f"![scan]({PICTURE}) The ferry receipt"}]
    answer = await edge.post(route, fields | {"messages": messages})
    assert answer.is_success, answer.text
    assert [row["content"] for row in await stored(edge)] == ["![scan]() The ferry receipt"]
