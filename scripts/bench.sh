#!/bin/bash
# Measures the portable program beside etcd and prints ratios. scripts/README.md has the settings.
# Usage: scripts/bench.sh [ROW]...                         three members, as production runs them
#        scripts/bench.sh features [PATTERN]...            each feature, the worst ratio first
#        scripts/bench.sh large [v3|v2|sizes]              pauses, memory and file size with much data
#        scripts/bench.sh scale|space|hostile              one member, for sizing
#        scripts/bench.sh store                            three members of ours with 10 GB each
#        scripts/bench.sh cold                             a database larger than the memory
#        scripts/bench.sh fleet                            30 000 clients, and their reconnect storms
#        scripts/bench.sh overload [ROW]...                many clients or much data, on members with 512 MiB
#        scripts/bench.sh life [3.4|3.7]...                the whole life of a full cluster, with 128 MiB
#        scripts/bench.sh catchup [ROW]...                 a member catches up over a slow link
#        scripts/bench.sh archive                          puts with an archive, and its replay
#        scripts/bench.sh chart                            draws the chart of the README
#        scripts/bench.sh cores [ROW]...                   one member on 1, 2, 4 ... cores
#        scripts/bench.sh etcd-tool [ROW]...               with etcd's load tool, ETCD_BENCHMARK
set -euo pipefail
cd "$(dirname "$0")/.."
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
