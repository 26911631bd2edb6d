"""The embedder protocol with the checks that all embedders share, and the bundled default.

The default uses static vectors of WordLlama. They are read from the installed package's files; the
package is never imported, since its code downloads missing files and reconfigures logging.

WordLlama is the default because it needs no download, key or GPU, and is so fast that the database
limits ingestion. It is pinned to 0.3.9, since 0.4.0 fetches its tokenizer at run time.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial
from hashlib import blake2b
from importlib.util import find_spec
from pathlib import Path
from typing import Final, Protocol, TypeAlias

import numpy as np
import numpy.typing as npt
import trio
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load_file
from tokenizers import Tokenizer

from storage.errors import InvalidInput, MnemeshError, StartRefused, Unavailable
from storage.kernels.vectors import mean_of_rows
from storage.text.terms import text_cache
from storage.vectors import linked_index

Vectors: TypeAlias = npt.NDArray[np.float32]

MAX_TEXTS: Final = 4096
"""Maximum texts per call of `embed`."""
MAX_DIMENSION: Final = 4000
"""The limit of an index over a `halfvec` column."""
BATCH_CHARACTERS: Final = 1 << 18
"""Maximum characters per batch, which bounds how long a cancelled call occupies its thread."""
_MODEL_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/:+-]{0,127}")

BUNDLED: Final = "wordllama-l2-supercat"
BUNDLED_DIMENSION: Final = 256
INLINE_CHARACTERS: Final = 6_000
"""Maximum characters to embed on the event loop, which is faster than starting a thread."""
LONG_CHARACTERS: Final = 1 << 16
"""Characters above which a text is sampled (see PARTS), and above which a call shares one thread
with other such calls."""
PARTS: Final = 32
"""Evenly spaced samples of a long text, LONG_CHARACTERS in total. Their mean vector has a cosine
of 0.99 with that of the whole text, and takes a fifteenth of the time for 1 MB."""
WORD_CACHE_SIZE: Final = 40_000
"""Words whose tokens are kept, in about 5 MB. An erasure clears them."""
MAX_CACHED_WORD_CHARS: Final = 64
_SPACE: Final = "\u2581"
"""How the tokenizer writes a space."""
_RUN_OF_SPACES: Final = re.compile("  +")
_SPECIAL_TOKEN: Final = re.compile("<(?:unk|/?s)>")
_WEIGHTS = Path("weights", "l2_supercat_256.safetensors")
_TOKENIZER = Path("tokenizers", "l2_supercat_tokenizer_config.json")
_TENSOR = "embedding.weight"


class EmbeddingFailed(MnemeshError):
    """The embedding model returned no usable vectors."""

    code = "embedding_failed"


class EmbeddingUnavailable(Unavailable):
    """The embedding server does not answer now."""

    code = "embedding_unavailable"


class TextsRefused(InvalidInput):
    """A working model refused some texts of a call; `embed_each` tells them from the others."""

    def __init__(self, reasons: Mapping[int, str], vectors: Vectors) -> None:
        super().__init__(next(iter(reasons.values())))
        self.reasons = reasons
        """Why a text was refused, by its position."""
        self.vectors = vectors
        """A row for each text of the call; zeros for the refused ones."""


class Embedder(Protocol):
    """Embeds texts with one model; safe for concurrent trio tasks."""

    @property
    def model_id(self) -> str:
        """`name@dimension#digest`; only vectors of the same id are compared."""
        ...

    @property
    def dimension(self) -> int:
        """Length of a vector."""
        ...

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """Unit vectors as float32 of shape (len(texts), dimension), in the order of the texts.

        The texts have passed `check_text`. Never blocks the loop. Raises InvalidInput for a blank
        text, TextsRefused, EmbeddingFailed, and EmbeddingUnavailable when the model's server does
        not answer.
        """
        ...


async def embed_each[Key](
    embedder: Embedder, texts: Mapping[Key, str]
) -> tuple[dict[Key, Vectors], dict[Key, InvalidInput]]:
    """The vector of each text that the model takes, and an error for each that it refuses."""
    reasons: Mapping[int, str] = {}
    try:
        rows = await embedder.embed(list(texts.values()))
    except TextsRefused as error:
        rows = error.vectors
        reasons = error.reasons
    return (
        {key: rows[at] for at, key in enumerate(texts) if at not in reasons},
        {key: InvalidInput(reasons[at]) for at, key in enumerate(texts) if at in reasons},
    )


def make_model_id(name: str, dimension: int, digest: str) -> str:
    """The id that is stored with each vector. Raises StartRefused for a bad name or dimension."""
    if not _MODEL_NAME.fullmatch(name):
        raise StartRefused(
            "embedding.model: a model name may contain only letters, digits and . _ / : + -"
        )
    check_dimension(dimension, "embedding.dimensions")
    return f"{name}@{dimension}#{digest}"


def check_dimension(dimension: int, field: str) -> int:
    """Validate and return `dimension`. Raises StartRefused outside 1..4000."""
    if not 1 <= dimension <= MAX_DIMENSION:
        raise StartRefused(f"{field} must be between 1 and {MAX_DIMENSION}, not {dimension}")
    return dimension


def digest_files(paths: Sequence[Path]) -> str:
    """16 hex digits of BLAKE2b over the files' bytes, each preceded by its length."""
    state = blake2b(digest_size=8)
    for path in paths:
        state.update(path.stat().st_size.to_bytes(8, "big"))
        with path.open("rb") as file:
            while chunk := file.read(1 << 20):
                state.update(chunk)
    return state.hexdigest()


