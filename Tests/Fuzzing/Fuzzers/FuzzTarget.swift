//  The fuzzed parsers: of requests, certificates, messages of peers, responses to our clients, and
//  the files of a member. libFuzzer searches for inputs that cause a trap, a hang, unbounded memory
//  or an invalid access (scripts/fuzz.sh); the seeds are replayed as a test.
//
//  Not fuzzed: TLS handshakes, DNS responses, settings, and what the callers of the HTTP client
//  read from the bodies of responses (discovery, S3, versions and members of peers).

import RuntimeCore

/// A parser, with the name of its folder of seeds.
enum FuzzTarget: String, CaseIterable, Sendable {
    case http1, http2, websocket
    case grpc, messages, gatewayJSON, services
    case v2, credentials
    case appendStream, messageStream, snapshotBody, records, consensus
    case certificates, revocationList
    case http1Response, grpcResponse
    case log, snapshotFile, databasePages, databaseState, savedIndex
    case ageHeader, archiveSegment

    /// Parses the input. Returns for any input, and traps if an invariant is violated.
    ///
    /// - Returns: whether the input was used without an error; `nil` if the target does not know.
    @discardableResult
    func run(_ input: [UInt8]) -> Bool? {
        switch self {
        case .http1: HTTPFuzzing.http1(input)
        case .http2: HTTPFuzzing.http2(input)
        case .websocket: HTTPFuzzing.webSocket(input)
        case .grpc: CallFuzzing.framing(input)
        case .messages: CallFuzzing.messages(input)
        case .gatewayJSON: CallFuzzing.json(input)
        case .services: ServiceFuzzing.calls(input)
        case .v2: V2Fuzzing.requests(input)
        case .credentials: V2Fuzzing.credentials(input)
        case .appendStream: PeerFuzzing.appendStream(input)
        case .messageStream: PeerFuzzing.messageStream(input)
        case .snapshotBody: PeerFuzzing.snapshotBody(input)
        case .records: PeerFuzzing.records(input)
        case .consensus: return ConsensusFuzzing.messages(input)
        case .certificates: return CertificateFuzzing.chain(input)
        case .revocationList: return CertificateFuzzing.revocationList(input)
        case .http1Response: return ResponseFuzzing.http1(input)
        case .grpcResponse: return ResponseFuzzing.grpc(input)
        case .log: return WALFuzzing.segments(input)
        case .snapshotFile: return WALFuzzing.snapshotFile(input)
        case .databasePages: return DatabaseFuzzing.pages(input)
        case .databaseState: return DatabaseFuzzing.state(input)
        case .savedIndex: return DatabaseFuzzing.savedIndex(input)
        case .ageHeader: return BackupFuzzing.ageHeader(input)
        case .archiveSegment: return BackupFuzzing.archiveSegment(input)
        }
        return nil
    }
}

/// The first byte determines how the rest is split.
struct FuzzPieces: Sequence {
    let parts: [ArraySlice<UInt8>]

    init(_ input: [UInt8]) {
        let size = Int(input.first ?? 0)
        var rest = input.dropFirst()
        var parts: [ArraySlice<UInt8>] = []
        while !rest.isEmpty {
            let part = rest.prefix(size == 0 ? rest.count : size)
            parts.append(part)
            rest = rest.dropFirst(part.count)
        }
        self.parts = parts
    }

    func makeIterator() -> IndexingIterator<[ArraySlice<UInt8>]> { parts.makeIterator() }

    var whole: [UInt8] { Array(parts.joined()) }
}

/// The unread rest of an input. After its end, numbers are 0 and parts are empty.
struct FuzzInput {
    private var rest: ArraySlice<UInt8>

    init(_ input: [UInt8]) { rest = input[...] }

    var isEmpty: Bool { rest.isEmpty }

    mutating func byte() -> UInt8 { rest.popFirst() ?? 0 }

    /// Reads a big-endian number.
    mutating func number(bytes count: Int) -> UInt64 {
        (0..<count).reduce(0) { number, _ in number << 8 | UInt64(byte()) }
    }

    /// Reads a length and as many bytes. They get an allocation of their own, so that the
    /// sanitizer sees an access beyond them.
    mutating func part(lengthBytes: Int = 1) -> [UInt8] {
        let count = Int(number(bytes: lengthBytes))
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
    }
}

func littleEndian(_ number: some FixedWidthInteger & BitwiseCopyable) -> [UInt8] {
    withUnsafeBytes(of: number.littleEndian) { Array($0) }
}

/// Runs a step that no input may cause to fail.
func succeeding<Result>(_ body: () throws -> Result) -> Result {
    do {
        return try body()
    } catch {
        preconditionFailure("a step of the target has failed: \(error)")
    }
}

/// Checks an invariant that must hold for all inputs.
func promise(_ isKept: Bool, _ what: @autoclosure () -> String) {
    precondition(isKept, what())
}
