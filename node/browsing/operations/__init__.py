"""The operations with which an agent looks around."""
