//  Backups in an S3-compatible store.

import EtcdBackupPolicy
import EtcdConfig
import EtcdHTTPClient
import EtcdTLS
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore
import RuntimePosix

/// A backup store in an S3 bucket.
final class S3Bucket: BackupStore {
    /// Sends one request. If `isLocal` is true, no proxy is used.
    private typealias Exchange =
        @Sendable (HTTPClientRequest, _ isLocal: Bool, _ stallSeconds: Int64) async throws ->
        HTTPClientResponse

    /// The time for the store to join the parts of a file.
    private static let joinSeconds: Int64 = 180
    /// The time for a request to a service for credentials.
    private static let credentialsSeconds: Int64 = 10
    private static let attemptsMax = 4
    /// S3's limits for a multipart upload.
    private static let uploadPartBytesMin = 5 << 20
    private static let uploadPartsMax = 10_000
    /// The error codes that are retried although their status is 400 or 409.
    private static let transientCodes: Set = [
        "RequestTimeout", "RequestTimeoutException", "PriorRequestNotComplete", "BadDigest",
        "IncompleteBody", "OperationAborted", "SlowDown", "Throttling", "ThrottlingException",
        "RequestLimitExceeded",
    ]

    let url: String
    /// The prefix of all object names. It is empty or ends with a slash.
    private let prefix: String
    private let address: Locked<S3Address>
    private let credentials: S3CredentialChain
    private let exchange: Exchange
    let limits: StoreLimits

    init(
        _ bucket: String, prefix: String, _ settings: S3Settings, environment: [String: String],
        limits: StoreLimits
    ) throws(BackupError) {
        func given(_ setting: String) -> String? { setting.isEmpty ? nil : setting }
        let environment = environment.filter { !$0.value.isEmpty }
        let endpoint =
            given(settings.endpoint) ?? environment["AWS_ENDPOINT_URL_S3"]
            ?? environment["AWS_ENDPOINT_URL"]
        var profile: S3Profile?
        do {
            profile = try S3Profile(credentialsFile: settings.credentialsFile, environment)
        } catch {
            // The shared files may name another store than Amazon's. The file of the settings is
            // read again for each request, which fails until then.
            if endpoint == nil, settings.credentialsFile.isEmpty { throw error }
        }
        let url = "\(BackupLocation.bucket(bucket, prefix: prefix))"
        let region =
            given(settings.region) ?? environment["AWS_REGION"]
            ?? environment["AWS_DEFAULT_REGION"] ?? profile?["region"] ?? S3Address.defaultRegion
        let origin: String
        do {
            origin =
                try endpoint ?? profile?.endpoint(of: "s3") ?? S3Address.amazon("s3", in: region)
            try S3Settings.rejectKeys(in: origin)
            exchange = try Self.sender(environment)
        } catch {
            throw BackupError(url, error)
        }
        self.url = url
        self.prefix = prefix.isEmpty ? "" : "\(prefix)/"
        self.limits = limits
        address = Locked(
            S3Address(endpoint: origin, bucket: bucket, style: settings.style, region: region))
        credentials = S3CredentialChain(
            settings, environment: environment, region: region, clock: SystemClock(),
            send: { [exchange] in try await exchange($0, $1, Self.credentialsSeconds) })
    }

    /// Returns a function that sends requests with the CAs and the proxies of the environment.
    private static func sender(_ environment: [String: String]) throws -> Exchange {
        var tls = TLSOptions()
        tls.trustedCAFile = environment["AWS_CA_BUNDLE"] ?? environment["SSL_CERT_FILE"] ?? ""
        tls.dials = !tls.trustedCAFile.isEmpty
        let loops = MultiThreadedEventLoopGroup.singleton
        let client = HTTPClient(loops: loops, tls: try TLSContext(tls))
        let proxies = HTTPProxyChoice(environment: environment)
        return { request, isLocal, seconds in
            var request = request
            request.proxy = isLocal ? nil : try proxies.proxy(for: request.origin)
            return try await client.execute(
                request, on: loops.next(), timeout: .seconds(seconds),
                maximumBody: BackupTransfer.partBytes + 1 << 20
            ).get()
        }
    }

    // MARK: Files

    /// Tests access only by listing. A bucket with versioning or object locks would keep a test
    /// file forever.
    func probe() async throws(BackupError) { _ = try await list(prefix: "probe") }

