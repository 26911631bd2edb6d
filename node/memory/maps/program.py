"""A program that lays vectors out in two or three dimensions, for `maker.py`.

It uses seconds of CPU, so it runs as a subprocess, which receives only numbers. Input is a line
`{"dimensions": 2, "width": 256, "umap": true}`, then float32 vectors. Output is a line
`{"method": "umap"}` with the number of edges, then float32 coordinates and int32 index pairs.

UMAP is used if the extra `projection` is installed (McInnes, Healy: Uniform Manifold Approximation
and Projection, 2018), else the principal components. `"umap": false` in the input forces these.
"""

from __future__ import annotations

import json
import os
import sys
from importlib import import_module
from importlib.util import find_spec
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

Points: TypeAlias = NDArray[np.float32]

FITTED = 5_000  # vectors used for fitting; the others are placed among them
NEIGHBOURS = 15
EDGES = 4  # edges from each point to its nearest neighbours
EXACT = 450  # up to this many points, ties in distance are broken by index
BLOCK = 512  # points whose distances are computed at a time
HALF = 210.0  # coordinates are from -210 to 210
SEED = 42  # equal vectors give equal maps


def main() -> None:
    """Read vectors from stdin, write their coordinates and edges to stdout."""
    os.nice(10)
    head = json.loads(sys.stdin.buffer.readline())
    vectors = np.frombuffer(sys.stdin.buffer.read(), np.float32).reshape(-1, head["width"])
    coordinates, method = lay_out(vectors, head["dimensions"], use_umap=head["umap"])
    edges = edges_of(coordinates)
    answer = json.dumps({"method": method, "edges": len(edges)}).encode() + b"\n"
    sys.stdout.buffer.write(answer + scaled(coordinates).tobytes() + edges.tobytes())


def lay_out(vectors: Points, dimensions: int, *, use_umap: bool = True) -> tuple[Points, str]:
    """The coordinates of each vector, and the method used. The first 5,000 are fitted."""
    if len(vectors) < 3:
        return np.zeros((len(vectors), dimensions), np.float32), "none"
    fitted = vectors[:FITTED]
    others = vectors[FITTED:]
    if not use_umap or find_spec("umap") is None:  # an optional dependency
        return principal_components(vectors, fitted, dimensions), "pca"
    coordinates = fit(import_module("umap"), fitted, dimensions)
    if len(others):
        near, _ = nearest(others, fitted, 3)
        coordinates = np.concatenate([coordinates, coordinates[near].mean(axis=1)])
    return coordinates, "umap"


def fit(umap: Any, vectors: Points, dimensions: int) -> Points:
    """UMAP coordinates for 3 to 5,000 vectors."""
    count = neighbours(len(vectors))
    near, distances = nearest(vectors, vectors, count)
    reducer = umap.UMAP(
        n_components=dimensions,
        n_neighbors=count,
        min_dist=0.1,
        spread=1.0,
        init="pca" if len(vectors) >= 10 else "random",
        random_state=SEED,
        n_jobs=1,
        precomputed_knn=(near, distances, None),
        force_approximation_algorithm=True,  # else UMAP recomputes the neighbours
    )
    coordinates: Points = reducer.fit_transform(vectors).astype(np.float32)
    return coordinates


def neighbours(count: int) -> int:
    """The number of neighbours, itself included, by which UMAP places each of `count` points."""
    return min(NEIGHBOURS, max(2, count - 1))


def principal_components(vectors: Points, fitted: Points, dimensions: int) -> Points:
    """Coordinates along the directions in which the fitted vectors differ most."""
    middle = fitted.mean(axis=0)
    _, _, axes = np.linalg.svd(fitted - middle, full_matrices=False)
    chosen = axes[:dimensions]
    largest = np.abs(chosen).argmax(axis=1)
    chosen = chosen * np.sign(chosen[range(len(chosen)), largest])[:, None]
    coordinates = np.zeros((len(vectors), dimensions), np.float32)
    coordinates[:, : len(chosen)] = (vectors - middle) @ chosen.T
    return coordinates


def nearest(points: Points, others: Points, count: int) -> tuple[NDArray[np.int32], Points]:
    """The nearest `others` of each point, nearest first, and their Euclidean distances."""
    norms = np.square(others).sum(axis=1)
    found = np.empty((len(points), count), np.int32)
    distances = np.empty((len(points), count), np.float32)
    for start in range(0, len(points), BLOCK):
        block = points[start : start + BLOCK]
        squares = norms - 2 * (block @ others.T) + np.square(block).sum(axis=1)[:, None]
        if points is others:  # a point is its own first neighbour, before equal ones
            squares[range(len(block)), range(start, start + len(block))] = -1
        if len(others) > EXACT:
            chosen = np.argpartition(squares, count - 1, axis=1)[:, :count]
        else:
            chosen = np.broadcast_to(np.arange(len(others)), squares.shape)
        near = np.take_along_axis(squares, chosen, axis=1)
        order = near.argsort(axis=1, kind="stable")[:, :count]
        found[start : start + BLOCK] = np.take_along_axis(chosen, order, axis=1)
        near = np.take_along_axis(near, order, axis=1)
        distances[start : start + BLOCK] = np.sqrt(np.maximum(near, 0))
    return found, distances


def edges_of(coordinates: Points) -> NDArray[np.int32]:
    """Pairs of each point and its four nearest, the lower index first, without duplicates."""
    count = min(EDGES + 1, len(coordinates))
    if count < 2:
        return np.empty((0, 2), np.int32)
    near, _ = nearest(coordinates, coordinates, count)
    sources = np.repeat(np.arange(len(coordinates), dtype=np.int32), count - 1)
    pairs = np.sort(np.stack([sources, near[:, 1:].ravel()], axis=1), axis=1)
    _, first = np.unique(pairs, axis=0, return_index=True)
    return np.ascontiguousarray(pairs[np.sort(first)], np.int32)


def scaled(coordinates: Points) -> Points:
    """Coordinates with each axis scaled to -210..210, or half of that for only two points."""
    made: Points = np.zeros_like(coordinates)
    if len(coordinates) == 2:
        made[:, 0] = -HALF / 2, HALF / 2
    if len(coordinates) > 2:
        low = coordinates.min(axis=0)
        size = coordinates.max(axis=0) - low
        size[size == 0] = 1
        made[:] = ((coordinates - low) / size - 0.5) * 2 * HALF
    return made


if __name__ == "__main__":
    main()
