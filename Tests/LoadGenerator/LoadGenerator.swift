//  A load generator for gRPC over HTTP/2 that needs little CPU time: one thread, requests encoded
//  once, and responses only counted. h2load needs about as much time for a call as our server.
//
//  Usage: load-generator HOST PORT SECONDS LOG calls PATH BODY CONNECTIONS STREAMS
//         load-generator HOST PORT SECONDS LOG SCENARIO [KEYS [BYTES]]
//  BODY is a file with framed messages, which are sent in turn. BYTES is the size of values.
//  Writes the latencies in microseconds into LOG, as 32-bit little-endian numbers in order of the
//  responses, and prints the number of operations and their duration in seconds. A call that ends
//  without a message is an error with exit code 1.
//  The scenarios one-key, many-keys and keep-alive print "ready" after their setup, and wait for a
//  line. "watches" ends with that line, and "fill" when all keys are stored. "writer" begins a put
//  every SECONDS until its standard input ends.

import Glibc

@main
struct LoadGenerator {
    static func main() {
        do {
            try run(CommandLine.arguments)
        } catch {
            let text = "\((error as? Failure)?.text ?? "\(error)")\n"
            _ = write(STDERR_FILENO, text, text.utf8.count)
            exit(1)
        }
    }
}

private func run(_ words: [String]) throws {
    let usage = Failure(
        text: """
            usage: load-generator HOST PORT SECONDS LOG calls PATH BODY CONNECTIONS STREAMS
                   load-generator HOST PORT SECONDS LOG SCENARIO [KEYS [BYTES]]
            SCENARIO: one-key, many-keys, keep-alive, watches, fill or writer
            """)
    guard words.count >= 6, let port = UInt16(words[2]), let seconds = Double(words[3]) else {
        throw usage
    }
    let isCalls = words[5] == "calls"
    guard let keys = isCalls || words.count < 7 ? 10_000 : Int(words[6]), keys > 0,
        let valueBytes = isCalls || words.count < 8 ? 64 : Int(words[7])
    else { throw usage }
    let scenario = Scenario(
        host: words[1], port: port, nanoseconds: UInt64(seconds * 1e9), keys: keys,
        value: [UInt8](repeating: UInt8(ascii: "v"), count: valueBytes))
    var times: [UInt32] = []
    times.reserveCapacity(1 << 22)
    let result: Result
    switch words[5] {
    case "calls":
        guard words.count == 10, let connections = Int(words[8]), let streams = Int(words[9]) else {
            throw usage
        }
        let calls = try messages(in: words[7]).map {
            Call(authority: "\(words[1]):\(port)", path: words[6], body: $0)
        }
        result = try scenario.calls(calls, connections, streams, &times)
    case "one-key": result = try scenario.oneKey(&times)
    case "many-keys": result = try scenario.manyKeys(&times)
    case "keep-alive": result = try scenario.keepAlive(&times)
    case "watches": result = try scenario.idleWatches()
    case "writer": result = try scenario.writer(&times)
    case "fill": result = try scenario.fill(&times)
    default: throw usage
    }
    guard let log = fopen(words[4], "wb") else {
        throw Failure(text: "\(words[4]) can't be written")
    }
    _ = times.withUnsafeBytes { fwrite($0.baseAddress, 1, $0.count, log) }
    fclose(log)
    print(result.count, Double(result.nanoseconds) / 1e9)
}

/// Returns the messages of a file with their prefixes; at least one.
private func messages(in path: String) throws -> [[UInt8]] {
    guard let file = fopen(path, "rb") else { throw Failure(text: "\(path) can't be read") }
    defer { fclose(file) }
    fseek(file, 0, SEEK_END)
    var bytes = [UInt8](repeating: 0, count: ftell(file))
    rewind(file)
    let count = fread(&bytes, 1, bytes.count, file)
    var found: [[UInt8]] = []
    var at = 0
    while at + 5 <= count {
        let end = at + 5 + bytes.withUnsafeBytes { number($0, at + 1) }
        guard end <= count else { break }
        found.append(Array(bytes[at..<end]))
        at = end
    }
    guard at == count, !found.isEmpty else {
        throw Failure(text: "\(path) has no complete message at byte \(at)")
    }
    return found
}

func now() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

struct Failure: Error {
    var text: String
}