def check_texts(texts: Sequence[str]) -> list[str]:
    """Validate the texts and return them as a list.

    Raises InvalidInput for more than 4,096 texts, or for a blank one, naming its index.
    """
    if isinstance(texts, str):
        raise InvalidInput("texts must be a list of strings")
    if len(texts) > MAX_TEXTS:
        raise InvalidInput(f"texts must have at most {MAX_TEXTS} items")
    for at, text in enumerate(texts):
        if not text.strip():
            raise InvalidInput(f"texts[{at}] is blank")
    return list(texts)


def batches(texts: Sequence[str], size: int) -> Iterator[list[str]]:
    """The texts in order, in lists of up to `size` texts and about 262,144 characters."""
    batch: list[str] = []
    characters = 0
    for text in texts:
        if batch and (len(batch) == size or characters + len(text) > BATCH_CHARACTERS):
            yield batch
            batch = []
            characters = 0
        batch.append(text)
        characters += len(text)
    if batch:
        yield batch


async def embed_in_threads(
    encode: Callable[[list[str]], npt.NDArray[np.floating]],
    texts: Sequence[str],
    *,
    dimension: int,
    batch_size: int,
    limiter: trio.CapacityLimiter,
) -> Vectors:
    """Compute unit vectors with a blocking `encode`, batch by batch in threads of `limiter`.

    A cancelled call returns at once; its thread finishes the batch and counts for the limiter until
    then. `encode` must have no side effects.
    """
    rows: list[Vectors] = []
    for batch in batches(check_texts(texts), batch_size):
        raw = await trio.to_thread.run_sync(
            partial(encode, batch), abandon_on_cancel=True, limiter=limiter
        )
        rows.append(unit_rows(raw, (len(batch), dimension)))
    return np.concatenate(rows) if rows else np.empty((0, dimension), np.float32)


def unit_rows(raw: npt.NDArray[np.floating], shape: tuple[int, int]) -> Vectors:
    """Normalise a model's output to float32 unit vectors.

    Raises EmbeddingFailed for another shape, a number that is not finite, or a row of zeros.
    """
    if raw.shape != shape:
        raise EmbeddingFailed(f"the model returned shape {raw.shape} instead of {shape}")
    try:
        return linked_index.unit_rows(raw, shape[1])
    except InvalidInput as error:
        raise EmbeddingFailed(f"the model returned an unusable vector: {error}") from error