    func list(prefix: String, after: String?, before: String?) async throws(BackupError)
        -> [StoredFile]
    {
        var files: [StoredFile] = []
        var query = ["list-type": "2", "delimiter": "/", "prefix": self.prefix + prefix]
        query["start-after"] = after.map { self.prefix + $0 }
        var sent: Set<[String: String]> = []
        while sent.insert(query).inserted {
            let page = try await send(S3Request(method: "GET", path: "/", query: query))
            let text = String(buffer: page.body)
            guard text.contains("</ListBucketResult>") else {
                throw BackupError("\(url): the list of files is incomplete")
            }
            for item in text.split(separator: "<Contents>").dropFirst() {
                let item = String(item)
                guard let name = item.xmlElement("Key")?.split(separator: "/").last,
                    let size = item.xmlElement("Size").flatMap({ Int($0) }), size >= 0
                else { throw BackupError("\(url): unexpected list of files") }
                let file = StoredFile(name: folder(of: prefix) + name, size: size)
                if let before, file.name >= before { return files }
                // Stores that page by marker ignore `start-after`, and some repeat the marker.
                if file.name > after ?? "", file.name != files.last?.name { files.append(file) }
            }
            guard text.xmlElement("IsTruncated") == "true" else { return files }
            // A page may be empty, for example if it covers only delete markers.
            let token = text.xmlElement("NextContinuationToken") ?? ""
            query["continuation-token"] = token.isEmpty ? nil : token
            guard token.isEmpty else { continue }
            // Stores such as Ceph before 2019 know only the first version of this request.
            let passed = [files.last?.name, after].compactMap { $0.map { self.prefix + $0 } }
            query["marker"] = (passed + [text.xmlElement("NextMarker") ?? ""]).max()
            query["start-after"] = query["marker"]
        }
        throw BackupError("\(url): the store does not continue the list of files")
    }

