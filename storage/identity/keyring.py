"""The key store: one file for each key, in a folder or encrypted in the database (`key_files`).

Keys are in no log, and only project keys ever travel on a link.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature, InvalidTag, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import (
    Ed25519PrivateKey,
    Ed25519PublicKey,
)
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.x509.oid import NameOID

from storage.durable_files import locked_folder
from storage.errors import KeyStoreError
from storage.identity.key_files import FolderKeys, SealedKeys, SharedStore, check_mode
from storage.model import ID_BYTES, AgentId, NodeId, ProjectId

SECRET_BYTES = 32
NONCE_BYTES = 12
AGENT_LABEL = b"mnemesh/agent/v1"
NAME_LABEL = b"mnemesh/erasure/name/v1"
CERTIFICATE_YEARS = 10
MOVED = "in-database"
"""The file that marks a folder whose keys were moved into the database."""
MAX_INVITATION = 2 << 20  # bytes


class NodeIdentity(msgspec.Struct, frozen=True):
    """The node's key and certificate; `repr` omits the private key."""

    node_id: NodeId
    private_key: Ed25519PrivateKey
    certificate_der: bytes
    fingerprint: bytes

    def __repr__(self) -> str:
        return f"NodeIdentity({self.node_id.hex()})"


def public_bytes(key: Ed25519PrivateKey | Ed25519PublicKey) -> bytes:
    """The 32 raw bytes of an Ed25519 public key."""
    public = key.public_key() if isinstance(key, Ed25519PrivateKey) else key
    return public.public_bytes_raw()


def verify(public: bytes, signature: bytes, message: bytes) -> bool:
    """Whether the owner of the raw public key signed `message`."""
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, message)
    except (InvalidSignature, ValueError):
        return False
    return True


def node_id_of(certificate_der: bytes) -> NodeId:
    """BLAKE2b-128 of the certificate's public key info, so a new key is a new node.

    Raises ValueError for a malformed certificate.
    """
    spki = _public_key(certificate_der).public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return hashlib.blake2b(spki, digest_size=ID_BYTES).digest()


def agent_id_of(public: bytes) -> AgentId:
    """BLAKE2b-128 of a label and the agent's raw public key: no other key can sign for the id."""
    return hashlib.blake2b(AGENT_LABEL + public, digest_size=ID_BYTES).digest()


def certificate_key(certificate_der: bytes) -> bytes:
    """The raw Ed25519 key of a certificate. Raises ValueError for another key type."""
    key = _public_key(certificate_der)
    if not isinstance(key, Ed25519PublicKey):
        raise ValueError("the certificate's key is not Ed25519")
    return key.public_bytes_raw()


def _public_key(certificate_der: bytes) -> CertificatePublicKeyTypes:
    try:
        return x509.load_der_x509_certificate(certificate_der).public_key()
    except (UnsupportedAlgorithm, x509.InvalidVersion) as error:
        raise ValueError("the certificate has an unknown version or key type") from error


def fingerprint_of(certificate_der: bytes) -> bytes:
    """SHA-256 of a certificate, which peers pin."""
    return hashlib.sha256(certificate_der).digest()


def seal_name(leaf_key: bytes, name: str) -> bytes:
    """The name of an erased scope, encrypted under the leaf key of its erasure."""
    nonce = secrets.token_bytes(NONCE_BYTES)
    return nonce + _name_cipher(leaf_key).encrypt(nonce, name.encode("utf-8"), None)


def open_name(leaf_key: bytes, sealed: bytes) -> str | None:
    """The name that `seal_name` encrypted; None when it was under another key."""
    try:
        nonce = sealed[:NONCE_BYTES]
        data = sealed[NONCE_BYTES:]
        return _name_cipher(leaf_key).decrypt(nonce, data, None).decode("utf-8")
    except InvalidTag:
        return None


def _name_cipher(leaf_key: bytes) -> AESGCM:
    return AESGCM(hmac.digest(leaf_key, NAME_LABEL, hashlib.sha256))