def client_vector(embedder: Embedder, given: npt.NDArray[np.float32]) -> Vectors:
    """Normalise a client's vector to a float32 unit vector of shape (dimension,).

    Raises InvalidInput for another dimension, a number that is not finite, or a zero vector.
    """
    vector = np.asarray(given, dtype=np.float32)
    if vector.shape != (embedder.dimension,):
        raise InvalidInput(
            f"vector has {vector.size} dimensions, but model {embedder.model_id} has "
            f"{embedder.dimension}"
        )
    try:
        return linked_index.unit_query(vector, embedder.dimension)
    except InvalidInput as error:
        raise InvalidInput("vector must be finite and not zero") from error


class BundledEmbedder:
    """Embeds a text as the normalised mean of its static token vectors; long texts are sampled."""

    def __init__(
        self, table: Vectors, tokenizer: Tokenizer, digest: str, batch_size: int = 64
    ) -> None:
        self._table = table
        self._tokenizer = tokenizer
        self._batch_size = batch_size
        self._limiter = trio.CapacityLimiter(2)
        self._long_limiter = trio.CapacityLimiter(1)
        self.dimension: int = table.shape[1]
        self.model_id = make_model_id(BUNDLED, self.dimension, digest)

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """See `Embedder`. Short texts take a few microseconds for each word, and never wait."""
        characters = sum(map(len, texts))
        if texts and characters <= INLINE_CHARACTERS:
            await trio.lowlevel.checkpoint_if_cancelled()
            return self.embed_now(texts)
        return await embed_in_threads(
            self._encode,
            texts,
            dimension=self.dimension,
            batch_size=self._batch_size,
            limiter=self._long_limiter if characters > LONG_CHARACTERS else self._limiter,
        )

    def embed_now(self, texts: Sequence[str]) -> Vectors:
        """`embed` for any thread, for up to INLINE_CHARACTERS in at least one text."""
        vectors = [mean_of_rows(self._table, self._tokens(x)) for x in check_texts(texts)]
        if not all(map(np.count_nonzero, vectors)):
            raise EmbeddingFailed("the model returned an unusable vector")
        return np.array(vectors)

    def _tokens(self, text: str) -> list[int]:
        if not is_tokenized_by_words(text):
            return self._tokenizer.encode(text, add_special_tokens=False).ids
        known = _known_words(self._tokenizer)
        return array("I", b"".join(map(known.__getitem__, tokenizer_words(text)))).tolist()

    def _encode(self, texts: list[str]) -> npt.NDArray[np.floating]:
        shortened = [sample(text) for text in texts]
        # A batch, because the tokenizer's `encode` holds the GIL; `fast` computes no offsets.
        encodings = self._tokenizer.encode_batch_fast(shortened, add_special_tokens=False)
        return np.array([mean_of_rows(self._table, each.ids) for each in encodings])


def is_tokenized_by_words(text: str) -> bool:
    """Whether the bundled tokenizer gives a text the `word_tokens` of its `tokenizer_words`."""
    return _SPACE not in text and not _SPECIAL_TOKEN.search(text)


def tokenizer_words(text: str) -> list[str]:
    """A text cut at the first space of each run, where no token of the bundled tokenizer goes on.

    The other spaces belong to the next word: "a   b c" gives "a", "▁▁b" and "c".
    """
    marked = _RUN_OF_SPACES.sub(lambda run: " ".ljust(len(run[0]), _SPACE), f" {text}")
    return marked[1:].split(" ")


def word_tokens(tokenizer: Tokenizer, word: str) -> list[int]:
    """The tokens of a word after a space."""
    return [each.id for each in tokenizer.model.tokenize(f"{_SPACE}{word}")]


class _KnownWords(dict[str, bytes]):
    """The tokens of words, packed as uint32; computes those it lacks."""

    def __init__(self, tokenizer: Tokenizer) -> None:
        self._tokenizer = tokenizer

    def __missing__(self, word: str) -> bytes:
        packed = array("I", word_tokens(self._tokenizer, word)).tobytes()
        if len(self) >= WORD_CACHE_SIZE:
            self.clear()
        if len(word) <= MAX_CACHED_WORD_CHARS:
            self[word] = packed
        return packed


