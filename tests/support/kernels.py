"""Runs a test with NumPy's searches and with the compiled ones."""

import importlib

import pytest

from storage import compiled


@pytest.fixture(params=["numpy", "compiled"])
def either_search(request, monkeypatch):
    kernels = importlib.import_module("storage.kernels") if request.param == "compiled" else None
    monkeypatch.setattr(compiled, "kernels", kernels)
