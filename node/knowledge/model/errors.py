"""Failures of the language model. None quotes the server, whose messages may echo a text."""

from __future__ import annotations

from storage.errors import Unavailable


class ModelUnavailable(Unavailable):
    """The language model cannot be reached, is busy, or refuses the configuration."""

    code = "model_unavailable"

    def __init__(self, message: str, wait_s: float | None = None) -> None:
        super().__init__(message)
        self.wait_s = wait_s


class ModelGaveUp(ModelUnavailable):
    """The language model timed out or failed while it worked on a request."""

    code = "model_gave_up"


class ModelMisconfigured(ModelUnavailable):
    """The language model's server refuses the key, the model's name or another setting."""


class BadAnswer(Unavailable):
    """The language model refused a request, or its answer cannot be used."""

    code = "model_bad_answer"


class UnclearFault(BadAnswer):
    """A failure that either this request's text or a setting can cause."""


class UnexplainedRefusal(UnclearFault):
    """The server refused a request without naming a cause, which may be the answer's schema."""


class CutOff(UnclearFault):
    """The language model has used up `max_output_tokens`, with its reasoning or its answer."""

    def __init__(self, limit: int) -> None:
        super().__init__(
            "the language model's answer was cut off; raise language_model.max_output_tokens, "
            "which includes its reasoning, or the context length on its server"
        )
        self.limit = limit


class RequestShortened(UnclearFault):
    """The server has dropped a part of a request, since its context is too short."""

    def __init__(self, tokens: int) -> None:
        super().__init__(
            f"the language model's server read only {tokens} tokens of a request; raise its "
            "context length, in Ollama with OLLAMA_CONTEXT_LENGTH"
        )


class BudgetSpent(Unavailable):
    """Today's `language_model.daily_tokens` do not cover the request."""

    code = "model_budget_spent"
