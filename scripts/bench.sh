#!/bin/bash
# Runs the benchmarks in Tests/Benchmarks. `scripts/bench.sh --help` lists them.
set -euo pipefail
cd "$(dirname "$0")/.."

usage() {
    cat <<'END'
Usage: scripts/bench.sh [NAME] [ARGUMENT]...
       scripts/bench.sh NAME --help    describes the rows, variables and columns of one benchmark

Measures the portable program, mostly beside etcd. The clients share the machine with the members,
so run nothing else on it.

Benchmarks:
  main [ROW]...          throughput, latency, CPU time and memory of three members; the default
  features [PATTERN]...  the speed of each feature through each interface
  chart                  the figures and the chart of the README
  etcd-tool [ROW]...     throughput, latency and CPU time, with etcd's own load tool
  cores [ROW]...         one member on 1, 2, 4 ... cores
  large [v3|v2|sizes]    pauses, memory and file size with much data
  scale                  how costs grow with the number of keys and the size of values
  store                  three of our members with gigabytes of values
  cold                   one member whose database is larger than its memory
  fleet                  memory, notifications and reconnect storms with 30 000 clients
  overload [PATTERN]...  whether clients or their data can kill a member, or cause an election
  life [3.4|3.7]...      whether full members with 128 MiB survive restarts, repairs and a restore
  catchup [ROW]...       whether a member catches up over a slow link, while a client writes
  space                  the file size, alarms and latency under a quota
  archive                the cost of the archive for puts, and the speed and memory of its replay
  hostile                the latency of normal clients during attacks

Common variables:
  BENCH_SECONDS      the length of one run (4; 0.3 in features)
  BENCH_REPEATS      the number of runs, of which the median is shown (3; 1 in large and scale)
  BENCH_PROGRAMS     the programs to measure ("etcd ours"), in main, features, etcd-tool, cores,
                     large v3, large v2, cold, fleet, overload and catchup
  BENCH_DISK_DIR     where the members keep their data (.build/bench)
  ETCD_V3_REFERENCE  a directory with etcd and its tools (ETCD_REFERENCE_3_7, ETCD_REFERENCE_3_6, or
                     else etcd 3.5.1 from PyPI)
  ETCD_SWIFT_BINARY, LOAD_GENERATOR
                     the absolute paths of programs that are already built (built by this script)
END
}

# Prints the docstrings of these modules. It does not import them, because they need the Python environment.
describe() {
    python3 - "$@" <<'END'
import ast, pathlib, sys
sources = (pathlib.Path(f"Tests/Benchmarks/{name}.py").read_bytes() for name in sys.argv[1:])
print(*(ast.get_docstring(ast.parse(source)) for source in sources), sep="\n\n")
END
}

if [[ " $* " == *" --help "* || " $* " == *" -h "* ]]; then
    case $1 in
    -h | --help) usage ;;
    scale | space | hostile | store | cold | fleet | archive | chart | cores | catchup | life) describe "v3$1" ;;
    overload) describe v3overload overload_floods overload_stored ;;
    features) describe features ;;
    large) describe v3large v3sizes v2large ;;
    etcd-tool) describe v3tool ;;
    *) describe v3bench v3disks v3services ;;
    esac
    exit
fi

scripts/install.sh iproute2 libssl-dev openssl strace
# The newest etcd available; without any of these, that of the Python environment.
export ETCD_V3_REFERENCE=${ETCD_V3_REFERENCE:-${ETCD_REFERENCE_3_7:-${ETCD_REFERENCE_3_6:-}}}
ETCD_SWIFT_BINARY=${ETCD_SWIFT_BINARY:-$(scripts/build.sh)}
if [ -z "${LOAD_GENERATOR:-}" ] && [[ ! $* =~ ^(overload|life|catchup|large\ v2) ]]; then
    ETCD_SWIFT_BENCH=1 scripts/swift.sh build -c release --product load-generator >&2
    LOAD_GENERATOR=$PWD/.build/release/load-generator
fi
export ETCD_SWIFT_BINARY LOAD_GENERATOR
venv=$(scripts/venv.sh)
case ${1:-} in
scale | space | hostile | store | cold | fleet | archive | chart) exec "$venv/bin/python" "Tests/Benchmarks/v3$1.py" ;;
cores | overload | catchup) exec "$venv/bin/python" "Tests/Benchmarks/v3$1.py" "${@:2}" ;;
life) BENCH_MEMORY_MIB=${BENCH_MEMORY_MIB:-128} exec "$venv/bin/python" Tests/Benchmarks/v3life.py "${@:2}" ;;
features)
    scripts/install.sh wrk
    exec "$venv/bin/python" Tests/Benchmarks/features.py "${@:2}"
    ;;
large)
    case ${2:-v3} in
    v3) exec "$venv/bin/python" Tests/Benchmarks/v3large.py ;;
    sizes) exec "$venv/bin/python" Tests/Benchmarks/v3sizes.py ;;
    v2)
        scripts/install.sh wrk
        exec "$venv/bin/python" Tests/Benchmarks/v2large.py
        ;;
    esac
    echo "large has no part '$2'; choose from: v3 v2 sizes" >&2
    exit 1
    ;;
etcd-tool) exec "$venv/bin/python" Tests/Benchmarks/v3tool.py "${@:2}" ;;
esac
if [ "${1:-}" = main ]; then shift; fi
loads=() disks=() services=
for row; do
    case $row in
    slow-disk | frozen-disk) disks+=("$row") ;;
    services) services=yes ;;
    *) loads+=("$row") ;;
    esac
done
if [ $# = 0 ] || [ ${#loads[@]} != 0 ]; then "$venv/bin/python" Tests/Benchmarks/v3bench.py "${loads[@]}"; fi
if [ $# = 0 ] || [ ${#disks[@]} != 0 ]; then "$venv/bin/python" Tests/Benchmarks/v3disks.py "${disks[@]}"; fi
if [ $# = 0 ] || [ -n "$services" ]; then "$venv/bin/python" Tests/Benchmarks/v3services.py; fi
