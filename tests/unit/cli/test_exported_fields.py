"""`mnemesh import` passes on every field of an export that the node reads."""

from dataclasses import fields

from node.importing.parsers.record import EXPORTED
from node.memory.operations.exports import ExportLine
from node.memory.operations.transfer import ImportLine


def test_no_field_of_an_export_is_lost_on_the_way() -> None:
    read = {each.name for each in fields(ImportLine)}
    assert read.intersection(ExportLine.__struct_encode_fields__) - EXPORTED == set()
