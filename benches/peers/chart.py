"""A bar chart of ratios, as SVG."""

import math
import statistics
from html import escape
from typing import NamedTuple

WIDTH, LEFT, RIGHT, LINE = 760, 330, 700, 26
# The chart has a ground of its own: a page may be dark while the browser prefers light.
STYLE = """
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.head { font-weight: 600 } .title { font-size: 16px; font-weight: 600 } .note { font-size: 12px; fill: #59636e }
.ground { fill: #fff; stroke: #d1d9e0 } .grid { stroke: #e4e8ec } .even, .spread { stroke: #1f2328; fill: none }
.even { stroke-dasharray: 3 3 } .faster { fill: #4c9be8 } .slower { fill: #e8a04c }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9198a1 } .ground { fill: #0d1117; stroke: #3d444d } .grid { stroke: #262c36 }
  .even, .spread { stroke: #e6edf3 } .faster { fill: #2f74c0 } .slower { fill: #b8741f }
}
"""


class Bar(NamedTuple):
    label: str
    # One for each round.
    ratios: list[float]


def text(x: float, y: float, words: str, kind: str = "", anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{kind}" text-anchor="{anchor}">{escape(words)}</text>'


def draw(panels: dict[str, list[Bar]], conditions: str) -> str:
    most = max(1, *(max(bar.ratios) for bars in panels.values() for bar in bars))
    step = math.ceil(most / 8)
    end = math.ceil(most / step) * step

    def at(ratio: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * ratio / end, 1)

    title = "Operations a second: Scribe ÷ the other system"
    parts, y = [text(20, 32, title, "title")], 42
    for heading, bars in panels.items():
        parts.append(text(20, y + 22, heading, "head"))
        y += 30
        parts += [f'<path class="grid" d="M{at(tick)} {y}v{len(bars) * LINE}"/>' for tick in range(0, end + 1, step)]
        for label, ratios in bars:
            middle, low, high = statistics.median(ratios), at(min(ratios)), at(max(ratios))
            kind = "faster" if middle >= 1 else "slower"
            parts.append(text(LEFT - 10, y + 17, label, anchor="end"))
            parts.append(f'<rect class="{kind}" x="{LEFT}" y="{y + 4}" width="{at(middle) - LEFT:.1f}" height="18"/>')
            if len(ratios) > 1:
                parts.append(f'<path class="spread" d="M{low} {y + 9}v8m0 -4H{high}m0 -4v8"/>')
            # The figure must not cross the line at 1.
            x = at(1) if at(1) - 42 < high < at(1) else high
            parts.append(text(x + 7, y + 17, f"{middle:.{1 if middle >= 1 else 2}f}", "head"))
            y += LINE
        parts.append(f'<path class="even" d="M{at(1)} {y}v{-len(bars) * LINE}"/>')
    parts += [text(at(tick), y + 18, str(tick), "note", "middle") for tick in range(0, end + 1, step)]
    parts.append(text(20, y + 44, "Right of the dashed line, Scribe is faster. Median, least and most of the rounds.", "note"))
    parts.append(text(20, y + 62, f"{conditions}.", "note"))
    height = y + 78
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img">'
    ground = f'<rect class="ground" x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6"/>'
    return "\n".join([head, f"<title>{title}</title>", f"<style>{STYLE}</style>", ground, *parts, "</svg>\n"])
