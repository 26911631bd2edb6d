"""The stored identities of agents and peers; `storage.identity` has the cryptography."""
