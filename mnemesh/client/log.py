"""The client's warnings. They are rare, and `logging` takes a tenth of a short script's time."""

from __future__ import annotations

from mnemesh.client.exceptions import ClientError


def warn(logger: str, text: str) -> None:
    """Log a warning with the logger of this name."""
    import logging

    # A reader's log withholds plain texts.
    logging.getLogger(logger).warning("mnemesh: %s", ClientError(text))
