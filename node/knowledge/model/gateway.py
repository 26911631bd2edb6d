"""The only way from stored texts to the language model.

Right before each request, one transaction checks that every source may still be sent, charges the
token budget and records the provider for erasure certificates. A crash can thus overstate what was
spent or sent, but never understate it.

Ollama shortens a request that exceeds its context, and only its count of tokens shows that. So
after a count that looks like such a limit, a longer request is sent, whose count must be higher.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

import trio

from mnemesh.scrub import scrub
from node.config.secret_store import with_secret
from node.config.sections import LanguageModelSection
from node.knowledge.model.errors import (
    BadAnswer,
    BudgetSpent,
    CutOff,
    ModelGaveUp,
    ModelUnavailable,
    RequestShortened,
    UnexplainedRefusal,
)
from node.knowledge.model.prompt import Answer, Task, known_label
from node.memory.context import WriteContext
from storage.errors import Conflict, InvalidInput
from storage.model import Memory, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.knowledge import model_inputs
from storage.rows.knowledge.model_inputs import Sendable
from storage.rows.privacy import providers

if TYPE_CHECKING:
    from node.knowledge.model.client import Completion, Dialect

ACTOR: Final = "language-model"
BYTES_PER_TOKEN: Final = 3
"""For estimates; English has about four."""
CONTEXT_STEP_TOKENS: Final = 1_024
"""A usual context, and half of one, is a multiple of this."""
KEPT_TOKENS: Final = 8
"""The most by which a shortened request differs from such a length."""
PADDING: Final = "\n\n(This is the end of the texts.)"
_DialectKey: TypeAlias = tuple[str | None, str | None, int]
"""Server, model and limit of output tokens: a new limit lets a model think again."""


class SourceChanged(Conflict):
    """A text was changed or withdrawn while the language model was about to read it."""

    code = "source_changed"


class LanguageModel:
    """The configured model. Its settings are read for each request, so a reload applies at once."""

    def __init__(
        self, context: WriteContext, settings: Callable[[], LanguageModelSection], secrets: Path
    ) -> None:
        self.context = context
        self.settings = settings
        self.has_answered = False
        """Set by each usable answer; the worker clears it."""
        self._secrets = secrets
        self._dialects: dict[_DialectKey, Dialect] = {}

    def sendable(self) -> Sendable:
        """Which memories the settings allow to send now."""
        settings = self.settings()
        agents = self.context.agents
        named = {each.id for name in settings.agents if (each := agents.find(name))}
        return Sendable(
            [each.id for each in agents.all() if each.id in named or not settings.agents]
            if settings.is_on
            else [],
            [Visibility.GLOBAL, Visibility.PRIVATE] if settings.private else [Visibility.GLOBAL],
            self.context.now(),
            bool(settings.profiles),
        )

    def check_on(self) -> None:
        """Raises InvalidInput unless a model is configured."""
        if not self.settings().is_on:
            raise InvalidInput(
                "no language model is configured; set language_model.base_url and model"
            )

    async def read(self, ids: Sequence[MemoryId]) -> list[Memory]:
        """Those of the memories that may be sent, in the given order."""
        return await self.context.db.read(model_inputs.sendable, self.sendable(), ids)

    async def spent_today(self) -> int:
        """Tokens used since midnight UTC."""
        return await self.context.db.read(providers.tokens_spent, self.context.now().date())

    async def ask(
        self, task: Task, lines: Sequence[str], sources: Sequence[Memory], known: Sequence[str] = ()
    ) -> Answer:
        """The answer to numbered `lines`, which follow the lines of `known` claims.

        Neither may have stored text but that of `sources`. Raises SourceChanged, BudgetSpent,
        ModelUnavailable and BadAnswer.
        """
        from node.knowledge.model.client import Dialect, complete  # imports an HTTP client

        labelled = [(known_label(number), line) for number, line in enumerate(known, 1)]
        labelled += [(str(number), line) for number, line in enumerate(lines, 1)]
        text = "\n".join(f"[{label}] {scrub(line)}" for label, line in labelled)
        size = len((task.system_message() + text).encode()) // BYTES_PER_TOKEN
        db = self.context.db
        on_trial: dict[_DialectKey, Dialect] = {}
        suspected_limit = 0
        while True:
            settings = self.settings()
            day = self.context.now().date()
            key = (settings.base_url, settings.model, settings.max_output_tokens)
            dialect = on_trial.get(key) or self._dialects.setdefault(key, Dialect())
            environ = await trio.to_thread.run_sync(
                with_secret, os.environ, settings.api_key_env, self._secrets
            )
            reserved = size + settings.max_output_tokens
            await db.transact(_admit, settings, self.sendable(), sources, reserved)
            try:
                done = await complete(settings, environ, dialect, task, text)
            except (ModelUnavailable, BadAnswer) as error:
                if not isinstance(error, ModelGaveUp | CutOff):  # which may have been billed
                    await db.transact(providers.spend_tokens, day, -reserved)
                is_unexplained = isinstance(error, UnexplainedRefusal)
                if is_unexplained and (simpler := dialect.with_simpler_format(task)):
                    on_trial[key] = simpler
                    continue
                raise
            used = 0 if done is None else done.tokens or size + len(done.text) // BYTES_PER_TOKEN
            await db.transact(providers.spend_tokens, day, used - reserved)
            if done is None or done.should_repeat:
                continue
            self._dialects |= on_trial
            if 0 < done.prompt_tokens <= suspected_limit:
                raise RequestShortened(done.prompt_tokens)
            if suspected_limit or not _looks_like_limit(done.prompt_tokens):
                return self._parsed(task, done)
            suspected_limit = done.prompt_tokens
            text += PADDING

    def _parsed(self, task: Task, done: Completion) -> Answer:
        try:
            answer = task.parse(done.text)
        except BadAnswer as error:
            raise done.fault or error from None
        self.has_answered = True
        return answer


def _looks_like_limit(tokens: int) -> bool:
    nearest = round(tokens / CONTEXT_STEP_TOKENS) * CONTEXT_STEP_TOKENS
    return nearest > 0 and abs(tokens - nearest) <= KEPT_TOKENS


async def _admit(
    tx: Tx, settings: LanguageModelSection, rule: Sendable, sources: Sequence[Memory], tokens: int
) -> None:
    if len({(each.project_id, each.user_id) for each in sources}) != 1:
        raise InvalidInput("one request cannot have the texts of several projects or users")
    if len({each.agent_id for each in sources if each.visibility is not Visibility.GLOBAL}) > 1:
        raise InvalidInput("one request cannot have the private texts of several agents")
    if await providers.spend_tokens(tx, rule.now.date(), tokens) > settings.daily_tokens:
        raise BudgetSpent(
            f"the request needs up to {tokens} tokens, more than is left of today's "
            f"language_model.daily_tokens ({settings.daily_tokens})"
        )
    await providers.add(tx, settings.base_url or "", f"language model {settings.model}")
    now = await model_inputs.sendable(tx, rule, [each.id for each in sources])
    state = attrgetter("id", "content", "visibility")
    if {*map(state, now)} != {*map(state, sources)}:
        raise SourceChanged
