#!/bin/bash
# Searches for inputs that crash a parser (Tests/Fuzzing/Fuzzers), with libFuzzer and the address sanitizer.
# Usage: scripts/fuzz.sh NAME SECONDS     (NAME: a folder of Tests/Fuzzing/Fuzzers/seeds, or all)
# Each target runs for SECONDS or until its first failure, and prints one summary line. Failing inputs and
# the output stay in .build/fuzz-findings. Add a failing input to the seeds before you fix the bug.
set -euo pipefail
cd "$(dirname "$0")/.."
names=${1:?which parser}
seconds=${2:?for how many seconds}
seeds=Tests/Fuzzing/Fuzzers/seeds
if [ "$names" = all ]; then
    names=$(ls "$seeds")
elif [ ! -d "$seeds/$names" ]; then
    echo "no $seeds/$names; there are: $(ls "$seeds")" >&2
    exit 2
fi
scratch=${FUZZ_SCRATCH:-.build/fuzz}
export ETCD_SWIFT_FUZZ=1
nice -n 19 swift build --scratch-path "$scratch" --product Fuzzers
program=$(swift build --scratch-path "$scratch" --show-bin-path)/Fuzzers
# Swift's own crash report would prevent libFuzzer from saving the input.
export SWIFT_BACKTRACE=enable=no

status=0
for name in $names; do
    corpus=.build/fuzz-corpus/$name
    findings=.build/fuzz-findings/$name
    mkdir -p "$corpus" "$findings"
    result="nothing found"
    # Inputs have at most 16 KiB, so that no parser has a reason to allocate 256 MiB at once.
    if ! FUZZ_TARGET=$name nice -n 19 "$program" -max_total_time="$seconds" -timeout=60 -max_len=16384 \
        -rss_limit_mb=2048 -malloc_limit_mb=256 -artifact_prefix="$findings/" -print_final_stats=1 \
        "$corpus" "$seeds/$name" > "$findings.log" 2>&1; then
        result="FAILED, see $findings.log"
        status=1
    fi
    awk -v name="$name" -v result="$result" '
        $3 == "cov:" { edges = $4 }
        $1 == "stat::number_of_executed_units:" { runs = $2 }
        END { printf "%-16s %10d inputs %7d edges  %s\n", name, runs, edges, result }' "$findings.log"
done
exit "$status"
