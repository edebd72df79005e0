"""Reads what strace has recorded of a member, and checks the order of its writes, fsyncs, renames and
messages (Ordering.md, *what reaches the disk first*).

A call has the lines of its beginning and its end. strace prints an end before the thread continues,
so the checks hold whichever threads make the calls."""

import codecs
import collections
import dataclasses
import math
import os
import re
import struct

from fault_tools import strace

WRITES = ("write", "writev", "pwrite64", "pwritev", "pwritev2", "sendto", "sendmsg")
SYNCS = ("fdatasync", "fsync")
NAMES = ("rename", "renameat", "renameat2", "mkdir", "mkdirat")
# Values of the test, by which a response is matched with its entry.
MARKER = re.compile(rb"marker-\d+-")
# The types of WAL records and of Raft messages.
ENTRY, HARD_STATE, SNAPSHOT = 2, 3, 5
APPEND_RESPONSE, VOTE_RESPONSE = 4, 6
BOLT_MAGIC = struct.pack("<I", 0xED0CDAED)


def tracer(path):
    """Returns a command prefix that traces a program. It delays each fsync, so that a missing wait is visible."""
    # Not every architecture has all of these calls.
    calls = ",".join(f"?{name}" for name in WRITES + SYNCS + NAMES)
    return strace("-y", "--seccomp-bpf", "-s", "16384", "-e", f"trace={calls}",
                  "-e", f"inject={','.join(SYNCS)}:delay_enter=10000", output=path)


@dataclasses.dataclass
class Call:
    name: str
    began: float
    ended: float
    # The file of the descriptor, the new directory, or the source of a rename.
    path: str
    target: str = ""
    # The beginning of what was written.
    data: bytes = dataclasses.field(default=b"", repr=False)


def parse(text):
    """Returns the successful calls, in the order of their beginnings."""
    calls, unfinished = [], {}
    for number, line in enumerate(text.splitlines()):
        thread, rest = line.split(maxsplit=1)
        began = number
        if rest.endswith("<unfinished ...>"):
            unfinished[thread] = (number, rest.removesuffix("<unfinished ...>"))
            continue
        if rest.startswith("<... "):
            began, head = unfinished.pop(thread)
            rest = head + rest.partition("resumed>")[2]
        if not (found := re.fullmatch(r"(\w+)\((.*)\) += \d+( \(DELAYED\))?", rest)):
            continue
        name, arguments = found[1], found[2]
        strings = [codecs.escape_decode(each)[0]
                   for each in re.findall(r'"([^"\\]*(?:\\.[^"\\]*)*)"', arguments)]
        if name in NAMES:
            calls.append(Call(re.sub("at2?$", "", name), began, number, *map(bytes.decode, strings)))
        else:
            path = re.match(r"\d+<(.*?)>(\(deleted\))?", arguments)
            calls.append(Call("write" if name in WRITES else name, began, number,
                              path[1] + (path[2] or ""), data=b"".join(strings)))
    return sorted(calls, key=lambda call: call.began)


def fields_of(data):
    """Returns the fields of the protobuf message at the start of `data`, by their numbers. It ends
    where the numbers stop to increase, and may be cut off."""
    def varint():
        nonlocal position
        value = shift = 0
        while position < len(data):
            byte, position = data[position], position + 1
            value, shift = value | (byte & 127) << shift, shift + 7
            if byte < 128:
                break
        return value
    fields, position = collections.defaultdict(int), 0
    while position < len(data):
        number, kind = divmod(varint(), 8)
        if number <= max(fields, default=0) or kind not in (0, 2):
            break
        fields[number] = varint()
        if kind == 2:
            fields[number], position = data[position:][:fields[number]], position + fields[number]
    return fields


def records_of(call):
    """Yields the type and the fields of each WAL record in a write."""
    data = call.data if call.name == "write" and "/wal/" in call.path else b""
    while len(data) > 8 and (size := int.from_bytes(data[:7], "little")):
        record = fields_of(data[8:8 + size])
        yield record[1], fields_of(record[3] or b"")
        data = data[8 + size + (data[7] & 7):]


