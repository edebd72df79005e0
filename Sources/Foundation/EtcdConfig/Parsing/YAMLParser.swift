//  Parses a YAML document into a tree with libyaml, by the rules of etcd's YAML library.

import CYAML
import CommandLineParser
import RuntimeCore

/// A value of a YAML document. Aliases and merge keys are resolved.
struct YAMLNode {
    enum Content {
        /// Only a plain scalar, without quotes, can be a number, a boolean or null.
        case scalar(String, isPlain: Bool)
        /// A scalar with the tag `!!binary`.
        case binary
        case sequence([YAMLNode])
        case mapping(YAMLMapping)
    }

    let content: Content
    /// The depth of nesting below this node; 0 for a scalar.
    let height: Int
    /// Whether this node has an anchor, which an alias of it has not.
    let isAnchored: Bool
}

/// Keys and values in the order of their first occurrence.
struct YAMLMapping {
    typealias Pair = (key: String, value: YAMLNode, line: Int)

    private(set) var pairs: [Pair] = []
    private var positions: [String: Int] = [:]

    /// Adds a pair, or replaces the pair with the same key. Returns the replaced pair, if any.
    @discardableResult
    mutating func set(_ pair: Pair) -> Pair? {
        guard let position = positions[pair.key] else {
            positions[pair.key] = pairs.count
            pairs.append(pair)
            return nil
        }
        defer { pairs[position] = pair }
        return pairs[position]
    }
}

package enum YAMLSyntax {
    /// Returns why a text is not YAML; `nil` if it is.
    package static func flaw(in text: [UInt8]) -> String? {
        do throws(ValueError) { try YAMLParser(text).checkSyntax() } catch { return "\(error)" }
        return nil
    }
}

/// Parses the first document of a text. Can be used once.
final class YAMLParser {
    private struct Event {
        let type: yaml_event_type_t
        /// The number of the line in the file, starting at 1.
        let line: Int
        /// The text of a scalar, or the name of an alias.
        var text = ""
        var isPlain = false
        var isBinary = false
        var anchor: String?
    }

    /// The parser and its input are allocated, because libyaml keeps pointers to both.
    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let input: UnsafeMutableBufferPointer<UInt8>
    private var anchors: [String: YAMLNode] = [:]
    private var mergedPairs = 0
    /// Warnings about valid YAML that is probably a mistake, such as a duplicate key.
    private(set) var warnings: [String] = []
    /// The pairs of the top level that have no effect: replaced ones, and those of later documents.
    private(set) var ignored: [YAMLMapping.Pair] = []

    init(_ file: [UInt8]) {
        // libyaml decodes UTF-16 itself, as etcd's library does. But it rejects a tab before a
        // comment, and some characters in it, so it gets empty lines in the place of those.
        let lines = String(file: file).utf8.split(separator: 10, omittingEmptySubsequences: false)
            .map { line in
                let first = line.first { !" \t\r".utf8.contains($0) } ?? UInt8(ascii: "#")
                return first == UInt8(ascii: "#") && !line.dropLast().contains(13)
                    ? [] : Array(line)
            }
        let bytes = file.contains(0) ? file : Array(lines.joined(separator: [10]))
        input = .allocate(capacity: bytes.count + 1)
        _ = input.initialize(from: bytes + [0])
        precondition(yaml_parser_initialize(parser) == 1, "out of memory")
        yaml_parser_set_input_string(parser, input.baseAddress, bytes.count)
    }

    deinit {
        yaml_parser_delete(parser)
        parser.deallocate()
        input.deallocate()
    }

    /// Parses the first document. Returns `nil` if the text contains none.
    func document() throws(ValueError) -> YAMLNode? {
        _ = try next()  // The start of the stream.
        guard try next().type == YAML_DOCUMENT_START_EVENT else { return nil }
        let root = try node(try next(), depth: 0)
        let end = try next()
        var following = try? next()
        if following?.type != YAML_STREAM_END_EVENT {
            warnings.append(
                "line \(end.line): the first YAML document ends here; the rest is ignored")
        }
        while following?.type == YAML_DOCUMENT_START_EVENT {
            if case .mapping(let other) = try node(try next(), depth: 0).content {
                ignored += other.pairs
            }
            _ = try next()
            following = try? next()
        }
        return root
    }

    /// Reads all documents without building them, and throws at the first error of the syntax.
    fileprivate func checkSyntax() throws(ValueError) {
        var names: Set<String> = []
        var depth = 0
        while let event = try next(before: YAML_STREAM_END_EVENT) {
            if let anchor = event.anchor { names.insert(anchor) }
            switch event.type {
            case YAML_SEQUENCE_START_EVENT, YAML_MAPPING_START_EVENT: depth += 1
            case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT: depth -= 1
            case YAML_ALIAS_EVENT where !names.contains(event.text):
                throw ValueError("line \(event.line): unknown anchor '\(event.text)' referenced")
            default: break
            }
            try check(depth: depth, event)
        }
    }

