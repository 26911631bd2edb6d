"""Tells whether this processor can run the embedded PostgreSQL.

Its pgvector was compiled for the machine that built the wheel. On x86-64 it cannot even send a
vector without AVX2 and the instructions of that generation. On ARM it needs the half-precision
instructions of ARMv8.2. Its arithmetic there also needs SVE, which `dot_product` in SQL avoids.
"""

from __future__ import annotations

import platform
from importlib import import_module
from typing import Final

from storage.errors import StartRefused

NEEDED: Final = {"x86_64": ("AVX2", "FMA3", "F16C"), "aarch64": ("FPHP",)}
REMEDY: Final = (
    "install PostgreSQL with pgvector and set database.dsn in agent.yaml, or give a virtual "
    "machine the processor type of its host"
)


class UnsupportedProcessor(StartRefused):
    """The embedded PostgreSQL cannot run on this processor."""

    def __init__(self, missing: str) -> None:
        self.problem = f"the embedded PostgreSQL needs {missing}, which this processor lacks"
        super().__init__(f"{self.problem}: {REMEDY}")


def check_processor() -> None:
    """Raise UnsupportedProcessor if instructions are missing that the server is known to use."""
    if platform.system() != "Linux":
        return
    # NumPy has asked the processor itself; under an emulator, /proc/cpuinfo describes the host.
    features = import_module("numpy._core._multiarray_umath").__cpu_features__
    if missing := [name for name in NEEDED.get(platform.machine(), ()) if not features[name]]:
        raise UnsupportedProcessor(f"the instructions {', '.join(missing)}")