class Trace:
    """`checked` counts the cases of each rule, and `broken` has the calls that violate it."""

    def __init__(self, calls, data_dir, member_id):
        self.calls, self.data_dir, self.member_id = calls, data_dir, member_id
        self.checked, self.broken = collections.Counter(), collections.defaultdict(list)
        # The calls of each file, which keeps them when it is renamed, and the file of each call.
        files, self.file = collections.defaultdict(list), {}
        for call in calls:
            self.file[call.began] = files[call.path]
            files[call.path].append(call)
            if call.name == "rename":
                files[call.target] = files.pop(call.path)
        self.records = [(call, *record) for call in calls for record in records_of(call)]
        self.renames = [call for call in calls if call.name == "rename"]
        self.sent = [call for call in calls if call.path.startswith("socket:")]
        self._check_responses()
        self._check_messages()
        self._check_renames()
        self._check_directories()
        self._check_snapshots()
        self._check_commits()

    def _require(self, rule, is_kept, call):
        self.checked[rule] += 1
        if not is_kept:
            self.broken[rule].append(call)

    def _writes(self, call):
        """Returns all writes to the file of a call."""
        return [each for each in self.file[call.began] if each.name == "write"]

    def _durable(self, call):
        """Returns the line from which the effect of a call survives a loss of power."""
        if call.name == "write":
            syncs = self.file[call.began]
        else:
            directory = os.path.dirname(call.target or call.path)
            syncs = (each for each in self.calls if each.path == directory)
        return min((each.ended for each in syncs if each.name in SYNCS and each.began > call.ended),
                   default=math.inf)

    def _is_durable_before(self, causes, call):
        return any(self._durable(cause) < call.began for cause in causes)

    def _logged(self, wanted, matches):
        return (call for call, kind, fields in self.records if kind == wanted and matches(fields))

    def _check_responses(self):
        for call in self.sent:
            for marker in MARKER.findall(call.data):
                entries = self._logged(ENTRY, lambda entry: marker in (entry[4] or b""))
                self._require("entry before response", self._is_durable_before(entries, call), call)

    def _check_messages(self):
        for call in self.sent:
            for start in re.finditer(rb"\x08[\x04\x06]\x10", call.data):
                message = fields_of(call.data[start.start():])
                kind, to, sender, term, index, rejects = (message[n] for n in (1, 2, 3, 4, 6, 10))
                if sender != self.member_id or rejects:
                    continue
                if kind == VOTE_RESPONSE:
                    votes = self._logged(HARD_STATE, lambda state: (state[1], state[2]) == (term, to))
                    self._require("vote before its message", self._is_durable_before(votes, call), call)
                elif kind == APPEND_RESPONSE and index:
                    causes = [*self._logged(ENTRY, lambda entry: entry[3] == index),
                              *self._logged(SNAPSHOT, lambda snapshot: snapshot[1] == index)]
                    self._require("entry before acknowledgement",
                                  self._is_durable_before(causes, call), call)

    def _check_renames(self):
        for call in self.renames:
            kind = kind_of(call)
            writes = self._writes(call)
            self._require(f"{kind}: content before name", all(
                self._durable(each) < call.began for each in writes if each.began < call.began), call)
            use = min((each.began for each in writes if each.began > call.began), default=math.inf)
            self._require(f"{kind}: name before use", self._durable(call) < use, call)

    def _check_directories(self):
        """The WAL is used as soon as the first record is appended to it."""
        use = next(call for call, _, _ in self.records if call.path.endswith(".wal"))
        for call in self.calls:
            if call.name == "mkdir" and f"{self.data_dir}/member/wal/".startswith(f"{call.path}/"):
                self._require("directories before the WAL", self._durable(call) < use.began, call)

    def _check_snapshots(self):
        def renamed(suffix):
            return [call for call in self.renames if call.target.endswith(suffix)]
        for call, kind, fields in self.records:
            if kind == SNAPSHOT and (index := fields[1]):
                self._require("snapshot file before its record", self._is_durable_before(
                    renamed(f"/{fields[2]:016x}-{index:016x}.snap"), call), call)
                if received := renamed(f"/{index:016x}.snap.db"):
                    self._require("received database before its record",
                                  self._is_durable_before(received, call), call)
        for call in self.renames:
            if call.path.endswith(".snap.db"):
                index = int(os.path.basename(call.path)[:16], 16)
                records = self._logged(SNAPSHOT, lambda snapshot: snapshot[1] == index)
                self._require("record before the database is replaced",
                              self._is_durable_before(records, call), call)

    def _check_commits(self):
        for call in self.calls:
            if call.path.endswith("/snap/db") and call.data[16:20] == BOLT_MAGIC:
                writes = self._writes(call)
                self._require("pages before meta", all(
                    self._durable(each) < call.began for each in writes if each.began < call.began), call)
                self._require("meta before the next commit", self._durable(call) < min(
                    (each.began for each in writes if each.began > call.began), default=math.inf), call)


def kind_of(rename):
    """Returns what a rename puts in place."""
    kinds = {r"/0{16}-0{16}\.wal$": "first segment", r"\.wal$": "next segment",
             r"\.snap$": "snapshot file", r"\.snap\.db$": "received database",
             r"\.snap\.db .*/db$": "installed database", r"/db\.tmp[^ ]* .*/db$": "defragmented database"}
    return next((kind for pattern, kind in kinds.items()
                 if re.search(pattern, f"{rename.path} {rename.target}")), "other file")
