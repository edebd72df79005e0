#!/bin/bash
# Checks this machine, installs the libraries for the build, builds the program, and starts one member
# with its data in .run/.
# Usage: scripts/run.sh [--unoptimised] [FLAG]...
#   --unoptimised  for a first look: a quicker build of a slow program, which scripts/test.sh reuses
# Other flags are passed to the member: scripts/run.sh --name infra0
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
caller=$PWD
cd "$(dirname "$0")/.."
# The minutes of CPU time for a first build, on a fast and on a slow machine.
build=release least=20 most=50
flags=()
for flag; do
    case $flag in
    --unoptimi[sz]ed) build=debug least=10 most=30 ;;
    -h | --help) exec sed -n '2,/^set /s/^# //p' scripts/run.sh ;;
    *) flags+=("$flag") ;;
    esac
done
program=$PWD/.build/$build/etcd-swift

scripts/requirements.sh $build
scripts/install.sh --build
if [ -x "$program" ]; then
    echo "The program has been built before: this takes seconds, or minutes if its sources have changed."
else
    # Further cores gain little, because the largest modules are compiled one after the other.
    cores=$(nproc)
    used=$((cores < 4 ? cores : 4))
    echo "The first build takes $((least / used)) to $(((most + used - 1) / used)) minutes on this machine" \
        "($least to $most minutes of CPU time, cores: $cores). Later starts take seconds."
    [ $build = debug ] || echo "For a quicker first look at a slow program, use scripts/run.sh --unoptimised."
fi
scripts/swift.sh build -c $build --product etcd-swift || { scripts/versions.sh advise; exit 1; }

# Succeeds if the member's flags include the one with the name $1.
has_flag() { [[ " ${flags[*]}" =~ " "--?$1[\ =] ]]; }

if [ -z "${ETCD_DATA_DIR:-}" ] && ! has_flag data-dir; then
    mkdir -p .run
    export ETCD_DATA_DIR=$PWD/.run/default.etcd
fi
echo
[ $build = release ] ||
    echo "This program is unoptimised and SLOW. To measure it, run scripts/run.sh without --unoptimised."
if has_flag '(config-file|data-dir|listen-client-urls)' || [ -n "${ETCD_CONFIG_FILE:-}${ETCD_LISTEN_CLIENT_URLS:-}" ]; then
    echo "The log below names the data directory and the URLs. The client is: ${program@Q} ctl --endpoints URL"
else
    echo "Data directory: $ETCD_DATA_DIR. In another terminal try:"
    echo "  ${program@Q} ctl put greeting hello"
    echo "  curl http://127.0.0.1:2379/v2/keys/message -XPUT -d value='Hello world'"
fi
echo
# The paths in the flags are relative to the caller's directory.
cd "$caller"
exec "$program" "${flags[@]}"
