"""Usage: scripts/bench.sh chart

Measures the rows put, range and put-1-client of the main benchmark, which the README shows. Prints
the figures, and draws them as bars beside etcd's in .build/bench/benchmark.svg. That takes about
2 minutes. To publish the chart, see scripts/README.md#the-chart-in-the-readme."""

import pathlib

import v3bench
import v3load
from growthplot import STYLE, text

WIDTH, HEIGHT, COLUMNS, HEADING = 290, 78, 3, 34
# Within a panel: where the bars begin, and the length of the longer one.
BAR_START, BAR_LENGTH = 72, 135
# The title of each panel, its row of v3bench.py, the figure of a run, and its format.
PANELS = [
    ("Write throughput, 100 clients", "put", lambda run: run.loads[""].rate, "{:,.0f} /s"),
    ("Read throughput, 100 clients", "range", lambda run: run.loads[""].rate, "{:,.0f} /s"),
    ("Memory of a member, 100 writers", "put", lambda run: run.memory, "{:.0f} MiB"),
    ("Write latency p50, one client", "put-1-client", lambda run: run.loads[""].p50, "{:.2f} ms"),
    ("Write latency p99, one client", "put-1-client", lambda run: run.loads[""].p99, "{:.2f} ms"),
    ("Write latency p99, 100 clients", "put", lambda run: run.loads[""].p99, "{:.1f} ms"),
]


def panel(title, values, form):
    """Returns the SVG elements of one title with a bar for each program. The bars begin at zero."""
    parts = [text(0, 12, title, "title")]
    for y, (program, name) in zip((22, 42), (("ours", "etcd-swift"), ("etcd", "etcd"))):
        length = BAR_LENGTH * values[program] / max(values.values())
        parts += [text(0, y + 11, name, f"{program}-text"),
                  f'<rect class="{program}-dot" x="{BAR_START}" y="{y}" width="{length:.1f}" height="14"/>',
                  text(BAR_START + length + 6, y + 11, form.format(values[program]), f"{program}-text")]
    return "".join(parts)


def draw(heading, panels):
    """Returns the text of the SVG."""
    width, height = COLUMNS * WIDTH, HEADING + -(-len(panels) // COLUMNS) * HEIGHT
    groups = "\n".join(f'<g transform="translate({n % COLUMNS * WIDTH} {HEADING + n // COLUMNS * HEIGHT})">{each}</g>'
                       for n, each in enumerate(panels))
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" '
            f'height="{height}" role="img"><title>{heading}</title><style>{STYLE}\n</style>\n'
            f'{text(0, 18, heading, "heading")}\n{groups}\n</svg>\n')


def main():
    runs = {row: {program: [] for program in v3load.PROGRAMS} for _, row, _, _ in PANELS}
    order = list(v3load.PROGRAMS)
    for row in runs:
        for _ in range(v3bench.REPEATS):
            for program in order:
                runs[row][program].append(v3bench.measure(v3load.PROGRAMS[program], v3bench.ROWS[row]))
            order.reverse()
        assert not any(run.loads[""].errors for each in runs[row].values() for run in each), f"{row}: requests failed"
    print(f"{'':32} │ {v3bench.CELL_TITLE}")
    panels = []
    for title, row, figure, form in PANELS:
        values = v3bench.medians(runs[row], figure)
        print(f"{title:<32} │ {v3bench.cell(values)}")
        panels.append(panel(title, values, form))
    path = pathlib.Path(v3load.DISK, "benchmark.svg")
    path.write_text(draw(f"etcd-swift and etcd {v3load.etcd_version()}: three members with mTLS and authentication",
                         panels))
    print(f"\nthe chart is {path}; the README shows packaging/manual/benchmark.svg")


if __name__ == "__main__":
    main()
