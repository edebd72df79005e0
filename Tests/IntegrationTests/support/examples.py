"""Runs an example of the manual against the members and directories of a test."""

import shlex

import documents
import harness

DATA_DIR = "/var/lib/etcd-swift"


def compare(name, printed, places):
    """Compares an output with the manual. `places` maps the manual's paths and addresses to those of the test."""
    for documented, real in places.items():
        printed = printed.replace(str(real), documented)
    documents.assert_shows(name, printed)


def run(name, places=None, endpoint=None, code=0, environment=None, answer=""):
    """Runs the commands of a block, checks their exit code and their output, and returns the output."""
    commands, places = documents.NAMED[name].commands, places or {}
    for documented, real in places.items():
        commands = commands.replace(documented, str(real))
    script = f'exec 2>&1\netcd-swift() {{ {shlex.quote(str(harness.OURS))} "$@"; }}\n{commands}'
    environment = ({"ETCDCTL_ENDPOINTS": endpoint} if endpoint else {}) | (environment or {})
    done = harness.run(["bash", "-ec", script], environment=environment, data=answer)
    assert done.returncode == code, done
    compare(name, done.stdout, places)
    return done.stdout


def run_on_files(name, member):
    """Runs a block on the data directory of a member. The test stops and starts the member in place of systemctl."""
    return run(name, {DATA_DIR: member.data_dir, "systemctl": "true"})
