"""TLS 1.3 contexts that admit pinned, self-signed node certificates.

There is no certificate authority; each project's signed member list pins its nodes' certificates.
OpenSSL would also accept a leaf issued by a pinned certificate that claims to be an authority, so
`PinnedCertificates.peer` must check the fingerprint after every handshake. Validity times are
checked then too, with a day of tolerance, so that the peer receives the reason. Private keys are
never written to a file system unencrypted.
"""

from __future__ import annotations

import os
import secrets
import ssl
import tempfile
from collections.abc import Iterable
from datetime import datetime, timedelta
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.x509.oid import SignatureAlgorithmOID

from gossip.wire.field_limits import MAX_CERTIFICATE
from storage.errors import InvalidInput
from storage.identity.keyring import NodeIdentity, fingerprint_of, node_id_of
from storage.model import NodeId

CLOCK_ALLOWANCE = timedelta(days=1)
_NO_CHECK_TIME = 0x200000  # OpenSSL's X509_V_FLAG_NO_CHECK_TIME
_UNREADABLE = (
    ValueError,
    TypeError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.ExtensionNotFound,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


class CertificateRefused(InvalidInput):
    """The certificate cannot be pinned."""

    code = "certificate_refused"


@lru_cache(maxsize=2_048)  # a list of members is checked on arrival, and again to pin it
def check_admissible(certificate_der: bytes) -> NodeId:
    """The node id of a certificate that can be pinned.

    It must be X.509 v3 of at most 2 KiB, Ed25519, signed by its own key, CA:FALSE, with a key usage
    for signatures but not for certificates. Validity times are not checked. Raises
    CertificateRefused.
    """
    if len(certificate_der) > MAX_CERTIFICATE:
        raise CertificateRefused(f"a certificate of more than {MAX_CERTIFICATE} bytes")
    try:
        certificate = x509.load_der_x509_certificate(certificate_der)
        key = certificate.public_key()
        extensions = certificate.extensions
        constraints = extensions.get_extension_for_class(x509.BasicConstraints).value
        usage = extensions.get_extension_for_class(x509.KeyUsage).value
    except _UNREADABLE as error:
        raise CertificateRefused("no readable version 3 certificate of a leaf") from error
    algorithm = certificate.signature_algorithm_oid
    if not isinstance(key, Ed25519PublicKey) or algorithm != SignatureAlgorithmOID.ED25519:
        raise CertificateRefused("the key or the signature is not Ed25519")
    if constraints.ca or usage.key_cert_sign:
        raise CertificateRefused("the certificate claims to be an authority")
    if not usage.digital_signature:
        raise CertificateRefused("the certificate's key may not sign")
    try:
        key.verify(certificate.signature, certificate.tbs_certificate_bytes)
    except InvalidSignature as error:
        raise CertificateRefused("the certificate is not signed by its own key") from error
    if certificate.issuer != certificate.subject:
        raise CertificateRefused("the certificate names another issuer")
    return node_id_of(certificate_der)


def validity_fault(certificate_der: bytes, now: datetime) -> str | None:
    """`certificate_expired`, `certificate_not_yet_valid` or None, with a day of tolerance."""
    certificate = x509.load_der_x509_certificate(certificate_der)
    if now - CLOCK_ALLOWANCE > certificate.not_valid_after_utc:
        return "certificate_expired"
    if now + CLOCK_ALLOWANCE < certificate.not_valid_before_utc:
        return "certificate_not_yet_valid"
    return None


def server_context(identity: NodeIdentity, admitted: Iterable[bytes]) -> ssl.SSLContext:
    """The listener's context: TLS 1.3, requires a client certificate from `admitted` (DER).

    Session tickets are disabled, since a removed peer could otherwise resume its session.
    """
    context = _context(ssl.PROTOCOL_TLS_SERVER, identity, admitted)
    context.num_tickets = 0
    return context


def open_context(identity: NodeIdentity) -> ssl.SSLContext:
    """A listener's context without client certificates, for callers that sign what they send."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.num_tickets = 0
    _load_own(context, identity)
    return context


def client_context(identity: NodeIdentity, pinned: Iterable[bytes]) -> ssl.SSLContext:
    """The dialer's context; see `server_context`."""
    return _context(ssl.PROTOCOL_TLS_CLIENT, identity, pinned)


class PinnedCertificates:
    """The pinned certificates of peers, and the server and client contexts that trust them.

    The contexts are built on first use and shared by all connections. New certificates are added
    to them; a removal rebuilds them, which takes 0.4 s at 1,000 certificates. A node may have
    several certificates for one key. Not thread-safe.
    """

    def __init__(self, identity: NodeIdentity, certificates: Iterable[bytes] = ()) -> None:
        self._identity = identity
        self._certificates: dict[bytes, bytes] = {}
        self._nodes: dict[bytes, NodeId] = {}
        self._server: ssl.SSLContext | None = None
        self._client: ssl.SSLContext | None = None
        self.replace(certificates)

    @property
    def identity(self) -> NodeIdentity:
        return self._identity

    @property
    def server(self) -> ssl.SSLContext:
        """The current server context; read it again for each connection."""
        if self._server is None:
            self._server = server_context(self._identity, self._certificates.values())
        return self._server

    @property
    def client(self) -> ssl.SSLContext:
        """The current client context; read it again for each connection."""
        if self._client is None:
            self._client = client_context(self._identity, self._certificates.values())
        return self._client

    @property
    def nodes(self) -> frozenset[NodeId]:
        return frozenset(self._nodes.values())

    def replace(self, certificates: Iterable[bytes]) -> frozenset[NodeId]:
        """Pin exactly these DER certificates, without this node's own; returns the removed nodes.

        Raises CertificateRefused and changes nothing when one of them cannot be pinned.
        """
        wanted: dict[bytes, bytes] = {}
        nodes: dict[bytes, NodeId] = {}
        for certificate in certificates:
            fingerprint = fingerprint_of(certificate)
            node = self._nodes.get(fingerprint) or check_admissible(certificate)
            if node != self._identity.node_id:
                wanted[fingerprint] = certificate
                nodes[fingerprint] = node
        removed = self.nodes - frozenset(nodes.values())
        before = self._certificates
        self._certificates = wanted
        self._nodes = nodes
        if before.keys() - wanted.keys():
            self._server = self._client = None
        elif new := [wanted[each] for each in wanted.keys() - before.keys()]:
            for context in filter(None, (self._server, self._client)):
                context.load_verify_locations(cadata=b"".join(new))
        return removed

    def peer(self, certificate_der: bytes | None) -> NodeId | None:
        """The node id for a certificate presented in a handshake; None if it is not pinned."""
        if certificate_der is None:
            return None
        return self._nodes.get(fingerprint_of(certificate_der))


def _context(side: int, identity: NodeIdentity, pins: Iterable[bytes]) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    # Without partial chains OpenSSL knows only one certificate of each key.
    context.verify_flags |= ssl.VerifyFlags(_NO_CHECK_TIME) | ssl.VERIFY_X509_PARTIAL_CHAIN
    trusted = b"".join(pins)
    if trusted:
        context.load_verify_locations(cadata=trusted)
    _load_own(context, identity)
    return context


def _load_own(context: ssl.SSLContext, identity: NodeIdentity) -> None:
    """Load this node's key and certificate; `ssl` only accepts them as a file.

    On Linux the file is in memory. Elsewhere it is a temporary file, with the key encrypted by a
    password that only this call knows.
    """
    certificate = ssl.DER_cert_to_PEM_cert(identity.certificate_der).encode("ascii")

    def pem(encryption: serialization.KeySerializationEncryption) -> bytes:
        encoding = serialization.Encoding.PEM
        layout = serialization.PrivateFormat.PKCS8
        return identity.private_key.private_bytes(encoding, layout, encryption) + certificate

    memfd_create = getattr(os, "memfd_create", None)
    if memfd_create is None:
        password = secrets.token_hex(32).encode("ascii")
        with tempfile.NamedTemporaryFile(prefix="mnemesh-") as temporary:
            temporary.write(pem(serialization.BestAvailableEncryption(password)))
            temporary.flush()
            context.load_cert_chain(temporary.name, password=password)
        return
    descriptor = memfd_create("mnemesh-node")
    with os.fdopen(descriptor, "wb") as file:
        file.write(pem(serialization.NoEncryption()))
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{descriptor}")
