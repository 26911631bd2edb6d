"""The clients take plain Python values, and return results that people can read."""

from __future__ import annotations

from datetime import UTC, date, datetime, timedelta
from uuid import UUID, uuid4

import pytest

import mnemesh
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

MAY = datetime(2024, 5, 1, tzinfo=UTC)


async def test_filters_are_a_dict_or_the_result_of_filters_in_every_call(port: Port) -> None:
    conditions = {"tags": "bills", "until": date(2024, 6, 1), "metadata": {"due": {"$gte": MAY}}}
    async with port.client() as client:
        fields = {"tags": "bills", "metadata": {"due": MAY}}
        wanted = await client.remember("Invoices go out monthly", created_at=MAY, **fields)
        await client.remember("Invoices need a number", **fields)
        for given in (conditions, mnemesh.filters(**conditions)):
            for found in (
                (await client.recall("invoices", filters=given)).hits,
                (await client.recall("invoices", filters=given, as_of="2090-01-01")).hits,
                (await client.list(given)).memories,
                (await client.api.recall(query="invoices", filters=given)).results,
            ):
                assert [each.id for each in found] == [wanted.id]
            for context in (client.context, client.api.context):
                text = (await context(query="invoices", filters=given)).text
                assert "monthly" in text
                assert "number" not in text
        with pytest.raises(mnemesh.Refused, match="filter"):
            await client.api.forget(filters=mnemesh.filters())
        await client.api.forget(filters=mnemesh.filters(**conditions))
        assert len((await client.list()).memories) == 1


async def test_batches_take_texts_dicts_and_drafts(port: Port) -> None:
    fields = {"tags": "sea", "metadata": {"year": 2024}, "user_id": "ann"}
    async with port.client() as client:
        timed = {"content": "a quay", "created_at": MAY, "ttl_s": timedelta(days=1), **fields}
        await client.remember_batch([timed, mnemesh.MemoryDraft("a boat", **fields)])
        await client.api.remember_batch([mnemesh.MemoryDraft("a tide", ttl_ms=90_000, **fields)])
        await client.api.remember_batch((text for text in ["a gull"]), general=True)
        stored = {each.content: each for each in (await client.list(user_id="ann")).memories}
    assert stored.pop("a gull").visibility == "global"
    assert [(each.tags, each.metadata, each.visibility) for each in stored.values()] == 3 * [
        (("sea",), {"year": 2024}, "private")
    ]
    assert stored["a quay"].created_at == MAY
    assert stored["a quay"].expires_at > stored["a tide"].expires_at


async def test_items_and_their_keys_are_dicts_or_drafts(port: Port) -> None:
    async with port.client() as client:
        first = {"namespace": "n", "key": "a"}
        await client.put_items(
            [{**first, "value": {"n": 1}}, mnemesh.ItemDraft("n", "b", {"n": 2})]
        )
        await client.api.put_items([mnemesh.item_draft("n", "c", {"n": 3}, ttl_s=600)])
        found = await client.get_items([first, ("n", "b"), (["n"], "c")])
        assert [each.value["n"] for each in found] == [1, 2, 3]
        assert repr(found[0]) == "ItemRecord(namespace=('n',), key='a', value={'n': 1})"
        assert (await client.api.get_items([("n", "b")])).items[0].value == {"n": 2}


async def test_an_id_is_text_a_uuid_bytes_or_a_result(port: Port) -> None:
    async with port.client() as client:
        stored = await client.remember("a quay")
        for given in (stored.id, UUID(stored.id), stored.memory.raw_id, stored):
            assert (await client.get(given)).id == stored.id
            assert (await client.get_many([given])).memories[0].id == stored.id
            assert (await client.api.get_many([given])).memories[0].id == stored.id
        assert (await client.forget((await client.list()).memories)).forgotten_ids == (stored.id,)


async def test_results_have_text_ids_and_print_no_bytes(port: Port) -> None:
    unknown = str(uuid4())
    facts = {"entities": [{"name": "Ada", "type": "person"}]}
    async with port.client() as client:
        (old,) = await client.remember_batch(
            [{"content": "Ada has tea at four", "created_at": MAY}]
        )
        new = await client.remember("Ada has tea at five", replaces=old, facts=facts)
        answer = await client.recall("tea")
        many = await client.get_many([new.id, unknown])
        earlier = await client.list({"as_of": MAY})
        chat = await client.remember_messages([{"role": "user", "content": "hello"}])
        deleted = await client.delete(chat.memory_ids)
        forgotten = await client.forget(new.id)
        assert (await client.forget(new.id)).already_ids == (new.id,)
        assert client.node.node_id == (await client.api.status()).node_id
    assert many.missing_ids == (unknown,)
    assert earlier.memories[0].superseded_by_id == new.id
    assert deleted.deleted_ids == chat.memory_ids
    assert forgotten.forgotten == (new.memory.raw_id,)
    assert new.id in forgotten.forgotten
    assert old.id not in forgotten.forgotten
    assert repr(answer.hits[0]).startswith(f"Hit(id='{new.id}', content='Ada has tea at five', ")
    assert new.operations[0].id in repr(new)
    for result in (old, new, answer, many, earlier, chat, deleted, forgotten, client.node):
        assert "\\x" not in repr(result)
