//  A load generator for gRPC over HTTP/2 that needs little CPU time: one thread, requests encoded
//  in advance, and responses mostly just counted. h2load needs as much for a call as our server.
//
//  It prints "ready" after its setup, and runs until its standard input ends. Then it prints the
//  number of operations, their duration in seconds, and the number of errors.

import Glibc

private let usage = """
    usage: load-generator SCENARIO ports=PORT,... [NAME=VALUE]...
      calls path= requests= [watches=]  sends the requests in turn; with watches, an operation ends
                                        when its events have arrived through every port
      writer keys= bytes=               puts random ones of the keys of `fill`
      fill keys= bytes=                 stores keys with values of this size, and ends by itself
      watches keys=                     creates idle watches
      replay watches= events=           creates the watches, and ends after this number of events
      leases keys= ttl=                 grants the leases 1 to `keys`, and keeps them alive
      fleet first= clients= ttl=        clients with a connection, a lease and a watch each, which
            connecting=                 are numbered from `first`; see Fleet.swift
    requests, watches  files of messages with their gRPC prefixes
    connections=1      are spread over the ports of 127.0.0.1
    streams=1          concurrent calls on each connection
    rate               calls a second at most
    limit              calls in total at most, for `calls`
    events=1           the events that a call causes through each port
    paused             with any value, the calls begin after a line on the standard input
    token              is sent with each call; 126 bytes at most
    cert, key          the client's files for TLS; the server is not verified
    log                receives the latencies in microseconds, as 32-bit numbers
    """

@main
struct LoadGenerator {
    static func main() {
        signal(SIGPIPE, SIG_IGN)
        do {
            try run(CommandLine.arguments.dropFirst())
        } catch {
            say("\((error as? Failure)?.text ?? "\(error)")", to: STDERR_FILENO)
            exit(1)
        }
    }
}

private func run(_ words: ArraySlice<String>) throws {
    let options = try Options(words.dropFirst())
    if words.first == "fleet" { return try Fleet(options).run() }
    let load = try Load(options)
    switch words.first {
    case "calls": try load.calls()
    case "writer": try load.writer()
    case "fill": try load.fill()
    case "watches": try load.idleWatches()
    case "replay": try load.replay()
    case "leases": try load.leases()
    default: throw Failure(text: usage)
    }
    if let path = options["log"] {
        guard let log = fopen(path, "wb") else { throw Failure(text: "cannot write \(path)") }
        _ = load.latencies.withUnsafeBytes { fwrite($0.baseAddress, 1, $0.count, log) }
        fclose(log)
    }
    say("\(load.latencies.count) \(Double(load.end - load.start) / 1e9) \(load.errors)")
}

/// The NAME=VALUE words of the command line.
struct Options {
    private var values = ["connections": "1", "streams": "1", "events": "1"]

    init(_ words: ArraySlice<String>) throws {
        for word in words {
            let parts = word.split(separator: "=", maxSplits: 1)
            guard parts.count == 2 else { throw Failure(text: usage) }
            values[String(parts[0])] = String(parts[1])
        }
    }

    subscript(name: String) -> String? { values[name] }

    func text(_ name: String) throws -> String {
        guard let text = values[name] else { throw Failure(text: "\(name) is missing\n\(usage)") }
        return text
    }

    func count(_ name: String) throws -> Int {
        guard let count = Int(try text(name)), count > 0 else {
            throw Failure(text: "\(name) must be a positive integer")
        }
        return count
    }

    func ports() throws -> [UInt16] {
        try text("ports").split(separator: ",").map {
            guard let port = UInt16($0) else { throw Failure(text: "\($0) is not a port") }
            return port
        }
    }

    /// Returns the messages of the file that `name` names, with their prefixes; at least one.
    func messages(_ name: String) throws -> [[UInt8]] {
        let path = try text(name)
        guard let file = fopen(path, "rb") else { throw Failure(text: "cannot read \(path)") }
        defer { fclose(file) }
        fseek(file, 0, SEEK_END)
        var bytes = [UInt8](repeating: 0, count: ftell(file))
        rewind(file)
        let count = fread(&bytes, 1, bytes.count, file)
        var found: [[UInt8]] = []
        let used = Messages.split(bytes[..<count]) { found.append(Array($0)) }
        guard used == count, !found.isEmpty else {
            throw Failure(text: "\(path) has no complete message at byte \(used)")
        }
        return found
    }
}

/// Returns the monotonic time in nanoseconds.
func now() -> Int {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return time.tv_sec * 1_000_000_000 + time.tv_nsec
}

/// Writes a line without buffering.
func say(_ line: String, to descriptor: Int32 = STDOUT_FILENO) {
    _ = write(descriptor, line + "\n", line.utf8.count + 1)
}

struct Failure: Error {
    var text: String
}
