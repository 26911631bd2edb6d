"""Encrypted backups: the keyring, the files, and the rows of each owner."""
