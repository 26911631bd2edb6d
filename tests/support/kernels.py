"""Runs a test with NumPy's searches and with the compiled ones."""

import importlib

import pytest

from storage.vectors import compiled


@pytest.fixture(params=["numpy", "compiled"])
def either_search(request, monkeypatch):
    kernels = (
        importlib.import_module("storage.vectors.kernels") if request.param == "compiled" else None
    )
    monkeypatch.setattr(compiled, "kernels", kernels)
