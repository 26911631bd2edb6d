"""What every route must declare."""

from __future__ import annotations

import re

import pytest

from node.access.authority import OPEN
from node.http.api_subjects import SUBJECTS
from node.http.openapi import ALL_ROUTES, page, schema

OPEN_PATHS = {"/", "/health", "/ready", "/api/auth/whoami"}


def test_only_these_paths_are_open() -> None:
    assert {route.path for route in ALL_ROUTES if route.operation.need == OPEN} == OPEN_PATHS


def test_no_two_routes_are_the_same() -> None:
    places = [(route.method, route.path) for route in ALL_ROUTES]
    assert len(places) == len(set(places))


@pytest.mark.slow
def test_every_route_is_described() -> None:
    paths = schema("1", 64)["paths"]
    assert {(route.method.lower(), route.path) for route in ALL_ROUTES} == {
        (method, path) for path, operations in paths.items() for method in operations
    }


def test_every_operation_has_a_summary_of_its_own() -> None:
    operations = [each for path in schema("1", 64)["paths"].values() for each in path.values()]
    summaries = [operation["summary"] for operation in operations]
    assert len(set(summaries)) == len(summaries)
    assert [each for each in summaries if "see `" in each] == []
    assert [each["description"] for each in operations if "description" in each] == []


def test_an_import_is_described_by_its_line() -> None:
    paths = schema("1", 64)["paths"]
    body = paths["/api/memory/import"]["post"]["requestBody"]["content"]["application/x-ndjson"]
    assert body == {"schema": {"$ref": "#/components/schemas/ImportLine"}}


def test_every_type_that_the_description_refers_to_is_in_it() -> None:
    described = schema("1", 64)
    missing: list[str] = []

    def follow(part: object) -> None:
        if isinstance(part, dict):
            reference = part.get("$ref")
            if reference is not None:
                name = reference.removeprefix("#/components/schemas/")
                missing.extend([] if name in described["components"]["schemas"] else [reference])
            for each in part.values():
                follow(each)
        elif isinstance(part, list):
            for each in part:
                follow(each)

    follow(described)
    assert missing == []


def test_the_page_for_people_needs_nothing_from_outside() -> None:
    text = page(schema("1", 64))
    assert "http://" not in text
    assert "https://" not in text
    assert "<script" not in text
    assert "/api/memory/remember" in text


def test_every_json_response_has_a_schema() -> None:
    without = [
        (operation["operationId"], status)
        for operations in schema("1", 64)["paths"].values()
        for operation in operations.values()
        for status, response in operation["responses"].items()
        for media_type, content in response["content"].items()
        if media_type.endswith("json") and not content.get("schema")
    ]
    assert without == []


def test_a_literal_path_is_matched_before_one_with_a_parameter() -> None:
    paths = [route.path for route in ALL_ROUTES if route.method == "GET"]
    assert paths.index("/api/memory/export") < paths.index("/api/memory/{id}")


def test_operations_are_grouped_by_subject_with_the_core_first() -> None:
    document = schema("1", 64)
    operations = [each for path in document["paths"].values() for each in path.values()]
    assert [each["operationId"] for each in operations[:2]] == ["remember", "recall"]
    tags = [tag["name"] for tag in document["tags"]]
    assert [*dict.fromkeys(each["tags"][0] for each in operations)] == tags
    for subject in SUBJECTS:
        names = {each["operationId"] for each in operations if each["tags"] == [subject.name]}
        assert names >= {*subject.first}
    text = page(document)
    assert re.findall(r"<h2[^>]*>([^<]*)", text) == tags
    assert text.count("<tr><td>") == len(operations)
