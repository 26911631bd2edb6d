"""Draws the simulated walk as an SVG: cost by the number of nodes, and recall by condition."""

from __future__ import annotations

from collections.abc import Mapping
from math import log10
from typing import Final, TypeAlias

Figures: TypeAlias = Mapping[tuple[int, str, str], tuple[float, float]]
"""Recall and sends per wanted copy, by nodes, condition and protocol."""

COLOURS: Final = ("#1f5fa8", "#6fa8dc", "#e0a030", "#8c8c8c")
WIDTH, HEIGHT = 900, 360
TOP, BOTTOM = 84, 304
PANEL: Final = 380
COST_RANGE: Final = 0.5, 200.0


def draw(figures: Figures, protocols: Mapping[str, str], seed: int) -> str:
    """The whole picture; `protocols` has the labels."""
    colours = dict(zip(protocols, COLOURS, strict=True))
    parts = [f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>']
    x = 56.0
    for name, label in protocols.items():
        parts.append(f'<rect x="{x:.0f}" y="14" width="12" height="12" fill="{colours[name]}"/>')
        parts.append(_text(x + 18, 25, label, "start"))
        x += 48 + 6.4 * len(label)
    parts += _costs(figures, colours, 56) + _recalls(figures, colours, 500)
    note = f"Simulated; 8 % of the nodes want each memory; seed {seed}"
    parts.append(_text(WIDTH - 20, HEIGHT - 10, note, "end", size=11))
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" '
        f'height="{HEIGHT}" font-family="Helvetica, Arial, sans-serif" fill="#222" role="img">'
        "<title>Cost and recall of the walk, random gossip and flooding</title>"
    )
    return "\n".join([head, *parts, "</svg>\n"])


def _costs(figures: Figures, colours: Mapping[str, str], left: int) -> list[str]:
    """Bars on a logarithmic scale, in groups by the number of nodes."""
    low, high = map(log10, COST_RANGE)

    def y(cost: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * (log10(max(cost, COST_RANGE[0])) - low) / (high - low)

    parts = [_text(left, 62, "Sends per wanted copy, without faults (log scale)", "start", 14)]
    parts += [_grid(left, y(each), f"{each}") for each in (1, 10, 100)]
    sizes = sorted({size for size, _, _ in figures})
    for place, size in enumerate(sizes):
        centre = left + PANEL * (place + 0.5) / len(sizes)
        parts.append(_text(centre, BOTTOM + 20, f"{size:,} nodes"))
        for number, (name, colour) in enumerate(colours.items()):
            cost, x = figures[size, "calm", name][1], centre + 27 * (number - len(colours) / 2)
            parts.append(
                f'<rect x="{x:.1f}" y="{y(cost):.1f}" width="25" height="{BOTTOM - y(cost):.1f}" '
                f'fill="{colour}"/>'
            )
            label = f"{cost:.1f}" if cost < 10 else f"{cost:.0f}"
            parts.append(_text(x + 12.5, y(cost) - 4, label, size=11))
    return parts


def _recalls(figures: Figures, colours: Mapping[str, str], left: int) -> list[str]:
    """Dots for the largest mesh, in groups by condition."""
    size = max(size for size, _, _ in figures)
    shown = {key[1:]: recall for key, (recall, _) in figures.items() if key[0] == size}
    step = 5 if min(shown.values()) >= 0.8 else 20
    low = min(90, int(min(shown.values()) * 100) // step * step)

    def y(percent: float) -> float:
        return BOTTOM - (BOTTOM - TOP - 12) * (percent - low) / (100 - low)

    parts = [_text(left, 62, f"Recall before repair, {size:,} nodes (%)", "start", 14)]
    parts += [_grid(left, y(each), f"{each}") for each in range(100, low - 1, -step)]
    conditions = list(dict.fromkeys(condition for condition, _ in shown))
    for place, condition in enumerate(conditions):
        centre = left + PANEL * (place + 0.5) / len(conditions)
        parts.append(_text(centre, BOTTOM + 20, condition))
        for number, (name, colour) in enumerate(colours.items()):
            x, at = centre + 15 * (number - 1.5), y(100 * shown[condition, name])
            parts.append(f'<circle cx="{x:.1f}" cy="{at:.1f}" r="6" fill="{colour}"/>')
    return parts


def _grid(left: int, y: float, label: str) -> str:
    line = f'<path d="M{left} {y:.1f}h{PANEL}" stroke="#ddd"/>'
    return line + _text(left - 8, y + 4, label, "end")


def _text(x: float, y: float, text: str, anchor: str = "middle", size: int = 13) -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" text-anchor="{anchor}">{text}</text>'
