//  The gRPC server of the v3 API: finds the method of a call and reads its header fields. Rejects
//  invalid calls with the same texts as grpc-go.

package import EtcdHTTPServer
import EtcdNet
package import EtcdRequestDispatch
import EtcdUsage
import Glibc
import RuntimeCore

/// Serves the gRPC calls of client listeners. Shared by all event loops.
package final class GRPCServer: GRPCServerHandler {
    package struct Settings: Sendable {
        /// The maximum size of a client's message.
        package var messageBytesMax: Int

        /// Allowance for gRPC's overhead per request (Protocol/grpc-v3.md 4).
        static let overheadBytes = 512 << 10

        package init(maxRequestBytes: Int) {
            messageBytesMax = maxRequestBytes + Settings.overheadBytes
        }
    }

    private let table: MethodRegistry
    private let paths: CallPaths
    private let dispatchers: ReplyDispatchers
    private let settings: Settings

    package init(table: MethodRegistry, dispatchers: ReplyDispatchers, settings: Settings) {
        self.table = table
        self.dispatchers = dispatchers
        self.settings = settings
        paths = CallPaths(table.endpoints)
    }

    package func begin(_ stream: GRPCServerStream, fields: RequestFields) {
        do throws(CallRejection) {
            try checkKind(stream, fields)
            let metadata = try metadata(of: stream, fields)
            guard let endpoint = fields.value(of: ":path").flatMap({ paths.find($0) }) else {
                throw unknown(fields)
            }
            let encoding = try CallEncoding(fields)
            let memoryBytesMax = stream.connection?.memory.budget.requestBytesMax(copies: 1) ?? .max
            stream.messageBytesMax = min(settings.messageBytesMax, memoryBytesMax)
            let call = GRPCCallTransport(
                stream: stream, endpoint: endpoint, encoding: encoding, metadata: metadata,
                dispatcher: dispatchers.dispatcher(of: stream.eventLoop))
            call.isLimitedByMemory = memoryBytesMax < settings.messageBytesMax
            call.account = table.accounts?.account(metadata, api: .grpc, on: stream.eventLoop) {
                fields.text(of: "user-agent")
            }
            stream.receiver = call
            call.begin()
        } catch {
            record(error.status, stream, fields)
            stream.reject(
                httpStatus: error.httpStatus, status: error.status.code.rawValue,
                message: error.status.message)
        }
    }

    /// Writes the audit record of a call that is rejected because of its header fields.
    private func record(_ status: GRPCStatus, _ stream: GRPCServerStream, _ fields: RequestFields) {
        guard let supervision = table.supervision, let connection = stream.connection else {
            return
        }
        let metadata =
            (try? self.metadata(of: stream, fields)) ?? CallMetadata(connection: connection)
        supervision.audit(fields.text(of: ":path") ?? "", isWrite: true, metadata, api: .grpc)?
            .note(status)
    }

    // MARK: header fields

    /// Throws unless this is a gRPC request.
    private func checkKind(_ stream: GRPCServerStream, _ fields: RequestFields)
        throws(CallRejection)
    {
        let type = fields.value(of: "content-type").map { ContentSubtype($0) }
        switch type ?? ContentSubtype.none {
        case .none:
            let text = fields.text(of: "content-type") ?? ""
            throw CallRejection(
                415, .invalidArgument, "invalid gRPC request content-type \"\(text)\"")
        case .plain: break
        case .named(let name): stream.contentSubtype = name
        }
        guard fields.value(of: ":method")?.equals("POST") ?? false else {
            let method = fields.text(of: ":method") ?? ""
            throw CallRejection(
                405, .internal,
                "Received a HEADERS frame with :method \"\(method)\" which should be POST")
        }
    }

    private func metadata(of stream: GRPCServerStream, _ fields: RequestFields)
        throws(CallRejection) -> CallMetadata
    {
        guard let connection = stream.connection else {
            throw CallRejection(200, .canceled, GRPCStatus.canceled.message)
        }
        let token = fields.text(of: "token") ?? fields.text(of: "authorization")
        var timeout: UInt64?
        if let text = fields.text(of: "grpc-timeout") {
            timeout = try CallTimeout.milliseconds(text)
        }
        let version = fields.value(of: "client-api-version")
        let isVersionValid = version.map { String(validating: $0, as: UTF8.self) != nil }
        return CallMetadata(
            token: token.map(CallMetadata.withoutScheme),
            requiresLeader: fields.value(of: "hasleader")?.equals("true") ?? false,
            timeoutMilliseconds: timeout,
            isFromGateway: fields.value(of: "grpcgateway-accept") != nil,
            clientAPIVersion: version.map { String(decoding: $0, as: UTF8.self) },
            hasValidAPIVersion: isVersionValid ?? true,
            traceparent: table.tracer == nil ? nil : fields.text(of: "traceparent"),
            isProbe: fields.value(of: "x-etcd-swift-probe") != nil, connection: connection)
    }

    private func unknown(_ fields: RequestFields) -> CallRejection {
        let path = fields.text(of: ":path") ?? ""
        let names = path.hasPrefix("/") ? path.dropFirst() : path[...]
        guard let slash = names.lastIndex(of: "/") else {
            return CallRejection(200, .unimplemented, "malformed method name: \"\(path)\"")
        }
        let service = names[..<slash]
        guard table.services.contains(String(service)) else {
            return CallRejection(200, .unimplemented, "unknown service \(service)")
        }
        let method = names[slash...].dropFirst()
        return CallRejection(
            200, .unimplemented, "unknown method \(method) for service \(service)")
    }
}

