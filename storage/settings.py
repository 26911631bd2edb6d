"""Settings of the database.

Times are seconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from storage.errors import InvalidInput

MAX_WAL_MB = 2_048


@dataclass(frozen=True, slots=True)
class EmbeddedSettings:
    """The PostgreSQL server that the node runs itself."""

    shared_buffers_mb: int = 256
    """PostgreSQL's page cache, MB; a smaller database takes only its own size."""
    max_wal_mb: int | None = MAX_WAL_MB
    """`max_wal_size`. The first change of a page after a checkpoint writes the whole page to the
    WAL. Inserts change index pages at random, so the WAL between two checkpoints, about half of
    this, must exceed those indexes: 450 MB for a million memories. Else a new memory writes 20 kB
    of WAL instead of 4. A larger value makes crash recovery longer. None leaves it to `limit_wal`.
    """
    max_connections: int = 20
    """Connections that the server accepts."""
    durable: bool = True
    """False turns fsync off, for tests: a power loss then destroys the data."""
    run_as: str | None = None
    """Account of the server when the node runs as root; default `mnemesh`, added if missing."""
    start_timeout: float = 60.0
    """Seconds, crash recovery included."""
    stop_timeout: float = 4.0
    """Seconds for each step: fast shutdown, immediate shutdown, SIGKILL."""

    def __post_init__(self) -> None:
        if not 1 <= self.shared_buffers_mb <= 65_536:
            raise InvalidInput("database.embedded.shared_buffers_mb must be between 1 and 65536")
        if self.max_wal_mb is not None and not 64 <= self.max_wal_mb <= 65_536:
            raise InvalidInput("database.embedded.max_wal_mb must be between 64 and 65536")
        if not 5 <= self.max_connections <= 1_000:
            raise InvalidInput("database.embedded.max_connections must be between 5 and 1000")


@dataclass(frozen=True, slots=True)
class DatabaseSettings:
    """Connections, timeouts and retries."""

    pool_min: int = 1
    """Connections that stay open."""
    pool_max: int = 8
    """Connections at most."""
    connect_timeout: float = 4.0
    """Seconds to open a connection."""
    connect_retry_s: float = 2.0
    """Seconds that the start waits for a server that does not accept connections yet."""
    acquire_timeout: float = 5.0
    """Seconds to wait for a free connection of the pool."""
    statement_timeout: float = 30.0
    """Seconds for a statement."""
    lock_timeout: float = 5.0
    """Seconds to wait for a lock."""
    idle_in_transaction_timeout: float = 60.0
    """Seconds after which the server ends an idle transaction."""
    conflict_retries: int = 3
    """Further attempts of a transaction after a serialization failure or a deadlock."""
    close_grace: float = 0.3
    """Seconds for running queries to end when the pool closes."""

    def __post_init__(self) -> None:
        if not 1 <= self.pool_max <= 500:
            raise InvalidInput("database.pool_max must be between 1 and 500")
        if not 0 <= self.pool_min <= self.pool_max:
            raise InvalidInput("database.pool_min must be between 0 and pool_max")
        if not 0 <= self.conflict_retries <= 10:
            raise InvalidInput("database.conflict_retries must be between 0 and 10")
        for name in (
            "connect_timeout",
            "acquire_timeout",
            "statement_timeout",
            "lock_timeout",
            "idle_in_transaction_timeout",
        ):
            if not 0 < getattr(self, name) <= 86_400:
                raise InvalidInput(f"database.{name} must be greater than 0 and at most a day")
