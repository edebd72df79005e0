"""The table of faults (fault_rows.py) and commands (fault_cells.py), for our etcdctl directly and
through our gRPC proxy. With ETCD_SWIFT_COMPARE_CLIENTS=1, each row also runs with the etcdctl and the
proxy in ETCD_REFERENCE_3_7, and both results are printed."""

import os

import pytest

import harness
from fault_cells import COLUMNS, ERROR, OK, ROUTES, Run
from fault_rows import ROWS
from fault_tools import needs_firewall, needs_nginx

pytestmark = needs_firewall


def table(name, runs):
    """Returns a row as text. The results of the runs are side by side in each cell."""
    lines = [[f"{name} ({' / '.join(runs)})", *COLUMNS]]
    lines += [[f"  {route}", *(" / ".join(results[route, column][0] for results in runs.values())
                               for column in COLUMNS)] for route in ROUTES]
    text = [f"{first:32}" + "".join(f"{cell:17}" for cell in cells).rstrip() for first, *cells in lines]
    text += [f"    {program}, {route}, {column}: {details}" for program, results in runs.items()
             for (route, column), (_, details) in results.items() if details]
    return "\n".join(text)


@pytest.mark.parametrize("name", [
    pytest.param(name, marks=[needs_nginx] if name == "nginx" else []) for name in ROWS])
@pytest.mark.long_except("kill -9", "partition", "expired token")
def test_row(name, tmp_path_factory, capsys):
    programs = {"ours": harness.OURS}
    if os.environ.get("ETCD_SWIFT_COMPARE_CLIENTS"):
        programs["etcd"] = os.path.join(os.environ["ETCD_REFERENCE_3_7"], "etcd")
    runs = {label: Run(ROWS[name](tmp_path_factory.mktemp("row")), program).results()
            for label, program in programs.items()}
    text = table(name, runs)
    if "etcd" in runs:
        with capsys.disabled():
            print(f"\n{text}")

    def misses(results):
        return {cell for cell, (result, _) in results.items()
                if result != (ERROR if cell[1] in ROWS[name].ending else OK)}
    if "etcd" in runs and (worse := misses(runs["ours"]) - misses(runs["etcd"])):
        pytest.fail(f"worse than etcd's: {sorted(worse)}\n{text}", pytrace=False)
    if missed := misses(runs["ours"]):
        pytest.fail(f"not as expected: {sorted(missed)}\n{text}", pytrace=False)
