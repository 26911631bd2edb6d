"""Which memories of the hot graph one viewer may see, by access class.

An access class groups memories with the same agent, project, kind and visibility. A viewer's rights
are evaluated once per class and kept in a mask, so that a search reads one byte for each neighbour
instead of its record.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from storage.hot.residents import AccessClasses
from storage.model import Resident
from storage.users import UserId


class AccessMask:
    """What one viewer may see, as an array over the access classes of a graph.

    `is_visible` is called once for each new class, with a resident of that class that does not
    expire, while the graph's lock is held: it must not call the graph.
    """

    def __init__(self, is_visible: Callable[[Resident], bool]) -> None:
        self._is_visible = is_visible
        self._epoch = 0  # changes when the list of classes is compacted
        self._seen = 0
        self._mask: NDArray[np.int8] = np.zeros(0, np.int8)

    def of(self, classes: AccessClasses) -> NDArray[np.int8]:
        """Whether the viewer sees each class, by its number; evaluates new classes first."""
        if self._epoch != classes.epoch:
            self._epoch = classes.epoch
            self._seen = 0
        if self._seen < len(classes.added):
            if len(self._mask) < len(classes.by_number):
                larger = np.zeros(2 * len(classes.by_number), np.int8)
                larger[: len(self._mask)] = self._mask
                self._mask = larger
            for number in classes.added[self._seen :]:
                access_class = classes.by_number[number]
                if access_class is not None:
                    self._mask[number] = self._is_visible(access_class.unexpired())
            self._seen = len(classes.added)
        return self._mask


class UserMask(AccessMask):
    """What a viewer may see for one user. Cheap to create, since all users share both masks.

    `of` covers only the general memories, so code that knows no users never shows one's.
    `personal` has the values for the rows of this user, which `Searcher` lists.
    """

    def __init__(self, general: AccessMask, personal: AccessMask, user_id: UserId) -> None:
        self._general = general
        self.personal = personal
        self.user_id = user_id

    def of(self, classes: AccessClasses) -> NDArray[np.int8]:
        return self._general.of(classes)