class KeyStore:
    """The folder `keys/` of a workspace (a node's data directory).

    Raises KeyStoreError that names the file when a key is missing, damaged, owned by another user
    or readable by others. With `shared` the keys are in the database, and they sign only while this
    process is the active one.
    """

    def __init__(self, folder: Path, shared: SharedStore | None = None) -> None:
        self.folder = folder
        self.is_shared = shared is not None
        self._files = FolderKeys() if shared is None else SealedKeys(folder, shared)
        self._agent_keys: dict[AgentId, Ed25519PrivateKey] = {}

    @property
    def is_moved(self) -> bool:
        """Whether the folder's keys were moved into the database."""
        return (self.folder / MOVED).exists()

    @property
    def is_used(self) -> bool:
        """Whether a node has run with these keys, or they were invited to a project."""
        return self.handle_key() is not None or self.invitation() is not None

    def known_id(self) -> NodeId | None:
        """The node's id by the certificate in the folder, which stays there after a move."""
        path = self.folder / "node.crt"
        if not path.exists():
            return None
        return node_id_of(_certificate(path, FolderKeys().read(path)))

    def prepare(self) -> None:
        """Create the folder and its sub-folders with mode 0700, or check them."""
        if self.is_moved:
            return
        for part in (
            self.folder,
            *(self.folder / name for name in ("agents", "projects", "kcert")),
        ):
            part.mkdir(mode=0o700, exist_ok=True)
            check_mode(part, 0o700)

    def node(self) -> NodeIdentity:
        """The node's key and self-signed certificate, created on first use.

        A certificate that was lost is not made again, since peers know the node by the old one; see
        `restore_certificate`.
        """
        if not self.is_shared and self.is_moved:
            raise KeyStoreError(
                f"the keys of {self.folder.parent} are in its database, which needs database.dsn "
                "and the cluster key"
            )
        path = self.folder / "node.crt"
        if not self._files.exists(self.folder / "node.key"):
            with nullcontext() if self.is_shared else locked_folder(self.folder):
                self._create_node_key()
        key = self._signing_key(self.folder / "node.key", create=False)
        if not self._files.exists(path):
            raise KeyStoreError(
                f"{path} is missing, and peers identify this node by it; `mnemesh up` restores it "
                "from the database"
            )
        der = _certificate(path, self._files.read(path))
        try:
            matches = certificate_key(der) == public_bytes(key)
        except ValueError as error:
            raise KeyStoreError(f"{path} does not hold an Ed25519 key") from error
        if not matches:
            raise KeyStoreError(f"{path} does not belong to {self.folder / 'node.key'}")
        return NodeIdentity(node_id_of(der), key, der, fingerprint_of(der))

    def _create_node_key(self) -> None:
        """Create the key unless another process was faster; it is written after its certificate."""
        if not self._files.exists(self.folder / "node.key"):
            key = Ed25519PrivateKey.generate()
            certificate = _self_signed(key).public_bytes(serialization.Encoding.PEM)
            self._files.write(self.folder / "node.crt", certificate)
            self._files.write(self.folder / "node.key", _pem(key))

    @property
    def has_lost_certificate(self) -> bool:
        """Whether there is a key without its certificate."""
        return self._files.exists(self.folder / "node.key") and not self._files.exists(
            self.folder / "node.crt"
        )

    def restore_certificate(self, known: Iterable[bytes]) -> None:
        """Restore the node's lost certificate from `known`, the certificates (DER) that peers know.

        If it is not among them, or has expired, a new one is created.
        """
        key = self._signing_key(self.folder / "node.key", create=False)
        now = datetime.now(UTC)
        own = (
            x509.load_der_x509_certificate(each)
            for each in known
            if certificate_key(each) == public_bytes(key)
        )
        valid = (each for each in own if each.not_valid_after_utc > now)
        certificate = next(valid, None) or _self_signed(key)
        self._files.write(
            self.folder / "node.crt", certificate.public_bytes(serialization.Encoding.PEM)
        )

    def check(self) -> None:
        """Raise KeyStoreError for a file with another owner or open to others."""
        for path in sorted(self.folder.rglob("*")):
            check_mode(path, 0o700 if path.is_dir() else 0o600)

    def erasure_key(self) -> Ed25519PrivateKey:
        """Signs erasure certificates and receipts (confirmations of a peer's erasure)."""
        return self._signing_key(self.folder / "erasure.key", create=True)

    def rotate_erasure_key(self) -> None:
        """Replace the erasure key; the old public key is kept, to verify earlier documents."""
        former = dict.fromkeys((*self.former_erasure_keys(), public_bytes(self.erasure_key())))
        self._files.write(self.folder / "erasure.former", b"".join(former))
        self._files.write(self.folder / "erasure.key", _pem(Ed25519PrivateKey.generate()))

    def former_erasure_keys(self) -> list[bytes]:
        """The public keys of replaced erasure keys, oldest first."""
        path = self.folder / "erasure.former"
        data = self._files.read(path) if self._files.exists(path) else b""
        return [data[at : at + 32] for at in range(0, len(data), 32)]

    def rotated_node_key(self) -> tuple[Ed25519PrivateKey, tuple[bytes, ...]] | None:
        """The newest node key and the signed rotations that lead to it; None before the first."""
        path = self.folder / "node.rotated"
        if not self._files.exists(path):
            return None
        try:
            seed, wires = msgspec.msgpack.decode(
                self._files.read(path), type=tuple[bytes, tuple[bytes, ...]]
            )
            return self._files.guard(Ed25519PrivateKey.from_private_bytes(seed)), wires
        except (msgspec.MsgspecError, ValueError) as error:
            raise KeyStoreError(f"{path} is damaged") from error

    def keep_rotated_node_key(self, key: Ed25519PrivateKey, rotations: Sequence[bytes]) -> None:
        """Store both in one file, so that a crash cannot part them."""
        data = msgspec.msgpack.encode((key.private_bytes_raw(), rotations))
        self._files.write(self.folder / "node.rotated", data)

    def guard(self, key: Ed25519PrivateKey) -> Ed25519PrivateKey:
        """A key that signs only when the stored ones do."""
        return self._files.guard(key)

    def ledger_key(self) -> Ed25519PrivateKey:
        """Signs tree heads of the ledger."""
        return self._signing_key(self.folder / "ledger.key", create=True)

    def witness_key(self) -> Ed25519PrivateKey:
        """Cosigns tree heads; used by a standalone witness, which is not a node."""
        return self._signing_key(self.folder / "witness.key", create=True)

    def operator_key(self) -> Ed25519PrivateKey:
        """Signs deletions in a project whose access list names this key as allowed to erase."""
        return self._signing_key(self.folder / "operator.key", create=True)

    def create_agent(self) -> AgentId:
        """Create the key of a new agent of this node; returns the agent's id."""
        return self.keep_agent(Ed25519PrivateKey.generate())

    def keep_agent(self, key: Ed25519PrivateKey) -> AgentId:
        """Store the key of an agent; returns the agent's id. Idempotent."""
        agent_id = agent_id_of(public_bytes(key))
        self._files.write(self._agent_path(agent_id), _pem(key))
        self._files.unlink(self._moving_path(agent_id))
        return agent_id

    def mark_agent_moving(self, agent_id: AgentId) -> None:
        """Rename the key of an agent that moves to another node, so that nothing signs with it.

        Idempotent.
        """
        if self.has_agent(agent_id):
            self._files.rename(self._agent_path(agent_id), self._moving_path(agent_id))

    def moving_agent_key(self, agent_id: AgentId) -> Ed25519PrivateKey | None:
        """The key of an agent that is moving; None after it has arrived."""
        path = self._moving_path(agent_id)
        return self._signing_key(path, create=False) if self._files.exists(path) else None

    def agent(self, agent_id: AgentId) -> Ed25519PrivateKey | None:
        """The key of an agent; None when another node hosts it.

        Parsing a key takes longer than signing. An id has only one key, so it is parsed once.
        """
        path = self._agent_path(agent_id)
        if not self._files.exists(path):
            self._agent_keys.pop(agent_id, None)
            return None
        key = self._agent_keys.get(agent_id)
        if key is None:
            key = self._agent_keys[agent_id] = self._signing_key(path, create=False)
        return key

    def agent_ids(self) -> list[AgentId]:
        """Ids of the agents with a key here, read from the file names."""
        names = (name for name in self.agent_files() if name.endswith(".key"))
        return sorted(bytes.fromhex(name.removesuffix(".key")) for name in names)

    def agent_files(self) -> list[str]:
        """The names of all files with keys of agents, including those that a crash left behind."""
        return self._files.names(self.folder / "agents")

    def has_agent(self, agent_id: AgentId) -> bool:
        """Whether the agent's key is here."""
        return self._files.exists(self._agent_path(agent_id))

    def remove_agent(self, agent_id: AgentId) -> bool:
        """Delete an agent's key, as part of its erasure; False without one.

        Also deletes temporary files of the key that a crash left behind.
        """
        names = [name for name in self.agent_files() if agent_id.hex() in name]
        for name in names:
            self._files.unlink(self.folder / "agents" / name)
        self._agent_keys.pop(agent_id, None)
        return bool(names)

    def create_project(self, project_id: ProjectId) -> Ed25519PrivateKey:
        """The key that signs a project's access list, created on first use."""
        return self._signing_key(self._project_path(project_id), create=True)

    def project(
        self, project_id: ProjectId, public: bytes | None = None
    ) -> Ed25519PrivateKey | None:
        """The first key of a project, or a later one by its `public` key; None without it."""
        path = self._project_path(project_id, public)
        return self._signing_key(path, create=False) if self._files.exists(path) else None

    def keep_project(
        self, project_id: ProjectId, first: Ed25519PrivateKey, newest: Ed25519PrivateKey
    ) -> None:
        """Store the first and the newest key of a project, which are equal until a rotation."""
        self._files.write(self._project_path(project_id), _pem(first))
        if public_bytes(newest) != public_bytes(first):
            self._files.write(self._project_path(project_id, public_bytes(newest)), _pem(newest))

    def handle_key(self) -> bytes | None:
        """The mesh's HMAC key for scope handles; None before a mesh was created or joined."""
        path = self.folder / "handle.key"
        return self._secret(path) if self._files.exists(path) else None

    def own_handle_key(self) -> bytes:
        """The handle key; a node without one is the first of its mesh, and makes it."""
        key = self.handle_key()
        if key is None:
            key = secrets.token_bytes(SECRET_BYTES)
            self.set_handle_key(key)
        return key

    def set_handle_key(self, key: bytes) -> None:
        """Store the mesh's handle key. Raises KeyStoreError when another one is stored."""
        if len(key) != SECRET_BYTES:
            raise KeyStoreError("a handle key has 32 bytes")
        present = self.handle_key()
        if present is not None and present != key:
            raise KeyStoreError("this workspace belongs to another mesh")
        if present is None:
            self._files.write(self.folder / "handle.key", key)

    def change_handle_key(self, key: bytes) -> None:
        """Replace the handle key on a move to another mesh; the caller has replaced all handles."""
        if len(key) != SECRET_BYTES:
            raise KeyStoreError("a handle key has 32 bytes")
        self._files.write(self.folder / "handle.key", key)

    def invitation(self) -> bytes | None:
        """The invitation (the data needed to join a project) that the next start will use."""
        path = self.folder / "invitation.json"
        return self._files.read(path, MAX_INVITATION) if self._files.exists(path) else None

    def keep_invitation(self, data: bytes) -> None:
        """Store an invitation for the next start; it contains the mesh's handle key."""
        self._files.write(self.folder / "invitation.json", data)

    def drop_invitation(self) -> None:
        """Delete the invitation after its use."""
        self._files.unlink(self.folder / "invitation.json")

    def create_leaf_key(self, erasure_id: str) -> bytes:
        """The key for the leaf hashes of an erasure, created before its request commits."""
        path = self._leaf_key_path(erasure_id)
        if self._files.exists(path):
            return self._secret(path)
        key = secrets.token_bytes(SECRET_BYTES)
        self._files.write(path, key)
        return key

    def leaf_key(self, erasure_id: str) -> bytes | None:
        """The leaf key of an erasure, None when it was destroyed or never created."""
        path = self._leaf_key_path(erasure_id)
        return self._secret(path) if self._files.exists(path) else None

    def leaf_key_ids(self) -> list[str]:
        """Erasures that have a leaf key here."""
        return sorted(
            each for each in self._files.names(self.folder / "kcert") if each[:3] == "er_"
        )

    def remove_leaf_key(self, erasure_id: str) -> bool:
        """Destroy a leaf key: its hashes can no longer be matched with record ids."""
        return self._files.unlink(self._leaf_key_path(erasure_id))

    def _agent_path(self, agent_id: AgentId) -> Path:
        return self.folder / f"agents/{agent_id.hex()}.key"

    def _moving_path(self, agent_id: AgentId) -> Path:
        return self._agent_path(agent_id).with_suffix(".left")

    def _project_path(self, project_id: ProjectId, public: bytes | None = None) -> Path:
        rotated = f".{public[:16].hex()}" if public else ""
        return self.folder / "projects" / f"{project_id.hex()}{rotated}.key"

    def _leaf_key_path(self, erasure_id: str) -> Path:
        if not erasure_id.startswith("er_") or not erasure_id[3:].isalnum():
            raise KeyStoreError("not an erasure id")
        return self.folder / "kcert" / erasure_id

    def _signing_key(self, path: Path, *, create: bool) -> Ed25519PrivateKey:
        if create and not self._files.exists(path):
            self._files.write(path, _pem(Ed25519PrivateKey.generate()))
        try:
            key = serialization.load_pem_private_key(self._files.read(path), password=None)
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            raise KeyStoreError(f"{path} is damaged or not a private key") from error
        if not isinstance(key, Ed25519PrivateKey):
            raise KeyStoreError(f"{path} is not an Ed25519 key")
        return self._files.guard(key)

    def _secret(self, path: Path) -> bytes:
        data = self._files.read(path)
        if len(data) != SECRET_BYTES:
            raise KeyStoreError(f"{path} has {len(data)} bytes, expected {SECRET_BYTES}")
        return data


def _certificate(path: Path, pem: bytes) -> bytes:
    try:
        return x509.load_pem_x509_certificate(pem).public_bytes(serialization.Encoding.DER)
    except (ValueError, x509.InvalidVersion) as error:
        raise KeyStoreError(f"{path} is not a certificate") from error


def _pem(key: Ed25519PrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def _self_signed(key: Ed25519PrivateKey) -> x509.Certificate:
    spki = key.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    # A distinct subject for each node: OpenSSL looks trusted certificates up by subject, and equal
    # ones slow each handshake down with the number of peers.
    name = x509.Name(
        [
            x509.NameAttribute(
                NameOID.COMMON_NAME, hashlib.blake2b(spki, digest_size=ID_BYTES).hexdigest()
            )
        ]
    )
    start = datetime.now(UTC) - timedelta(days=30)  # for peers whose clocks are behind
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + timedelta(days=365 * CERTIFICATE_YEARS))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.KeyUsage(
                digital_signature=True,
                content_commitment=False,
                key_encipherment=False,
                data_encipherment=False,
                key_agreement=False,
                key_cert_sign=False,
                crl_sign=False,
                encipher_only=False,
                decipher_only=False,
            ),
            critical=True,
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, algorithm=None)
    )
