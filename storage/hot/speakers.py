"""Who speaks in the residents, so that a question can name them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from storage.model import Resident
from storage.text.languages import name_words
from storage.users import UserId


class Speakers:
    """The speakers by the words of their names. Not thread-safe: guarded by the graph's lock."""

    def __init__(self) -> None:
        self._classes: dict[str, Counter[int]] = {}
        """For each speaker, the number of general residents in each access class."""
        self._by_word: dict[str, set[str]] = {}
        self._of_users: dict[UserId, dict[tuple[str, int], int]] = {}
        """For each user, the number of residents by speaker and access class."""

    def __bool__(self) -> bool:
        return bool(self._classes or self._of_users)

    def add(self, memory: Resident, access_class: int) -> None:
        """Count a resident."""
        if memory.details is None or not (who := memory.details.who):
            return
        if (user_id := memory.details.user_id) is not None:
            own = self._of_users.setdefault(user_id, {})
            own[who, access_class] = own.get((who, access_class), 0) + 1
            return
        if who not in self._classes:
            self._classes[who] = Counter()
            for word in name_words(who):
                self._by_word.setdefault(word, set()).add(who)
        self._classes[who][access_class] += 1

    def remove(self, memory: Resident, access_class: int) -> None:
        """Undo `add`; nothing of the memory stays."""
        if memory.details is None or not (who := memory.details.who):
            return
        if (user_id := memory.details.user_id) is not None:
            own = self._of_users[user_id]
            if left := own.pop((who, access_class)) - 1:
                own[who, access_class] = left
            elif not own:
                del self._of_users[user_id]
            return
        classes = self._classes[who]
        classes[access_class] -= 1
        if not classes[access_class]:
            del classes[access_class]
        if not classes:
            del self._classes[who]
            for word in set(name_words(who)):
                self._by_word[word].remove(who)
                if not self._by_word[word]:
                    del self._by_word[word]

    def named(self, words: Iterable[str]) -> Iterator[tuple[str, Iterable[int]]]:
        """The speakers with one of these words in their name, each with its access classes."""
        for word in self._by_word.keys() & words:
            for who in self._by_word[word]:
                yield who, self._classes[who]

    def named_of(self, user_id: UserId, words: Iterable[str]) -> list[tuple[str, int]]:
        """As `named` among the residents of a user, once for each access class."""
        wanted = set(words)
        own = self._of_users.get(user_id, ())
        return [(who, number) for who, number in own if not wanted.isdisjoint(name_words(who))]