    func write(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws(BackupError) {
        do {
            if size <= uploadPartBytes(of: size) {
                var body = ByteBuffer()
                try await fill(&body, with: 0..<size, from: part)
                try await send(S3Request(method: "PUT", path: path(name), body: body))
            } else {
                try await writeParts(name, size: size, part: part)
            }
        } catch {
            throw BackupError("\(url)/\(name)", error)
        }
    }

    /// Returns the size of the parts in which a file is uploaded.
    private func uploadPartBytes(of size: Int) -> Int {
        max(limits.partBytes, Self.uploadPartBytesMin, size / Self.uploadPartsMax + 1)
    }

    /// Replaces the content of `body`. It does so in steps, so that there is no second copy.
    private func fill(
        _ body: inout ByteBuffer, with range: Range<Int>,
        from part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws {
        body.clear(minimumCapacity: range.count)
        for offset in stride(from: range.lowerBound, to: range.upperBound, by: limits.stepBytes) {
            body.writeBytes(
                try await part(offset, min(limits.stepBytes, range.upperBound - offset)))
        }
    }

    /// Writes a file as a multipart upload. The file appears only when all parts have arrived.
    private func writeParts(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws {
        let path = path(name)
        let start = try await send(S3Request(method: "POST", path: path, query: ["uploads": ""]))
        guard let upload = String(buffer: start.body).xmlElement("UploadId") else {
            throw BackupError("\(url)/\(name): the store did not begin an upload")
        }
        do {
            var list = ""
            var body = ByteBuffer()
            let partBytes = uploadPartBytes(of: size)
            for (index, offset) in stride(from: 0, to: size, by: partBytes).enumerated() {
                let number = index + 1
                try await fill(&body, with: offset..<min(offset + partBytes, size), from: part)
                let response = try await send(
                    S3Request(
                        method: "PUT", path: path,
                        query: ["partNumber": "\(number)", "uploadId": upload], body: body))
                let tag = response.headers.first(name: "ETag") ?? ""
                list += "<Part><PartNumber>\(number)</PartNumber><ETag>\(tag)</ETag></Part>"
            }
            let text = "<CompleteMultipartUpload>\(list)</CompleteMultipartUpload>"
            try await send(
                S3Request(
                    method: "POST", path: path, query: ["uploadId": upload],
                    body: ByteBuffer(string: text)), stallSeconds: [Self.joinSeconds])
        } catch {
            // Abort the upload, or the store would keep its parts indefinitely.
            _ = try? await send(
                S3Request(method: "DELETE", path: path, query: ["uploadId": upload]),
                stallSeconds: [limits.stallSeconds[0]])
            throw error
        }
    }

    func read(_ name: String, at offset: Int, count: Int) async throws(BackupError) -> [UInt8] {
        let response = try await send(
            S3Request(
                method: "GET", path: path(name),
                headers: ["Range": "bytes=\(offset)-\(offset + count - 1)"]))
        return Array(buffer: response.body)
    }

    func remove(_ name: String) async throws(BackupError) {
        try await send(S3Request(method: "DELETE", path: path(name)))
    }

    /// Frees nothing. A lifecycle rule of the bucket must delete incomplete uploads.
    func reclaimSpace() async {}

    func space() async -> BackupSpace? { nil }

    private func path(_ name: String) -> String { "/\(prefix)\(name)" }

    // MARK: Requests

    /// Signs and sends a request, whose path is relative to the bucket. Retries with growing pauses
    /// after network errors, server errors, timeouts, throttling and expired credentials. Follows
    /// the bucket to its region, as AWS's SDKs do.
    @discardableResult
    private func send(_ request: S3Request, stallSeconds: [Int64]? = nil) async throws(BackupError)
        -> HTTPClientResponse
    {
        var timeouts = stallSeconds ?? limits.stallSeconds
        var attempt = 1
        var redirections = 0
        while true {
            let used = address.withLock { $0 }
            let signed = httpRequest(request, to: used, try await credentials.current())
            let failure: BackupError
            var isFinal = false
            do {
                let response = try await exchange(signed, false, timeouts[0])
                // The store may report a late error in a response that began as a success.
                let isLate =
                    request.method == "POST" && String(buffer: response.body).contains("<Error>")
                if response.status < 300, !isLate { return response }
                let code = String(buffer: response.body).xmlElement("Code") ?? ""
                let next = address.withLock { address in
                    address.adapt(toErrorCode: code)
                    if let region = response.bucketRegion { address.move(to: region) }
                    return address
                }
                // The style and the region may each change once.
                if next != used, redirections < 2 {
                    redirections += 1
                    continue
                }
                // Amazon has no quotas; MinIO and Ceph report them in these ways.
                let isFull = response.status == 507 || code.hasSuffix("QuotaExceeded")
                failure = BackupError(
                    "\(url): \(request.method) \(request.path): \(response.errorText)"
                        + response.bucketLocation,
                    kind: isFull ? .full : response.status == 416 ? .corrupted : .other)
                if code == "ExpiredToken" {
                    await credentials.discard()
                } else {
                    let isTransient =
                        [408, 429].contains(response.status) || Self.transientCodes.contains(code)
                    isFinal = isFull || (300..<500).contains(response.status) && !isTransient
                }
            } catch let error as HTTPClientError where error.kind == .timeout {
                failure = BackupError(
                    "\(url): \(error): no progress for \(timeouts.removeFirst()) s")
                isFinal = timeouts.isEmpty
                if !isFinal { limits.reportStall(failure) }
            } catch {
                failure = BackupError(url, error)
            }
            guard !isFinal, attempt < Self.attemptsMax,
                (try? await Task.sleep(for: .seconds(1 << (attempt - 1)))) != nil
            else { throw failure }
            attempt += 1
        }
    }

    private func httpRequest(
        _ request: S3Request, to address: S3Address, _ credentials: S3Credentials
    ) -> HTTPClientRequest {
        var request = request
        request.path = address.path(of: request.path)
        // A bucket with Object Lock requires a checksum. This is the one that all stores know.
        if request.method == "PUT" { request.headers["Content-MD5"] = request.bodyMD5 }
        let host = String(address.origin.split(separator: "/").last ?? "")
        let signature = request.signature(
            credentials, region: address.region, host: host, at: SystemClock().now().wall)
        let headers = request.headers.merging(signature) { $1 }
        return HTTPClientRequest(
            method: request.method, origin: address.origin, target: request.target,
            headers: HTTPHeaders(headers.map { ($0.key, $0.value) }),
            body: request.body)
    }
}

extension HTTPClientResponse {
    /// The status, with the code and the message of an AWS error, as in `status 404: NoSuchBucket`.
    var errorText: String {
        (["status \(status)"] + ["Code", "Message"].compactMap(String(buffer: body).xmlElement))
            .joined(separator: ": ")
    }

    /// The region that a redirection or the rejection of a signature names for the bucket.
    fileprivate var bucketRegion: String? {
        guard (300...400).contains(status) else { return nil }
        return headers.first(name: "x-amz-bucket-region")
            ?? String(buffer: body).xmlElement("Region")
    }

    /// What the response says about the location of the bucket, as the end of an error.
    fileprivate var bucketLocation: String {
        let region = bucketRegion.map { "; the bucket is in the region \($0)" }
        let endpoint = String(buffer: body).xmlElement("Endpoint").map { "; its endpoint is \($0)" }
        return (region ?? "") + (endpoint ?? "")
    }
}

extension String {
    /// Returns the content of the first XML element with this name.
    func xmlElement(_ name: String) -> String? {
        guard let start = firstRange(of: "<\(name)>"),
            let end = self[start.upperBound...].firstRange(of: "</\(name)>")
        else { return nil }
        let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")]
        return entities.reduce(String(self[start.upperBound..<end.lowerBound])) {
            $0.replacing($1.0, with: $1.1)
        }
    }
}
