"""Runs `diagnose`, and compares its report with what a test knows about the cluster."""

import json
import re

import harness

# The findings that say that the members do not agree.
SPLIT = {"duplicate-member", "clusters-differ", "members-differ", "contents-differ"}
# The findings that say that the members at the beginning of their summary do not serve.
ABSENT = {"member-down", "member-waits", "no-leader"}
# The findings that say that requests fail. An election during the command can make them true for a moment.
FAILING = {"read-failed", "write-failed", "unhealthy", "stalled", "peer-handshake"}
# The findings of diagnose that other tests can make true.
OF_LOAD = {"slow-disk", "slow-requests", "slow-network"}


def report(*words):
    """Returns the JSON output, whose verdict and exit code must follow from its findings."""
    result = harness.run([harness.OURS, "diagnose", "-w", "json", *words], seconds=180)
    assert result.stdout, result
    found = json.loads(result.stdout)
    severities = {finding["severity"] for finding in found["findings"]}
    assert result.returncode == bool(severities & {"problem", "unknown"}), result
    assert (found["healthy"] is False) == ("problem" in severities), result
    assert not (found["healthy"] and result.returncode), result
    return found


def diagnose(*words, ignored=OF_LOAD):
    """Returns the findings by name."""
    return {finding["name"]: finding for finding in report(*words)["findings"]
            if finding["name"] not in ignored}


def contradictions(words, serving, *, has_quorum, agree, is_whole):
    """Runs the command with these arguments, and returns what is false in its report about a settled cluster.

    - `serving` has the names of the members that serve.
    - `has_quorum` says whether a voter serves linearizable reads.
    - `agree` says whether the members that serve have the same keys and members.
    - `is_whole` says whether all listed members serve, and the voters take writes. None if that is not known."""
    found, wrong = report(*words), []
    if agree and is_whole and (failing := FAILING & {each["name"] for each in found["findings"]}):
        wrong += [f"twice: {each['summary']}" for each in report(*words)["findings"] if each["name"] in failing]
    if has_quorum != bool(found["quorum"]):
        wrong.append(f"quorum: {json.dumps(found['quorum'])} ({found['findings']})")
    if found["healthy"] and (not agree or is_whole is False):
        wrong.append("healthy")
    for finding in found["findings"]:
        subjects = re.match(r"(?:\S+, )*\S+", finding["summary"])[0].split(", ")
        is_destructive = any(re.search(r"\b(recover|remove|revoke|compact)\b", command) for command in finding["next"])
        if (finding["name"] in ABSENT and {*subjects} & {*serving}
                or has_quorum and "no quorum" in finding["summary"]
                or agree and is_whole and (finding["name"] in SPLIT or is_destructive)):
            wrong.append(f"{finding['summary']} ({finding['evidence']})")
    return [f"diagnose says {each}" for each in wrong]