/// Why a call is rejected.
struct CallRejection: Error {
    let httpStatus: Int
    let status: GRPCStatus

    init(_ httpStatus: Int, _ code: GRPCStatus.Code, _ message: String) {
        self.httpStatus = httpStatus
        status = GRPCStatus(code, message)
    }
}

/// The methods by their gRPC paths, grouped by the length of the path. Few paths have the same
/// length, so comparing them is faster than hashing.
struct CallPaths: Sendable {
    private struct Entry: Sendable {
        let path: [UInt8]
        let endpoint: RegisteredMethod
    }

    private var byLength: [[Entry]] = []

    init(_ endpoints: [RegisteredMethod]) {
        for endpoint in endpoints {
            let path = Array(endpoint.method.path.utf8)
            while byLength.count <= path.count { byLength.append([]) }
            byLength[path.count].append(Entry(path: path, endpoint: endpoint))
        }
    }

    func find(_ path: UnsafeRawBufferPointer) -> RegisteredMethod? {
        guard path.count < byLength.count, let start = path.baseAddress else { return nil }
        for position in byLength[path.count].indices
        where memcmp(byLength[path.count][position].path, start, path.count) == 0 {
            return byLength[path.count][position].endpoint
        }
        return nil
    }
}

/// The part of a content type after `application/grpc`.
enum ContentSubtype: Equatable {
    /// Not a gRPC content type.
    case none
    case plain
    case named(String)

    init(_ value: UnsafeRawBufferPointer) {
        let base: StaticString = "application/grpc"
        guard value.begins(with: base) else {
            self = .none
            return
        }
        let rest = value.dropFirst(base.utf8CodeUnitCount)
        switch rest.first {
        case nil: self = .plain
        case UInt8(ascii: "+"), UInt8(ascii: ";"):
            let name = rest.dropFirst()
            self = name.isEmpty ? .plain : .named(String(decoding: name, as: UTF8.self))
        default: self = .none
        }
    }
}

/// The client's timeout on the wire: up to eight digits and a unit.
enum CallTimeout {
    static func milliseconds(_ text: String) throws(CallRejection) -> UInt64 {
        let bytes = text.utf8
        if bytes.count < 2 { throw malformed("timeout string is too short", text) }
        if bytes.count > 9 { throw malformed("timeout string is too long", text) }
        let perUnit: (multiplier: UInt64, divisor: UInt64)
        switch bytes.last.map(Unicode.Scalar.init) {
        case "H": perUnit = (3_600_000, 1)
        case "M": perUnit = (60_000, 1)
        case "S": perUnit = (1_000, 1)
        case "m": perUnit = (1, 1)
        case "u": perUnit = (1, 1_000)
        case "n": perUnit = (1, 1_000_000)
        default: throw malformed("timeout unit is not recognized", text)
        }
        let digits = Substring(bytes.dropLast())
        guard digits.utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }), let number = UInt64(digits)
        else {
            throw CallRejection(
                400, .internal,
                "malformed grpc-timeout: strconv.ParseUint: parsing \"\(digits)\": invalid syntax")
        }
        return (number * perUnit.multiplier + perUnit.divisor - 1) / perUnit.divisor
    }

    private static func malformed(_ reason: String, _ text: String) -> CallRejection {
        CallRejection(400, .internal, "malformed grpc-timeout: transport: \(reason): \"\(text)\"")
    }
}
