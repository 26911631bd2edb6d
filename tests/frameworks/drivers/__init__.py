"""How each framework runs the agents of `test_scenarios.py`, set up as in the manual.

A driver is a module with these names:

- `run(part, said, stream=False)` lets an agent answer in a new chat, and returns its answer.
- `RUN_METHOD` is the class and the name of a method through which `run` passes on its user.
- `HOLDS_STATE` says whether the adapter holds the framework's own state.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

REASONING = "Let me ponder this"


@dataclass
class Part:
    """An agent of a scenario, with the script of its model and the prompts that the model got.

    With `tool_output` the model calls a tool first, and with `helper` it passes the request on.
    """

    client: object
    answer: str = "Noted"
    user_id: str | None = None
    tool_output: str | None = None
    helper: Part | None = None
    options: dict = field(default_factory=dict)  # of the adapter
    context: str | None = None  # in place of one that the program itself would ask the node for
    on_prompt: Callable[[], object] = lambda: None  # called before the model replies
    prompts: list[str] = field(default_factory=list)

    def hear(self, prompt):
        """Record a prompt; returns whether the model calls its tool before it answers."""
        self.prompts.append(prompt)
        self.on_prompt()
        return len(self.prompts) == 1 and bool(self.tool_output or self.helper)

    def ask_context(self, said, **options):
        """For a framework whose program puts the context into the prompt."""
        if self.context is not None:
            return self.context
        return self.client.context(said, 2_000, user_id=self.user_id, **options).text

    def pieces(self):
        """The answer as a model streams it, cut within its words."""
        return [self.answer[at : at + 7] for at in range(0, len(self.answer), 7)]
