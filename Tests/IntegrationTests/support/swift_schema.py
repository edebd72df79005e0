"""Reads the protobuf messages and enums from our Swift sources, as the lines of v3/test_schema.py. A name or a type
that it cannot read becomes `?`, so the comparison fails."""

import collections
import re

# The types whose codecs are written field by field. Their fields have no names except those of the properties.
CODECS = {
    "Entry": "raftpb.Entry", "Entry.Kind": "raftpb.EntryType", "HardState": "raftpb.HardState",
    "Message": "raftpb.Message", "Message.Kind": "raftpb.MessageType", "ConfState": "raftpb.ConfState",
    "Snapshot": "raftpb.Snapshot", "SnapshotMetadata": "raftpb.SnapshotMetadata",
    "ConfChange": "raftpb.ConfChange", "ConfChange.Kind": "raftpb.ConfChangeType",
    "ConfChangeV2": "raftpb.ConfChangeV2", "ConfChangeV2.Single": "raftpb.ConfChangeSingle",
    "ConfChangeV2.Transition": "raftpb.ConfChangeTransition", "WALRecord": "walpb.Record",
    "WALSnapshot": "walpb.Snapshot", "WALMetadata": "etcdserverpb.Metadata", "SnapshotEnvelope": "snappb.snapshot",
    "V2Request": "etcdserverpb.Request"}
# The Swift types, and the methods of ProtobufReader.
SCALARS = {"Int64": "int64", "UInt64": "uint64", "UInt32": "uint32", "Bool": "bool", "false": "bool", '""': "string",
           "String": "string", "Bytes": "bytes", "KeyValueList": "repeated mvccpb.KeyValue",
           "signed": "int64", "unsigned": "uint64", "forEachUnsigned": "uint64", "bool": "bool", "bytes": "bytes"}
SYNONYMS = {"append": "app", "exists": "exist", "isdirectory": "dir", "kind": "type", "nodeid": "node",
            "previous": "prev", "propose": "prop", "response": "resp", "snapshot": "snap", "value": "val"}
DECLARATION = r"(?ms)^{0}(?:\w+ )*(?:struct|enum|class|extension) ([\w.]+)([^{{]*\{{\n.*?)^{0}\}}"


def plain(name):
    """Returns the spelling that our name and etcd's have in common: `prevval` for previousValue and PrevValue."""
    return re.sub("|".join(SYNONYMS), lambda word: SYNONYMS[word[0]], name.lower().replace("_", ""))


def declarations(sources):
    """Returns the text of each type and its extensions, without comments and nested structs, by its qualified name."""
    texts = collections.defaultdict(str)
    for source in sources:
        for name, text in re.findall(DECLARATION.format(""), re.sub(r"(?m)^ *//.*\n", "", source)):
            for inner in re.finditer(DECLARATION.format("    "), text):
                texts[f"{name}.{inner[1]}"] += inner[2]
                if "struct " in inner[0]:
                    text = text.replace(inner[0], "")
            texts[name] += text
    return texts


def first(pattern, text):
    return match[1] if (match := re.search(pattern, text)) else "?"


def decoder_cases(text):
    """Yields each field number of a decoder's `switch`, with its statements."""
    for low, high, statements in re.findall(r"(?s)case (\d+)(?:\.\.\.(\d+))?:(.*?)(?=\n *(?:case|default)\b)", text):
        for number in range(int(low), int(high or low) + 1):
            yield str(number), statements


