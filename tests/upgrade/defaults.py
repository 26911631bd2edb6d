"""What calls without any safety option have stored on the node `a`, from 0.9 on.

Each case has an agent of its own, outside any project. `record_defaults.py` stores them. The
password is made up.
"""

from __future__ import annotations

PASSWORD = "Tr0ub4dor&3x"
PRIVATE_TEXT = "my landlord is suing me"

# Sessions that were not scrubbed

PASSWORD_MESSAGE = f"The export fails, although the database password is {PASSWORD}"
PRIVATE_MESSAGE = f"Send the invoice to my office. <private>{PRIVATE_TEXT}</private> Thank you."
HISTORY = (
    {"role": "user", "content": "Which port does the report server use?"},
    {"role": "assistant", "content": "It listens on port 8443."},
    {"role": "user", "content": PASSWORD_MESSAGE},
    {"role": "assistant", "content": "The account was locked, and I have unlocked it."},
    {"role": "user", "content": PRIVATE_MESSAGE},
    {"role": "assistant", "content": "The invoice will go to your office."},
)
"""The messages of both sessions. After each exchange, `append_turns` got the history so far."""
UNSCRUBBED_SESSION = {"agent_id": "helpdesk", "user_id": "ulla", "session": "unscrubbed"}
FORGOTTEN_SESSION = {"agent_id": "helpdesk", "user_id": "frank", "session": "password forgotten"}
"""Its turn with `PASSWORD_MESSAGE` was then forgotten."""

# An imported chat

IMPORTER = "archivist"
CHATGPT_EXPORT = "conversations.json"
"""A file in the archive's `home`, which was imported with no option but `--agent`."""
CHATGPT_CONVERSATION = "6f1d2c3b-backups"
CHATGPT_MESSAGES = (
    {"role": "user", "content": "How do I schedule a nightly backup?"},
    {"role": "assistant", "content": "Add a cron job that runs pg_dump."},
    {"role": "user", "content": f"Write the job for me, the database password is {PASSWORD}"},
    {"role": "assistant", "content": "Put it into a file that only you can read."},
)

# Agents with and without users

WITHOUT_USERS = "almanac"
"""An agent that has never been called for a user."""
WITHOUT_USERS_NOTES = ("High tide is at six", "The moon is full on Friday")

WITH_ERASED_USER = "kiosk"
"""An agent whose only user was erased. It has no general memory."""
ERASED_USER = "edith"
ERASED_NOTE = "I buy the crossword magazine every week"

WITH_USERS = "concierge"
"""An agent with a user's note and a general note of each visibility."""
GUEST = "greta"
GUEST_NOTE = "I would like a room that faces the garden"
GENERAL_NOTES = {
    "private": "Rooms that face the garden may be discounted by a third",
    "global": "Rooms that face the garden have a balcony",
}