_known_words: Final = text_cache(_KnownWords)
"""The one `_KnownWords` of a tokenizer, until an erasure drops it."""


def sample(text: str, characters: int = LONG_CHARACTERS) -> str:
    """The text itself, or evenly spaced parts with at most `characters` and the spaces between.

    The first part is the text's beginning, which keeps a model's prefix, and is never blank.
    """
    if len(text) <= characters:
        return text
    text = text.strip()
    if len(text) <= characters:
        return text
    parts = max(characters * PARTS // LONG_CHARACTERS, 1)
    size = characters // parts
    starts = np.linspace(0, len(text) - size, parts, dtype=np.int64).tolist()
    return " ".join(text[start : start + size] for start in starts)


def load_bundled(*, batch_size: int = 64, folder: Path | None = None) -> BundledEmbedder:
    """Load the embedder (18 MB) from `folder`, by default the installed package; blocks.

    Raises StartRefused naming a missing or damaged file.
    """
    return BundledEmbedder(*_read_model(folder or _package_folder()), batch_size)


@cache
def bundled_token_weights() -> NDArray[np.float32]:
    """The length of each token's vector, which training has made longer the more it tells.

    The first call blocks for about 50 ms. It does not keep the vectors, since the node may use
    another model.
    """
    table = load_file(_package_folder() / _WEIGHTS)[_TENSOR]
    weights: NDArray[np.float32] = np.sqrt(np.einsum("ij,ij->i", table, table, dtype=np.float32))
    return weights


@cache  # all embedders of a process share one copy
def _read_model(folder: Path) -> tuple[Vectors, Tokenizer, str]:
    weights = folder / _WEIGHTS
    tokenizer_file = folder / _TOKENIZER
    for path in (weights, tokenizer_file):
        if not path.is_file():
            raise StartRefused(f"embedding: {path} is missing; install wordllama==0.3.9")
    try:
        table = load_file(weights)[_TENSOR]
    except (SafetensorError, KeyError, OSError) as error:
        raise StartRefused(f"embedding: {weights} is damaged") from error
    tokenizer = _plain_tokenizer(tokenizer_file)
    if table.ndim != 2 or table.shape[1] != BUNDLED_DIMENSION:
        raise StartRefused(
            f"embedding: {weights} does not hold {BUNDLED_DIMENSION}-dimensional vectors"
        )
    if tokenizer.get_vocab_size() > len(table):
        raise StartRefused(f"embedding: {tokenizer_file} has more tokens than the weights")
    return table.astype(np.float32), tokenizer, digest_files([weights, tokenizer_file])


def bundled_tokenizer() -> Tokenizer:
    """The tokenizer of the bundled model, which is that of Llama 2; blocks. Raises StartRefused."""
    return _plain_tokenizer(_package_folder() / _TOKENIZER)


@cache
def _plain_tokenizer(path: Path) -> Tokenizer:
    tokenizer = read_tokenizer(path)
    tokenizer.no_padding()
    tokenizer.no_truncation()
    return tokenizer


def read_tokenizer(path: Path, setting: str = "embedding") -> Tokenizer:
    """The tokenizer of a local `tokenizer.json`. Raises StartRefused when it does not parse.

    Its cache is off: it would keep the first 10,000 texts, also those of deleted memories.
    """
    try:
        tokenizer = Tokenizer.from_file(str(path))
    except Exception as error:  # the library raises no narrower one
        raise StartRefused(f"{setting}: {path} is not a tokenizer file") from error
    if hasattr(tokenizer.model, "_resize_cache"):  # BPE and Unigram
        tokenizer.model._resize_cache(0)
    return tokenizer


def _package_folder() -> Path:
    spec = find_spec("wordllama")
    if spec is None or not spec.submodule_search_locations:
        raise StartRefused("embedding: the package wordllama is missing; install wordllama==0.3.9")
    return Path(next(iter(spec.submodule_search_locations)))
