"""The nodes that the tests of retention use."""

from tests.support.mesh import town
from tests.support.services import edge, served

__all__ = ["edge", "served", "town"]