class Schema:
    """`lines` has the messages and enums of the Swift files whose texts are `sources`."""

    def __init__(self, sources):
        self.texts = declarations(sources)
        self.names = CODECS | {"InternalRaftRequest": "etcdserverpb.InternalRaftRequest"}
        for owner, text in self.texts.items():
            if name := re.search(r'static let (?:message|enum)Name = "(.*)"', text):
                self.names[owner] = name[1]
        declared = sum(len(re.findall(r"static \w+ (?:message|enum)Name\b(?!: String \{ get \})", text))
                       for text in sources)
        assert declared == len(self.names) - len(CODECS) - 1, "cannot read the declaration of a message or an enum"
        # A decoder that is missing in CODECS appears under the name of its type.
        self.lines = {self.names.get(owner, owner) for owner, text in self.texts.items()
                      if owner in self.names or "ProtobufReader(" in text}
        for owner, name in self.names.items():
            text = self.texts[owner]
            if "enumName" in text:
                rows = self.open_enum(text)
            elif text.startswith(": UInt64"):
                rows = [(first(r"= (\d+)$", case), plain(case.split()[0])) for case in re.findall("case (.*)", text)]
            else:
                rows = self.codec(owner, text) if owner in CODECS else self.message(owner, text)
            self.lines |= {" ".join([name, *row]) for row in rows}

    def resolve(self, owner, swift):
        """Returns the protobuf type for a Swift type that `owner` mentions."""
        if swift.startswith("["):
            return "repeated " + self.resolve(owner, swift.strip("[]"))
        return SCALARS.get(swift) or self.names.get(f"{owner}.{swift}") or self.names.get(swift, "?")

    def open_enum(self, text):
        names = re.findall(r'"(\w+)"', first(r"(?s)let names = \[(.*?)\]", text))
        spellings = {plain(name): name for name in names}
        return [(str(number), name) for number, name in enumerate(names)] + [
            (number, spellings.get(plain(constant), "?"))
            for constant, number in re.findall(r"let (\w+) = Self\(rawValue: (.*)\)", text)]

    def message(self, owner, text):
        """Returns the fields that a message passes to a FieldVisitor."""
        if text.startswith(": HeaderOnlyResponse"):
            text += self.texts["HeaderOnlyResponse"]
        elif owner == "InternalRaftRequest":
            text += self.texts["InternalRaftRequest.Kind"]
        types = {number: self.resolve(owner, first(r"(\w+)(?:\.self|\(decoding:)", statements))
                 for number, statements in decoder_cases(text)}
        fields = re.findall(r'visitor\.field\((\d+), "(\w+)", &(\w+)\)', text)
        for number, name, variable in fields:
            # A property that is named after another field has been mixed up with it.
            if plain(variable) not in (plain(other) for _, other, _ in fields if other != name):
                types[number] = self.resolve(owner, first(rf'var {variable}(?:: | = )(\[[\w.]+\]|\w+|"")', text))
        for number, case in re.findall(r'visitor\.choice\((\d+), "\w+", \w+\?\.(\w+)\)', text):
            types[number] = "oneof " + self.resolve(owner, first(rf"case {case}\((\w+)\)", text))
        calls = re.findall(r"(?:visitor|reader|writer)\.(?:field|choice|message)\(\s*([^,]*),\s*([^,]*)", text)
        return rows_of([(number, name.strip('"')) for number, name in calls if name != '"other"'], types)

    def codec(self, owner, text):
        """Returns the fields that a codec writes, with the types as which it reads them. Some codecs only read."""
        written = r"(?:for \w+ in (\w+) {[^}]*?)?output\.append(?:Field|Header)\(([^,]*),\s*(?:\w+: |\w+\()?(\w*)"
        names = [(number, plain(sequence or value)) for sequence, number, value in re.findall(written, text)]
        numbers, types = dict(names), {}
        for number, statements in decoder_cases(text):
            # The first that applies: a nested message or an enum, a narrower integer, the method of the reader.
            candidates = (first(pattern, statements) for pattern in (
                r"([\w.]+)\((?:decoding|rawValue|number):", r"(UInt32)\(", r"reader\.(\w+)"))
            kind = next((kind for swift in candidates if (kind := self.resolve(owner, swift)) != "?"), "?")
            types[number] = "repeated " * (".append(" in statements) + kind
            if number in numbers or not numbers:
                names += [(number, plain(name)) for name in re.findall(r"(\w+)(?: = |\.append\()", statements)[-1:]]
        return rows_of(names, types)


def rows_of(names, types):
    """Joins pairs of a number and a name with the types by number."""
    unnamed = [(number, "?") for number in types.keys() - dict(names).keys()]
    return [(number, name, types.get(number, "?")) for number, name in names + unnamed]


def sources(root):
    """Returns the texts of the Swift files that may define a message."""
    texts = (path.read_text() for path in sorted(root.glob("Sources/**/*.swift")) if path.parent.name != "Raft")
    return [(root / "Sources/Protocols/Raft/Message.swift").read_text(),
            *(text for text in texts if re.search(r"messageName|enumName|ProtobufReader\(", text))]
