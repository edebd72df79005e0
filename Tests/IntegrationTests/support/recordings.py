"""Responses of released servers as files: testdata/releases/record.py writes them, and tests
compare our program with them where no such server is installed. A file contains the requests as
well, so that the tables of v3/ can change without it."""

import base64
import contextlib
import json
import lzma
import pathlib

import harness
import rawhttp
import v3_compare
from v3_cases import Case, Ref
from v3_client import Answer
from v3_messages import METHODS
from v3_twins import Differences, Transcript, Twins

FOLDER = pathlib.Path(__file__).parents[1] / "testdata/releases"
# The URLs that the recorded member has advertised, which determine its IDs. No other test uses this loopback address.
ADVERTISED = ("http://127.36.0.9:2380", "http://127.36.0.9:2379")


def releases():
    return sorted(path.name for path in FOLDER.iterdir() if path.is_dir())


def encoded(value):
    """Returns a value of the tables as JSON: a dictionary with one key that starts with $ where JSON has no
    such type."""
    if isinstance(value, bytes):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, Ref):
        return {"$ref": value.name}
    if isinstance(value, Case):
        return {"$case": encoded(vars(value))}
    if isinstance(value, tuple):
        return {"$tuple": [encoded(item) for item in value]}
    if isinstance(value, list):
        return [encoded(item) for item in value]
    if isinstance(value, dict):
        return {key: encoded(item) for key, item in value.items()}
    return value


DECODERS = {"$bytes": base64.b64decode, "$ref": Ref, "$case": lambda fields: Case(**fields),
            "$tuple": tuple}


def _decoded(found):
    [name, *more] = found or [None]
    return DECODERS[name](found[name]) if name in DECODERS and not more else found


def save(path, value):
    path.write_bytes(lzma.compress(json.dumps(encoded(value)).encode(), preset=9))


def load(path):
    return json.loads(lzma.decompress(path.read_bytes()), object_hook=_decoded)


@contextlib.contextmanager
def serving(binary):
    """A member with the recorded URLs whose storage has the version of the cluster. Until then, its
    responses vary."""
    with Twins(reference=binary, ours=None, advertised=ADVERTISED) as alone:
        def settled():
            found = alone.ours.request("GET", "/version").json()
            return found["storage"] == found["etcdcluster"]
        harness.eventually(settled, 20, "the storage version")
        yield alone


def without_spaces(body):
    """Go's library adds spaces to JSON in some builds of a program and not in others."""
    with contextlib.suppress(ValueError):
        value = json.loads(body)
        if json.dumps(value, separators=(", ", ":"), ensure_ascii=False).encode() == body:
            return v3_compare.compact(value).encode()
    return body


def fields_of(answer):
    if isinstance(answer, Answer):
        return {"code": answer.code, "message": answer.message, "raw": answer.raw,
                "trailers": answer.trailers}
    return {"line": answer.status_line, "headers": answer.headers,
            "body": without_spaces(answer.body)}


def answer_of(case, fields):
    if "line" in fields:
        answer = rawhttp.Response(fields["line"], fields["headers"])
        answer.body = fields["body"]
        return answer
    response = METHODS[case.method].response.FromString(fields["raw"])
    return Answer(fields["code"], fields["message"], response if fields["code"] == "OK" else None,
                  fields["raw"], fields["trailers"])


def record_table(binary, cases, through):
    """Returns all requests of a table that can be sent this way, each with the response."""
    with serving(binary) as alone:
        pairs = [(case, alone.respond(alone.ours, case, through)) for case in cases]
    return [(case, fields_of(answer)) for case, answer in pairs if answer is not None]


def record_script(binary, script):
    with serving(binary) as alone:
        return Transcript(alone, alone.ours).play(script)


def table_differences(recorded, through):
    """Sends the requests to ours; returns the differences as text."""
    differences = Differences(through)
    with serving(harness.OURS) as alone:
        for number, (case, fields) in enumerate(recorded):
            ours = alone.respond(alone.ours, case, through)
            differences.add(number, case, answer_of(case, fields), ours)
    return differences.found


def script_differences(recorded):
    """Plays the scripts of streams on ours; returns the differences as text."""
    found = []
    for name, (script, theirs) in recorded.items():
        lines = v3_compare.diff(theirs, record_script(harness.OURS, script))
        if lines:
            found.append(f"{name}:" + "".join(f"\n    {line}" for line in lines))
    return found
