#!/bin/bash
# Checks that this machine can build the program, and says what it lacks. It changes nothing.
# Usage: scripts/requirements.sh [debug|release]...    (the builds that will follow)
# The script also runs on systems that are too old for Swift, so it must work with bash 3.
set -euo pipefail
cd "$(dirname "$0")/.."
swift_major=6 swift_minor=3
# scripts/cross.sh has only the Swift of Debian, which is older than the tested one.
[ -z "${ETCD_SWIFT_TARGET:-}" ] || swift_minor=2
# In megabytes. SwiftPM starts one compiler for each core, and the largest one allocates about 520.
# shellcheck disable=SC2034 # The name of a build selects one of the disk sizes.
memory_least=1000 memory_per_core=600 disk_debug=2000 disk_release=1000 disk_least=100
docker_advice="To build with only Docker, see packaging/manual/install.md."
problems=
problem() { problems+="- $*"$'\n'; }

check_swift() {
    local answer advice="Install Swift $swift_major.$swift_minor or later from"
    advice+=" https://www.swift.org/install/linux/, and put it on the PATH."$'\n'"  $docker_advice"
    if ! command -v swift >/dev/null; then
        problem "Swift is not on the PATH${SUDO_USER:+ that sudo has set; run this script without sudo}. $advice"
    elif ! answer=$(swift --version 2>&1) || [[ ! $answer =~ Swift\ version\ ([0-9]+)\.([0-9]+) ]]; then
        # It may lack a library, or be the client of OpenStack, which has the same name.
        problem "$(command -v swift) is not a working Swift compiler. It says: $answer"$'\n'"  $advice"
    elif ((BASH_REMATCH[1] * 100 + BASH_REMATCH[2] < swift_major * 100 + swift_minor)); then
        problem "$(command -v swift) is ${BASH_REMATCH[0]}, which is too old. $advice"
    fi
}

# Prints the megabytes of memory and swap that are available, or the limit of a cgroup if that is lower.
usable_memory() {
    local group
    {
        cat /proc/meminfo |
            awk '/^(MemAvailable|SwapFree):/ { sum += $2 } END { if (NR) printf "%.0f\n", sum * 1024 }'
        group=$(cat /proc/self/cgroup | sed -En 's/^[0-9]+:(memory)?://p' | head -1)/
        while [[ $group == */* ]]; do
            group=${group%/*}
            cat "/sys/fs/cgroup$group/memory.max" "/sys/fs/cgroup/memory$group/memory.limit_in_bytes" || true
        done
    } 2>/dev/null | sort -n | awk '/^[0-9]+$/ && !seen++ { print int($1 / 1048576) }'
}

check_memory() {
    local memory cores
    memory=$(usable_memory) cores=$(nproc)
    if [ -z "$memory" ]; then
        problem "/proc is not mounted, which Swift needs. Mount it: mount -t proc proc /proc"
    elif ((memory < memory_least)); then
        problem "The build needs $memory_least MB of memory, and $memory MB are available." \
            "Stop other programs, add memory or swap, or raise the memory limit of the container."
    elif ((memory < memory_per_core * cores)); then
        echo "$memory MB of memory may be too little for compilers on $cores cores. If one is killed," \
            "put \"taskset -c 0-$((memory / memory_per_core - 1))\" before this command." >&2
    fi
}

# Checks that the folder $1 has room for $2 megabytes.
check_disk() {
    local free
    free=$(df -Pk "$1" | awk 'NR == 2 { print int($4 / 1024) }')
    ((free >= $2)) || problem "The build needs $2 MB of disk space in $1, and $free MB are free." \
        "Delete files, or make a new clone on a larger disk."
}

if [ "$(uname -s)" != Linux ]; then
    echo "etcd-swift runs only on Linux. $docker_advice" >&2
    exit 1
fi
check_swift
command -v git >/dev/null || problem "git is missing, which fetches the dependencies. Install the package git."
folder=$PWD/.build
[ -d "$folder" ] || folder=$PWD
for place in "$folder" "$PWD"/.build/*-linux-*/*/; do
    [[ -d $place && ! -w $place ]] || continue
    problem "You may not write to $place. Use a clone of your own, or run: sudo chown -R $UID $(printf %q "$PWD")"
    break
done
# SwiftPM keeps the locks of a checkout outside it, where a run with sudo leaves those of root.
locks=${TMPDIR:-/tmp}/$(pwd -P | sed 's|/|_|g')_.build
[[ ! -e $locks.lock || -w $locks.lock ]] ||
    problem "Another user has left SwiftPM's lock files. Remove them: sudo rm $(printf %q "$locks")*.lock"
# A later build needs little, and a first one reuses what an interrupted one has left.
is_first=false disk=0
for build; do
    [ ! -x ".build/$build/etcd-swift" ] || continue
    size=disk_$build present=$(du -smc .build/*-linux-*/"$build" 2>/dev/null | tail -1 | cut -f1 || true)
    is_first=true disk=$((disk + ${!size} - ${present:-0}))
done
if $is_first; then check_memory; fi
check_disk "$folder" $((disk > disk_least ? disk : disk_least))
if [ -n "$problems" ]; then
    printf 'This machine cannot build etcd-swift yet:\n%s' "$problems" >&2
    exit 1
fi
