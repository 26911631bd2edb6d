"""The public names of `mnemesh.client`."""

from mnemesh.client.async_client import AsyncClient
from mnemesh.client.blocking import BlockingClient, BlockingProject, Deliveries
from mnemesh.client.client import Client, Subscription, open_client
from mnemesh.client.conversations import (
    Conversation,
    conversation,
    current_conversation,
    without_user,
)
from mnemesh.client.drafts import item_draft
from mnemesh.client.exceptions import (
    ClientError,
    Closed,
    InvalidArgument,
    NodeUnavailable,
    ProtocolError,
    Refused,
    SpoolFull,
    UserRequired,
)
from mnemesh.client.imported_files import ImportedFiles
from mnemesh.client.projects import Project
from mnemesh.client.prompts import with_context
from mnemesh.client.recall_filters import filters
from mnemesh.client.results import (
    Answer,
    Deleted,
    Delivery,
    Forgotten,
    FoundMany,
    HistoryEntry,
    Hit,
    ItemRecord,
    ListedPage,
    MemoryRecord,
    Outcome,
    Remembered,
    Removal,
    StoredConversation,
)
from mnemesh.client.values import (
    ItemDraft,
    MemoryChanges,
    MemoryDraft,
    RecallFilters,
)

__all__ = [
    "Answer",
    "AsyncClient",
    "BlockingClient",
    "BlockingProject",
    "Client",
    "ClientError",
    "Closed",
    "Conversation",
    "Deleted",
    "Deliveries",
    "Delivery",
    "Forgotten",
    "FoundMany",
    "HistoryEntry",
    "Hit",
    "ImportedFiles",
    "InvalidArgument",
    "ItemDraft",
    "ItemRecord",
    "ListedPage",
    "MemoryChanges",
    "MemoryDraft",
    "MemoryRecord",
    "NodeUnavailable",
    "Outcome",
    "Project",
    "ProtocolError",
    "RecallFilters",
    "Refused",
    "Remembered",
    "Removal",
    "SpoolFull",
    "StoredConversation",
    "Subscription",
    "UserRequired",
    "conversation",
    "current_conversation",
    "filters",
    "item_draft",
    "open_client",
    "with_context",
    "without_user",
]
