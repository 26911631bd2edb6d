"""The manual's table of limits has the numbers of the code."""

from __future__ import annotations

import re
from pathlib import Path
from pkgutil import resolve_name

import pytest

pytestmark = pytest.mark.slow

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "limits.md"
UNITS = {"": 1, " KiB": 1 << 10, " MiB": 1 << 20, " GiB": 1 << 30}
PARSERS = "node.importing.parsers"
CONSTANTS = f"""
node.json_limits MAX_DEPTH MAX_ELEMENTS MIN_ELEMENT_BYTES
node.http.connections MAX_HEAD MAX_HEADERS
node.api.route MAX_BODY; node.json_limits MAX_ELEMENTS
node.api.route MAX_IMPORT; node.json_limits MAX_BULK_ELEMENTS; \
    node.memory.operations.transfer MAX_LINES; node.sessions.operations.sessions MAX_MESSAGES
mnemesh.client.wire.messages MAX_FRAME; node.json_limits MAX_BULK_ELEMENTS
node.api.route MAX_BODY; node.mcp.http_endpoint MAX_VALUES; node.mcp.messages MAX_BATCH
node.mcp.stdio_transport MAX_LINE_BYTES; node.json_limits MAX_ELEMENTS
node.api.route MAX_BODY; node.a2a.routes MAX_VALUES
storage.content MAX_BYTES; storage.identity.records MAX_TAGS; storage.metadata MAX_BYTES MAX_DEPTH
node.agents.directory MAX_NAME; node.agents.projects MAX_NAME; node.api.inputs MAX_USER_BYTES
node.api.inputs MAX_REPLACED
node.memory.operations.writes MAX_FACTS
node.contexts.operations.context MAX_HISTORY_TEXTS MAX_HISTORY_CHARS
mnemesh.client.chat MAX_OUTPUT_BYTES SHORTENED_BYTES
node.memory.writing.remember MAX_BATCH; node.memory.items.store MAX_KEYS; \
    node.knowledge.make_changes MAX_OPERATIONS
node.search.query MAX_QUERY_CHARACTERS; node.api.inputs MAX_VALUES; storage.metadata MAX_CONDITIONS
node.browsing.budget MIN_TOKENS MAX_TOKENS
node.access.open_watches WATCHES_OF_ACTOR
storage.content MAX_BYTES; storage.items.values MAX_LEVELS MAX_SEARCHED MAX_LABELS MAX_NAMESPACE
mnemesh.hook MAX_EVENT_BYTES; mnemesh.assistants.live_transcript TAIL
{PARSERS}.piece MAX_TEXT MAX_LINES
{PARSERS}.html_tree MAX_ELEMENTS MAX_DEPTH MAX_ATTRIBUTES MAX_REOPENED
{PARSERS}.exports MAX_BYTES; node.text_files MAX_JSON_VALUES; {PARSERS}.exports MAX_ELEMENT
node.text_files MAX_LINE
{PARSERS}.whatsapp MAX_BYTES
{PARSERS}.csv_file MAX_BYTES; {PARSERS}.table MAX_COLUMNS; {PARSERS}.csv_file MAX_CELL
{PARSERS}.documents.container MAX_BYTES; {PARSERS}.documents.pdf MAX_PAGES MAX_STREAM
{PARSERS}.documents.container MAX_BYTES MAX_MEMBERS MAX_MARKUP MAX_TAGS
{PARSERS}.documents.container MAX_BYTES; \
    {PARSERS}.documents.workbook MAX_STRINGS MAX_ROWS MAX_ROW_TAGS
{PARSERS}.grid MAX_SPREAD
node.config.yaml_file MAX_FILE_BYTES MAX_DEPTH
node.config.secret_store MAX_VALUE
node.cli.projects MAX_INVITATION
node.admin.backup MAX_MANIFEST_BYTES
erasure.offline.signed_json MAX_BYTES MAX_DEPTH; erasure.offline.verify MAX_FILES; \
    erasure.offline.log_range MAX_LOG_BYTES; erasure.offline.archive MAX_ARCHIVE_BYTES MAX_DOCUMENTS
node.knowledge.model.client MAX_RESPONSE
node.embed.remote _BYTES_PER_NUMBER _BYTES_PER_ANSWER
gossip.wire.field_limits MAX_FRAME MAX_OBJECT
"""
"""A line for each row of the table: modules with their constants, in the order of the row."""


def test_each_row_has_the_numbers_of_its_constants() -> None:
    rows = re.findall(r"^\| (.*) \| (.*\d.*) \|$", PAGE.read_text("utf-8"), re.MULTILINE)
    for (name, limits), line in zip(rows, CONSTANTS.strip().splitlines(), strict=True):
        numbers = re.findall(r"(\d[\d,]*)( [KMG]iB|)", limits)
        stated = [int(digits.replace(",", "")) * UNITS[unit] for digits, unit in numbers]
        groups = map(str.split, line.split(";"))
        actual = [resolve_name(f"{module}:{each}") for module, *names in groups for each in names]
        assert stated == actual, name
