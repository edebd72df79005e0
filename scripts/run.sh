#!/bin/bash
# Installs what the build needs, builds the release program and starts one member on a data
# directory below this folder. Flags are passed on: scripts/run.sh --name infra0
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -x .build/release/etcd-swift ]; then
    echo "The program has been built before: this takes seconds, or minutes if its sources have changed."
else
    # Further cores gain little, because the largest modules are compiled one after the other.
    least=20 most=50 cores=$(nproc)
    used=$((cores < 4 ? cores : 4))
    echo "The first build takes $((least / used)) to $(((most + used - 1) / used)) minutes on this machine" \
        "($least to $most minutes of CPU time, cores: $cores). Later starts take seconds."
fi
scripts/install.sh --build
scripts/swift.sh build -c release --product etcd-swift
data=${ETCD_DATA_DIR:-.run/default.etcd}
mkdir -p "$(dirname "$data")"
echo
echo "Data directory: $data. In another terminal try:"
echo "  $PWD/.build/release/etcd-swift ctl put greeting hello"
echo "  curl http://127.0.0.1:2379/v2/keys/message -XPUT -d value='Hello world'"
echo
exec env ETCD_DATA_DIR="$data" .build/release/etcd-swift "$@"
