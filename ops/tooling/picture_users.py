"""An invented bicycle shop, whose support agent and customers appear in the pictures."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Final

from ops.mesh.nodes import Node

SUPPORT: Final = "support"
USER: Final = "marta@example.org"
PROMPT: Final = "Which tyres should I get for my commute in winter?"
GENERAL: Final = (
    "The workshop is open from Tuesday to Saturday, 9:00 to 18:00.",
    "Unused parts can be returned within 30 days. Refunds take up to five working days.",
    "Studded winter tyres are in stock from November, in widths of 35 and 40 mm.",
)
CHATS: Final = (
    (
        USER,
        "I ride a gravel bike to work every day, about 14 km each way. I live in Tampere.",
        "That is a good distance. How can I help with the bike?",
        "My rear tyre keeps going flat. The frame takes tyres up to 40 mm.",
        "Repeated flats often come from worn rim tape. I have booked a check for Tuesday.",
    ),
    (
        "jonas@example.org",
        "Order 58213 arrived without the mudguard bolts.",
        "I am sorry about that. A set of bolts leaves our warehouse today.",
    ),
    (
        USER,
        "I'm allergic to latex, so I need grips without it. Please keep your answers short.",
        "Our cork grips have no latex. They cost 19 euros.",
    ),
    (
        "priya.raghunathan@example.com",
        "I have two children and need a cargo bike that fits in a lift.",
        "Our shortest model is 186 cm long and can stand on its rear rack.",
    ),
    (
        "customer-20417",
        "How long does a refund take?",
        "Up to five working days after the parcel reaches us.",
    ),
    (
        USER,
        "The new rim tape did the trick, thanks. I prefer to pick up orders at the shop.",
        "Good to hear. I will mark your orders for pickup.",
    ),
)
"""Each has a user and their conversation, the oldest first."""


def fill_support(node: Node) -> None:
    """Create the support agent with its general memories and its customers' sessions."""
    node.api.post("/api/agents", {"name": SUPPORT})
    for text in GENERAL:
        written = datetime.now(UTC) - timedelta(days=40)
        body = {"agent_id": SUPPORT, "content": text, "created_at": written.isoformat()}
        node.api.post("/api/memory/remember", body)
    for number, (user, *turns) in enumerate(CHATS):
        begun = datetime.now(UTC) - timedelta(hours=3 ** (len(CHATS) - number - 1))
        session = {"agent_id": SUPPORT, "user_id": user, "session": f"ticket-{4101 + number}"}
        messages = [
            {
                "role": "assistant" if position % 2 else "user",
                "content": text,
                "created_at": (begun + timedelta(minutes=position)).isoformat(),
            }
            for position, text in enumerate(turns)
        ]
        node.api.post("/api/sessions/append", session | {"messages": messages})
        node.api.post("/api/sessions/end", session | {"captured_at": messages[-1]["created_at"]})