    private func node(_ event: Event, depth: Int) throws(ValueError) -> YAMLNode {
        let content: YAMLNode.Content
        var height = 0
        switch event.type {
        case YAML_ALIAS_EVENT:
            guard let target = anchors[event.text] else {
                throw ValueError("line \(event.line): unknown anchor '\(event.text)' referenced")
            }
            try check(depth: depth + target.height, event)
            return YAMLNode(content: target.content, height: target.height, isAnchored: false)
        case YAML_SEQUENCE_START_EVENT:
            try check(depth: depth + 1, event)
            var items: [YAMLNode] = []
            while let item = try next(before: YAML_SEQUENCE_END_EVENT) {
                items.append(try node(item, depth: depth + 1))
            }
            height = 1 + (items.map(\.height).max() ?? 0)
            content = .sequence(items)
        case YAML_MAPPING_START_EVENT:
            try check(depth: depth + 1, event)
            let mapping = try mapping(depth: depth + 1)
            height = 1 + (mapping.pairs.map(\.value.height).max() ?? 0)
            content = .mapping(mapping)
        default: content = event.isBinary ? .binary : .scalar(event.text, isPlain: event.isPlain)
        }
        let node = YAMLNode(content: content, height: height, isAnchored: event.anchor != nil)
        if let anchor = event.anchor { anchors[anchor] = node }
        return node
    }

    /// Reads a mapping. As in etcd, the last of several equal keys counts, including keys that `<<`
    /// merges.
    private func mapping(depth: Int) throws(ValueError) -> YAMLMapping {
        var mapping = YAMLMapping()
        while let event = try next(before: YAML_MAPPING_END_EVENT) {
            guard case .scalar(let key, let isPlain) = try node(event, depth: depth).content else {
                throw ValueError("line \(event.line): a key must be a text")
            }
            let value = try node(try next(), depth: depth)
            if isPlain, key == "<<" {
                try merge(value, into: &mapping, line: event.line)
            } else if let old = mapping.set((key, value, event.line)) {
                warnings.append("line \(event.line): \(key) replaces the value of line \(old.line)")
                if depth == 1 { ignored.append(old) }
            }
        }
        return mapping
    }

    private func merge(
        _ value: YAMLNode, into mapping: inout YAMLMapping, line: Int
    ) throws(ValueError) {
        var sources = [value]
        // The first of several mappings takes precedence.
        if case .sequence(let items) = value.content { sources = items.reversed() }
        for source in sources {
            guard case .mapping(let merged) = source.content else {
                throw ValueError(
                    "line \(line): map merge requires map or sequence of maps as the value")
            }
            mergedPairs += merged.pairs.count
            guard mergedPairs <= ConfigBounds.yamlExpansionMax else {
                throw YAMLParser.expansion(line: line)
            }
            for pair in merged.pairs { mapping.set(pair) }
        }
    }

    // MARK: Events

    private func next(before end: yaml_event_type_t) throws(ValueError) -> Event? {
        let event = try next()
        return event.type == end ? nil : event
    }

    private func next() throws(ValueError) -> Event {
        var raw = yaml_event_t()
        guard yaml_parser_parse(parser, &raw) == 1 else { throw failure }
        defer { yaml_event_delete(&raw) }
        var event = Event(type: raw.type, line: Int(raw.start_mark.line) + 1)
        switch raw.type {
        case YAML_ALIAS_EVENT: event.text = YAMLParser.string(raw.data.alias.anchor) ?? ""
        case YAML_SEQUENCE_START_EVENT:
            event.anchor = YAMLParser.string(raw.data.sequence_start.anchor)
        case YAML_MAPPING_START_EVENT:
            event.anchor = YAMLParser.string(raw.data.mapping_start.anchor)
        case YAML_SCALAR_EVENT:
            let scalar = raw.data.scalar
            event.text = String(
                decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length),
                as: UTF8.self)
            event.anchor = YAMLParser.string(scalar.anchor)
            switch YAMLParser.string(scalar.tag) {
            case nil: event.isPlain = scalar.style == YAML_PLAIN_SCALAR_STYLE
            case "!", YAML_STR_TAG: break
            case "tag:yaml.org,2002:binary": event.isBinary = true
            default: event.isPlain = true
            }
        default: break
        }
        return event
    }

    private static func string(_ text: UnsafeMutablePointer<yaml_char_t>?) -> String? {
        text.map { String(cString: $0) }
    }

    // MARK: Errors

    private func check(depth: Int, _ event: Event) throws(ValueError) {
        guard depth <= ConfigBounds.yamlDepthMax else {
            throw ValueError(
                "line \(event.line): nested more than \(ConfigBounds.yamlDepthMax) levels deep")
        }
    }

    static func expansion(line: Int) -> ValueError {
        ValueError("line \(line): the aliases up to here expand to too much text")
    }

    private var failure: ValueError {
        let state = parser.pointee
        guard let problem = state.problem.map({ String(cString: $0) }) else {
            return ValueError("out of memory")
        }
        // Invalid bytes have only an offset. The end of the text counts as a line.
        let end = state.error == YAML_READER_ERROR ? state.problem_offset : input.count
        let lines = input.prefix(end).count { $0 == UInt8(ascii: "\n") }
        let line =
            state.error == YAML_READER_ERROR ? lines : min(lines, Int(state.problem_mark.line))
        var text = "line \(line + 1): \(problem)"
        if let context = state.context, state.context_mark.line != line {
            text +=
                " (\(String(cString: context)) that begins in line "
                + "\(state.context_mark.line + 1))"
        }
        let written = input.split(separator: 10, omittingEmptySubsequences: false).dropFirst(line)
        if written.first?.prefix(while: " \t".utf8.contains).contains(9) == true {
            text += "\n   the line is indented with a tab; YAML needs spaces"
        }
        return ValueError(text)
    }
}
