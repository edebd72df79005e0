"""What the tests of authors and clients share."""

import contextlib
import json
import threading

import harness


def ctl(member, *words, code=0):
    result = harness.run([harness.OURS, "ctl", "--endpoints", member.client, *map(str, words)])
    assert result.returncode == code, result
    return result


def ctl_json(member, *words, code=0):
    return json.loads(ctl(member, *words, "-w", "json", code=code).stdout)


def agent(name):
    """Returns the options of a gRPC client whose user agent begins with this name."""
    return [("grpc.primary_user_agent", name)]


def named(report, name):
    return [client for client in report["clients"] if client["user_agent"].startswith(name)]


@contextlib.contextmanager
def repeating(action):
    """Calls the action again and again until the block ends."""
    stop = threading.Event()

    def repeat():
        while not stop.is_set():
            action()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
