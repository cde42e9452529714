"""Draws SVG charts. Each has its own background, so it is readable in light and dark themes."""

import html
import math
from collections.abc import Callable, Iterable, Mapping, Sequence

COLOURS = ["#0969da", "#bc4c00", "#1a7f37", "#8250df"]
GRID = "#d0d7de"
PANEL_WIDTH, PANEL_HEIGHT = 420, 250
LEFT, RIGHT, TOP, BOTTOM = 55, 400, 35, 205
LINE_HEIGHT = 16

# A curve's colour, whether it is dashed, and its value at each concurrency.
Curve = tuple[str, bool, list[float]]
# A dot's vertical position, colour and value.
Dot = tuple[float, str, float]
# The milliseconds and bytes of each library.
Costs = Mapping[str, tuple[float, float]]


def number(value: float) -> str:
    """Formats a measurement with three significant digits, or as a whole number."""
    return f"{value:,.0f}" if value >= 99.95 else f"{value:#.3g}"


def duration(ms: float) -> str:
    return f"{number(ms / 1000)} s" if ms >= 1000 else f"{number(ms)} ms"


def size(count: float) -> str:
    return f"{number(count / 1000)} kB" if count >= 1000 else f"{count:.0f} B"


def text(x: float, y: float, content: object, anchor: str = "middle") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{html.escape(str(content))}</text>'


def legend(names: Iterable[str], y: float) -> list[str]:
    parts = []
    for place, (colour, name) in enumerate(zip(COLOURS, names, strict=False)):
        x = LEFT + 140 * place
        parts += [f'<circle cx="{x}" cy="{y:.0f}" r="5" fill="{colour}"/>', text(x + 10, y + 4, name, "start")]
    return parts


def document(height: float, parts: list[str]) -> str:
    width, style = 2 * PANEL_WIDTH, 'font-family="sans-serif" font-size="12" fill="#1f2328"'
    root = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height:.0f}" {style}>'
    background = f'<rect width="{width}" height="{height:.0f}" rx="6" fill="white"/>'
    return "\n".join([root, background, *parts, "</svg>", ""])


def axis(highest: float, is_logarithmic: bool) -> tuple[list[int], Callable[[float], float]]:
    """Returns the ticks of a vertical axis, and the function that places a value on it."""
    if is_logarithmic:
        decades = max(1, math.ceil(math.log10(highest)))
        ticks = [10**power for power in range(decades + 1)]
        return ticks, lambda it: BOTTOM - (BOTTOM - TOP) * math.log10(max(it, 1)) / decades
    steps = (factor * 10**power for power in range(9) for factor in (1, 2, 5))
    step = next(step for step in steps if step * 6 >= highest)
    top = step * math.ceil(highest / step)
    return list(range(0, top + 1, step)), lambda it: BOTTOM - (BOTTOM - TOP) * it / top


def curve_panel(title: str, levels: Sequence[int], curves: list[Curve], is_log: bool) -> list[str]:
    ticks, place = axis(max(max(values) for _, _, values in curves), is_log)
    span = math.log2(levels[-1] / levels[0]) or 1
    xs = [LEFT + (RIGHT - LEFT) * math.log2(level / levels[0]) / span for level in levels]

    parts = [text(LEFT, TOP - 15, title, "start")]
    parts.append(text((LEFT + RIGHT) / 2, BOTTOM + 34, "payments in flight"))
    parts += [text(x, BOTTOM + 17, level) for x, level in zip(xs, levels, strict=True)]
    for tick in ticks:
        parts.append(f'<path d="M{LEFT} {place(tick):.0f}H{RIGHT}" stroke="{GRID}"/>')
        parts.append(text(LEFT - 6, place(tick) + 4, f"{tick:,}", "end"))

    for colour, is_dashed, values in curves:
        points = " ".join(f"{x:.0f},{place(value):.0f}" for x, value in zip(xs, values, strict=True))
        style = 'stroke-dasharray="5 4"' if is_dashed else 'stroke-width="2"'
        parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}" {style}/>')
    return parts


def dot_panel(title: str, left: int, dots: list[Dot], label: Callable[[float], str]) -> list[str]:
    """Draws labelled values on a horizontal, logarithmic axis."""
    powers = [math.log10(value) for _, _, value in dots]
    lowest, highest = math.floor(min(powers)), math.floor(max(powers)) + 1
    step, bottom = 250 / (highest - lowest), dots[-1][0] + LINE_HEIGHT

    parts = [text(left, TOP - 15, title, "start")]
    for decade in range(highest - lowest + 1):
        parts.append(f'<path d="M{left + step * decade:.0f} {TOP}V{bottom:.0f}" stroke="{GRID}"/>')

    for (y, colour, value), power in zip(dots, powers, strict=True):
        x = left + step * (power - lowest)
        parts.append(f'<path d="M{left} {y:.0f}H{x:.0f}" stroke="{colour}"/>')
        parts.append(f'<circle cx="{x:.0f}" cy="{y:.0f}" r="5" fill="{colour}"/>')
        # The halo hides the grid behind the label.
        parts += ['<g stroke="white" stroke-width="4" paint-order="stroke">']
        parts += [text(x + 9, y + 4, label(value), "start"), "</g>"]
    return parts


def draw_costs(operations: Mapping[str, Costs], libraries: Sequence[str]) -> str:
    """Draws the time and bytes of each library for each operation."""
    parts: list[str] = []
    times: list[Dot] = []
    sizes: list[Dot] = []
    y = TOP + LINE_HEIGHT
    for operation, costs in operations.items():
        parts.append(text(190, y + 4, operation, "end"))
        for colour, library in zip(COLOURS, libraries, strict=False):
            if library in costs:
                times.append((y, colour, costs[library][0]))
                sizes.append((y, colour, costs[library][1]))
                y += LINE_HEIGHT
        y += LINE_HEIGHT

    parts += dot_panel("Processor time per party", 200, times, duration)
    parts += dot_panel("Bytes sent per party", 520, sizes, size)
    parts += legend(libraries, y + 5)
    parts.append(text(2 * PANEL_WIDTH - 20, y + 9, "Logarithmic: each grid line is ten times the last", "end"))
    return document(y + 25, parts)
