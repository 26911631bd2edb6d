"""Switches the searches of this process from NumPy to the compiled loops of `kernels`.

Both find the same rows. Compiling takes seconds and 70 MiB, which only a large store repays, and a
sandbox may forbid it.
"""

from __future__ import annotations

import importlib
import logging
from functools import cache
from types import ModuleType

log = logging.getLogger(__name__)

kernels: ModuleType | None = None
"""None until `load` has succeeded."""


@cache
def load() -> None:
    """Compile the kernels, once; blocks. A failure is logged, and searches keep using NumPy."""
    global kernels
    try:
        if importlib.import_module("numba").config.DISABLE_JIT:
            log.warning("searches stay slower, because NUMBA_DISABLE_JIT is set")
            return
        kernels = importlib.import_module("storage.vectors.kernels")
    except Exception as error:  # noqa: BLE001 - Numba's errors have no common base
        log.warning(
            "searches stay slower, because Numba cannot compile them; under systemd it needs "
            "MemoryDenyWriteExecute=no: %s",
            error,
        )
