"""Draws the curves of v3scale.py as an SVG for light and dark pages, both axes logarithmic. To draw the
results of an earlier run: growthplot.py growth.json growth.svg"""

import json
import math
import pathlib
import sys
from xml.sax.saxutils import escape

COLUMNS = 4
WIDTH, HEIGHT = 225, 140
# Around each plot, for titles and labels. The values of the last points are on the right.
LEFT, RIGHT, TOP, BOTTOM = 48, 56, 22, 22
LABEL_DISTANCE = 12
HEADING, MARGIN = 40, 8
PREFIXES = {-6: "µ", -3: "m", 0: "", 3: "k", 6: "M", 9: "G", 12: "T"}
STYLE = """
text { font: 11px system-ui, sans-serif; fill: #57606a }
.title { font-weight: 600; fill: #24292f }
.heading { font-size: 14px; font-weight: 600; fill: #24292f }
.grid { stroke: #d0d7de; stroke-width: 1 }
.line { fill: none; stroke-width: 2; stroke-linejoin: round }
.ours { stroke: #0969da } .etcd { stroke: #bc4c00; stroke-dasharray: 5 3 }
.ours-dot { fill: #0969da } .etcd-dot { fill: #bc4c00 }
.ours-text { fill: #0969da; font-weight: 600 } .etcd-text { fill: #bc4c00 }
@media (prefers-color-scheme: dark) {
text { fill: #9198a1 }
.title, .heading { fill: #f0f6fc }
.grid { stroke: #3d444d }
.ours { stroke: #58a6ff } .etcd { stroke: #f0883e }
.ours-dot, .ours-text { fill: #58a6ff } .etcd-dot, .etcd-text { fill: #f0883e }
}"""


def quantity(value, unit):
    """Formats a value with an SI prefix and two or three digits, such as `12 µs`, `1.4 GB` or `10k`."""
    power = 0 if value == 0 else math.floor(math.log10(value) + 1e-9) // 3 * 3
    power = max(-6, min(12, power))
    scaled = value / 10**power
    digits = f"{scaled:.1f}".removesuffix(".0") if scaled < 9.95 else f"{scaled:.0f}"
    return f"{digits}{' ' if unit else ''}{PREFIXES[power]}{unit}"


class Axis:
    """Maps values to positions, from `start` to `end`."""

    def __init__(self, values, start, end, spread):
        low, high = math.log10(min(values)), math.log10(max(values))
        # A curve that is almost flat must look so.
        missing = max(0.0, spread - (high - low)) / 2
        self.low, self.high = low - missing, high + missing
        self.start, self.end = start, end

    def __call__(self, value):
        part = (math.log10(value) - self.low) / ((self.high - self.low) or 1)
        return self.start + part * (self.end - self.start)

    def ticks(self):
        """Returns the powers of ten in this range; with fewer than two, also 2 and 5 times them."""
        powers = range(math.floor(self.low) - 1, math.ceil(self.high) + 1)
        for factors in ((1,), (1, 3), (1, 2, 5)):
            found = [factor * 10.0**power for power in powers for factor in factors
                     if self.low - 0.02 <= math.log10(factor * 10.0**power) <= self.high + 0.02]
            if len(found) >= 2:
                break
        return found[::math.ceil(len(found) / 4)]


def text(x, y, words, style="", anchor="start"):
    return f'<text x="{x:.1f}" y="{y:.1f}" class="{style}" text-anchor="{anchor}">{escape(words)}</text>'


def panel(metric, unit, position_unit, results):
    """Returns one plot, with its upper left corner at 0."""
    curves = {name: [(float(x), point[metric]) for x, point in points.items()]
              for name, points in results.items()}
    right, bottom = WIDTH - RIGHT, HEIGHT - BOTTOM
    across = Axis([x for curve in curves.values() for x, _ in curve], LEFT + 8, right - 4, 0)
    up = Axis([y for curve in curves.values() for _, y in curve], bottom - 8, TOP + 8, 1.5)
    parts = [text(LEFT, 14, metric, "title")]
    for tick in up.ticks():
        parts.append(f'<path class="grid" d="M{LEFT} {up(tick):.1f}H{right}"/>')
        parts.append(text(LEFT - 5, up(tick) + 4, quantity(tick, unit), anchor="end"))
    for x, _ in curves["ours"][::1 if len(curves["ours"]) < 5 else 2]:
        parts.append(text(across(x), bottom + 14, quantity(x, position_unit), anchor="middle"))
    for name, curve in curves.items():
        points = [(f"{across(x):.1f}", f"{up(y):.1f}") for x, y in curve]
        parts.append(f'<path class="line {name}" d="M{"L".join(map(" ".join, points))}"/>')
        parts += [f'<circle class="{name}-dot" r="3" cx="{x}" cy="{y}"/>' for x, y in points]
    # Labels that would overlap are moved apart.
    last = sorted((up(curve[-1][1]), name) for name, curve in curves.items())
    missing = max(0.0, LABEL_DISTANCE - (last[-1][0] - last[0][0])) / 2
    for (y, name), shift in zip(last, (-missing, missing)):
        parts.append(text(right + 5, y + 4 + shift, quantity(curves[name][-1][1], unit), f"{name}-text"))
    return "".join(parts)


def draw(data):
    """Returns the text of the SVG."""
    parts, y = [], MARGIN
    for chart in data["charts"]:
        parts.append(text(MARGIN, y + 18, chart["heading"], "heading"))
        if not y > MARGIN:
            x = COLUMNS * WIDTH - 260
            for name, words in data["names"].items():
                parts.append(f'<path class="line {name}" d="M{x} {y + 14}h26"/>')
                parts.append(text(x + 32, y + 18, words, f"{name}-text"))
                x += 120
        y += HEADING - 8
        for number, (metric, unit) in enumerate(data["metrics"].items()):
            place = f"{number % COLUMNS * WIDTH} {y + number // COLUMNS * HEIGHT}"
            parts.append(f'<g transform="translate({place})">'
                         f'{panel(metric, unit, chart["unit"], chart["results"])}</g>')
        y += math.ceil(len(data["metrics"]) / COLUMNS) * HEIGHT + MARGIN
    size = f"{COLUMNS * WIDTH + MARGIN} {y}"
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {size}" '
            f'width="{size.split()[0]}" height="{y}" role="img"><title>Costs by size</title>'
            f"<style>{STYLE}\n</style>\n" + "\n".join(parts) + "\n</svg>\n")


if __name__ == "__main__":
    source, target = map(pathlib.Path, sys.argv[1:])
    target.write_text(draw(json.loads(source.read_text())))
