"""Wraps a framework's methods, for what none of its extension points passes on to a memory.

An adapter applies its patches when it is created, so that an import changes nothing. Tracers wrap
the same methods. wrapt binds whichever wrapper is beneath, so the order does not matter.

A tracer that stops puts back the method that it once found, and thereby removes later wrappers:

| the wrapper is removed by           | it is put back           | runs in between     |
|-------------------------------------|--------------------------|---------------------|
| OpenTelemetry's `uninstrument()`    | before that call returns | do not exist        |
| anything else                       | at an adapter's next use | may have lost users |

A run that has lost its user looks like one for nobody, and nothing tells when it ends. From then
on, adapters therefore store for nobody only inside `without_user`. See `cause_of_lost_users`.
"""

from __future__ import annotations

import inspect
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from importlib import metadata
from pkgutil import resolve_name
from typing import Any, Final, TypeAlias

import wrapt

from mnemesh.adapters.common import warn

Wrapper: TypeAlias = Callable[[Callable[..., Any], Any, tuple[Any, ...], dict[str, Any]], Any]
"""As in wrapt, it gets the bound method, its object, and the other arguments."""

INSTRUMENTORS: Final = "opentelemetry.instrumentation.instrumentor"
USER_IS_LOST: Final = (
    "a run cannot pass its user on to the agents that it calls, and while runs have users of their "
    "own, adapters refuse to store without a user"
)

_LOCK: Final = threading.RLock()
_applied: tuple[Patches, ...] = ()


class _BoundWrapper(wrapt.BoundFunctionWrapper):  # type: ignore[type-arg]
    @property
    def __func__(self) -> Any:
        """CrewAI calls this for an agent with A2A. wrapt's would be the function without us."""
        if self._self_instance is None:
            raise AttributeError("__func__")
        return self._self_parent.__get__(None, type(self._self_instance))


class _MethodWrapper(wrapt.FunctionWrapper):  # type: ignore[type-arg]
    __bound_function_wrapper__ = _BoundWrapper


@dataclass(eq=False)
class Patch:
    """A wrapper for one method, which `target` names as in `crewai:Agent.kickoff`."""

    target: str
    wrapper: Wrapper
    loss: str = USER_IS_LOST
    """What happens if the framework has no such method."""
    is_optional: bool = False
    """Whether some versions lack the whole class, so that nothing can run through it."""
    is_missing: bool = False
    _owner: Any = None
    _last_seen: object = None

    def __post_init__(self) -> None:
        module, _, path = self.target.partition(":")
        owner, _, self._name = path.rpartition(".")
        self._owner_name = f"{module}:{owner}"

    def apply(self) -> None:
        try:
            self._owner = resolve_name(self._owner_name)
        except (ImportError, AttributeError):
            self.is_missing = not self.is_optional
            return
        self._wrap()

    def has_changed(self) -> bool:
        """Whether somebody has replaced the method since it was last looked at."""
        return self._owner is not None and vars(self._owner).get(self._name) is not self._last_seen

    def mend(self) -> bool:
        """Wrap the method again if necessary. Returns whether calls have bypassed the wrapper."""
        layers = [*_layers_of(inspect.getattr_static(self._owner, self._name, None))]
        if any(getattr(each, "_self_wrapper", None) == self._call for each in layers):
            self._last_seen = vars(self._owner).get(self._name)
            return False
        self._wrap()
        # Another library's function, such as a mock, does not show whether it calls the wrapper.
        innermost_module = getattr(layers[-1], "__module__", None) or ""
        return innermost_module.startswith(self.target.partition(":")[0].partition(".")[0])

    def _wrap(self) -> None:
        method = inspect.getattr_static(self._owner, self._name, None)
        self.is_missing = method is None
        if method is not None:
            setattr(self._owner, self._name, _MethodWrapper(method, self._call))
        self._last_seen = vars(self._owner).get(self._name)

    def _call(self, method: Any, owner: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if owner is None and inspect.isclass(self._owner):  # a library has not bound our wrapper
            owner, args = args[0], args[1:]
            method = method.__get__(owner, type(owner))
        return self.wrapper(method, owner, args, kwargs)


class Patches:
    """The patches for the framework that is installed as `package`."""

    def __init__(self, package: str, patches: Iterable[Patch]) -> None:
        self._package = package
        self._patches = tuple(patches)
        self._has_users = False
        self._bypassed: Patch | None = None

    def apply(self, *, has_users: bool = False) -> None:
        """Call it for each new adapter, which `has_users` if a run may get its user from it."""
        global _applied
        with _LOCK:
            if self not in _applied:
                for patch in self._patches:
                    patch.apply()
                    self._warn_if_missing(patch)
                _applied = (*_applied, self)
            if INSTRUMENTORS in sys.modules and _TRACERS not in _applied:
                _TRACERS.apply()  # one that starts later finds our wrappers, and puts them back
            self.mend()
            self._has_users |= has_users

    def mend(self, *, is_in_time: bool = False) -> None:
        """Put back removed wrappers. `is_in_time`: no run has begun since their removal."""
        if not any(patch.has_changed() for patch in self._patches):
            return
        with _LOCK:
            for patch in filter(Patch.has_changed, self._patches):
                was_bypassed = patch.mend() and not is_in_time
                self._warn_if_missing(patch)
                if was_bypassed and self._has_users and patch.loss == USER_IS_LOST:
                    self._bypassed = patch
                    self.warn(
                        f"has run without our wrapper of {patch.target}, which a library removed",
                        "adapters now refuse to store without a user",
                    )

    def cause_of_lost_users(self) -> str | None:
        if not self._has_users:
            return None
        if self._bypassed is not None:
            return f"another library has removed our wrapper of {self._bypassed.target}"
        for patch in self._patches:
            if patch.is_missing and patch.loss == USER_IS_LOST:
                return f"{self._release()} has no {patch.target}"
        return None

    def warn(self, finding: str, loss: str) -> None:
        """Log what this version of the framework does differently."""
        warn(f"{self._release()} {finding}, so {loss}")

    def _warn_if_missing(self, patch: Patch) -> None:
        if patch.is_missing:
            self.warn(f"has no {patch.target}", patch.loss)

    def _release(self) -> str:
        try:
            return f"{self._package} {metadata.version(self._package)}"
        except metadata.PackageNotFoundError:  # as in a frozen application
            return f"this version of {self._package}"


def mend_patches() -> None:
    """Put back the wrappers that have been removed, in all frameworks."""
    for patches in _applied:
        patches.mend()


def cause_of_lost_users() -> str | None:
    """Why a run in this process may have failed to pass on its user, if one may have."""
    return next(filter(None, (patches.cause_of_lost_users() for patches in _applied)), None)


def _layers_of(method: object) -> Iterator[object]:
    """A method, what it wraps, and so on."""
    yield method
    while (method := getattr(method, "__wrapped__", None)) is not None:
        yield method


def _mending(uninstrument: Callable[..., Any], _: Any, args: Any, kwargs: Any) -> Any:
    with _LOCK:
        mend_patches()  # a wrapper that is gone already was not removed by this call
        try:
            return uninstrument(*args, **kwargs)
        finally:
            for patches in _applied:
                patches.mend(is_in_time=True)


_TRACERS: Final = Patches(
    "opentelemetry-instrumentation",
    [
        Patch(
            f"{INSTRUMENTORS}:BaseInstrumentor.uninstrument",
            _mending,
            loss="adapters may refuse to store without a user after a tracer has stopped",
        )
    ],
)
