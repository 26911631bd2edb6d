"""The keys of the hashes that removals leave; see `removal_marks.py`.

They are derived from the node's key, which is not in the database. A hash cannot be converted to
another key, so an agent that moves here goes on using the keys of its first home. Those are saved
encrypted, and can be found and opened only with the node's key and the agent's name.
"""

from __future__ import annotations

import hmac
import secrets
from typing import Annotated, Final

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from storage.model import AgentId, MemoryId
from storage.postgres.pool import Database
from storage.rows.local import node_state

MARK_LABEL: Final = b"mnemesh/removal-marks/v1"
IMPORT_LABEL: Final = b"mnemesh/import/forgotten/v1"
ID_LABEL: Final = b"mnemesh/erased-ids/v1"
INHERITED_LABEL: Final = b"mnemesh/inherited-marks/v1"
INHERITED: Final = "inherited_marks:"
"""The prefix of the keys in `node_state`."""
NONCE_BYTES: Final = 12

Key = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]


class AgentKeys(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the marks of one agent are made with."""

    name: str  # as on its first home
    of_writes: Key
    of_imports: Key


class MarkKeys:
    """The keys of this node's agents, by name. Thread-safe."""

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self._of_writes = hmac.digest(secret, MARK_LABEL, "sha256")
        self._sealed: dict[str, bytes] = {}

    def of_writes(self, name: str) -> tuple[bytes, str]:
        """The key and the name that go into the marks of an agent's writes and turns."""
        inherited = self._inherited(name) if self._sealed else None
        return (inherited.of_writes, inherited.name) if inherited else (self._of_writes, name)

    def of_agent(self, name: str, agent_id: AgentId) -> AgentKeys:
        """All keys of an agent."""
        of_imports = hmac.digest(self._secret, IMPORT_LABEL + agent_id, "sha256")
        return self._inherited(name) or AgentKeys(name, self._of_writes, of_imports)

    def of_id(self, memory_id: MemoryId) -> bytes:
        """The mark that stands for a memory's id on this node, whichever agent it belongs to."""
        return hmac.digest(self._secret, ID_LABEL + memory_id, "sha256")[:16]

    async def load(self, db: Database) -> None:
        """Read the inherited keys."""
        self._sealed = await db.read(node_state.with_prefix, INHERITED)

    async def inherit(self, db: Database, name: str, keys: AgentKeys) -> None:
        """Use the keys of another node for the agent of this name from now on."""
        place, cipher = self._place_and_cipher(name)
        nonce = secrets.token_bytes(NONCE_BYTES)
        sealed = nonce + cipher.encrypt(nonce, msgspec.json.encode(keys), None)
        await db.transact(node_state.put, place, sealed)
        self._sealed[place] = sealed

    def _inherited(self, name: str) -> AgentKeys | None:
        place, cipher = self._place_and_cipher(name)
        if (sealed := self._sealed.get(place)) is None:
            return None
        opened = cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], None)
        return msgspec.json.decode(opened, type=AgentKeys)

    def _place_and_cipher(self, name: str) -> tuple[str, AESGCM]:
        derived = hmac.digest(self._secret, INHERITED_LABEL + name.encode(), "sha512")
        return INHERITED + derived[:16].hex(), AESGCM(derived[32:])
