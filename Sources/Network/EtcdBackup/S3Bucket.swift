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

/// A backup store in an S3 bucket. It uses path-style requests, which Amazon and compatible stores
/// support.
struct S3Bucket: BackupStore {
    /// The time for sending or receiving one part, and for the store to join the parts of a file.
    private static let timeout = TimeAmount.minutes(3)
    private static let attemptsMax = 4

    let url: String
    private let bucketPath: String
    /// The prefix of all object names. It is empty or ends with a slash.
    private let prefix: String
    private let endpoint: String
    private let region: String
    private let credentialsFile: String
    private let client: HTTPClient

    init(_ bucket: String, prefix: String, _ settings: S3Settings) throws(BackupError) {
        func chosen(_ values: String...) -> String { values.first { !$0.isEmpty } ?? "" }
        url = "\(BackupLocation.bucket(bucket, prefix: prefix))"
        bucketPath = "/\(bucket)"
        self.prefix = prefix.isEmpty ? "" : "\(prefix)/"
        region = chosen(
            settings.region, S3Credentials.variable("AWS_REGION"),
            S3Credentials.variable("AWS_DEFAULT_REGION"), "us-east-1")
        let address = chosen(
            settings.endpoint, S3Credentials.variable("AWS_ENDPOINT_URL"),
            "https://s3.\(region).amazonaws.com")
        endpoint = address.hasSuffix("/") ? String(address.dropLast()) : address
        credentialsFile = settings.credentialsFile
        var tls = TLSOptions()
        tls.trustedCAFile = chosen(
            S3Credentials.variable("AWS_CA_BUNDLE"), S3Credentials.variable("SSL_CERT_FILE"))
        tls.dials = !tls.trustedCAFile.isEmpty
        do {
            try S3Settings.rejectKeys(in: address)
            client = HTTPClient(
                loops: MultiThreadedEventLoopGroup.singleton, tls: try TLSContext(tls))
        } catch {
            throw BackupError(url, error)
        }
    }

    // MARK: Files

    /// Tests access only by listing. A bucket with versioning or object locks would keep a test
    /// file forever.
    func probe() async throws(BackupError) { _ = try await list(prefix: "probe") }

    func list(prefix: String) async throws(BackupError) -> [StoredFile] {
        var files: [StoredFile] = []
        var query = ["list-type": "2", "delimiter": "/", "prefix": self.prefix + prefix]
        while true {
            let page = try await send(S3Request(method: "GET", path: bucketPath, query: query))
            let text = String(buffer: page.body)
            guard text.contains("</ListBucketResult>") else {
                throw BackupError("\(url): the list of files is incomplete")
            }
            for item in text.split(separator: "<Contents>").dropFirst() {
                let item = String(item)
                guard let name = Self.element("Key", of: item)?.split(separator: "/").last,
                    let size = Self.element("Size", of: item).flatMap({ Int($0) })
                else { throw BackupError("\(url): unexpected list of files") }
                files.append(StoredFile(name: String(name), size: size))
            }
            guard Self.element("IsTruncated", of: text) == "true" else { return files }
            guard let last = files.last, query["start-after"] != self.prefix + last.name else {
                throw BackupError("\(url): the store does not continue the list of files")
            }
            query["start-after"] = self.prefix + last.name
        }
    }

    func write(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws(BackupError) {
        do {
            if size <= BackupTransfer.partBytes {
                let body = try await part(0, size)
                try await send(S3Request(method: "PUT", path: path(name), body: body))
            } else {
                try await writeParts(name, size: size, part: part)
            }
        } catch {
            throw BackupError("\(url)/\(name)", error)
        }
    }

    /// Writes a file as a multipart upload. The file appears only when all parts have arrived.
    private func writeParts(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws {
        let path = path(name)
        let start = try await send(S3Request(method: "POST", path: path, query: ["uploads": ""]))
        guard let upload = Self.element("UploadId", of: String(buffer: start.body)) else {
            throw BackupError("\(url)/\(name): the store did not begin an upload")
        }
        do {
            var list = ""
            for (index, offset) in stride(from: 0, to: size, by: BackupTransfer.partBytes)
                .enumerated()
            {
                let number = index + 1
                let body = try await part(offset, min(BackupTransfer.partBytes, size - offset))
                let response = try await send(
                    S3Request(
                        method: "PUT", path: path,
                        query: ["partNumber": "\(number)", "uploadId": upload], body: body))
                let tag = response.headers.first(name: "ETag") ?? ""
                list += "<Part><PartNumber>\(number)</PartNumber><ETag>\(tag)</ETag></Part>"
            }
            let body = "<CompleteMultipartUpload>\(list)</CompleteMultipartUpload>"
            try await send(
                S3Request(
                    method: "POST", path: path, query: ["uploadId": upload],
                    body: Array(body.utf8)))
        } catch {
            // Abort the upload, or the store would keep its parts indefinitely.
            _ = try? await send(
                S3Request(method: "DELETE", path: path, query: ["uploadId": upload]))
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
    func reclaimSpace() async -> Int? { nil }

    private func path(_ name: String) -> String { "\(bucketPath)/\(prefix)\(name)" }

    // MARK: Requests

    /// Sends a signed request. Retries with growing pauses after network errors, server errors and
    /// status 429.
    @discardableResult
    private func send(_ request: S3Request) async throws(BackupError) -> HTTPClientResponse {
        let credentials = try S3Credentials.read(file: credentialsFile)
        var attempt = 1
        while true {
            let failure: BackupError
            switch await exchange(httpRequest(request, credentials)) {
            case .success(let response):
                // The store may report a late error in a response that began as a success.
                let isLate =
                    request.method == "POST" && String(buffer: response.body).contains("<Error>")
                if response.status < 300, !isLate { return response }
                failure = error(request, response)
                if failure.kind == .full { throw failure }
                if (300..<500).contains(response.status), response.status != 429 { throw failure }
            case .failure(let error): failure = error
            }
            guard attempt < Self.attemptsMax,
                (try? await Task.sleep(for: .seconds(1 << (attempt - 1)))) != nil
            else { throw failure }
            attempt += 1
        }
    }

    private func exchange(
        _ request: HTTPClientRequest
    ) async -> Result<HTTPClientResponse, BackupError> {
        do {
            return .success(
                try await client.execute(
                    request, on: MultiThreadedEventLoopGroup.singleton.next(),
                    timeout: Self.timeout, maximumBody: BackupTransfer.partBytes + 1 << 20
                ).get())
        } catch {
            return .failure(BackupError(url, error))
        }
    }

    private func httpRequest(
        _ request: S3Request, _ credentials: S3Credentials
    ) -> HTTPClientRequest {
        let host = String(endpoint.split(separator: "/").last ?? "")
        let signature = request.signature(
            credentials, region: region, host: host, at: SystemClock().now().wall)
        let headers = request.headers.merging(signature) { $1 }
        return HTTPClientRequest(
            method: request.method, origin: endpoint, target: request.target,
            headers: HTTPHeaders(headers.map { ($0.key, $0.value) }),
            body: ByteBuffer(bytes: request.body))
    }

    private func error(_ request: S3Request, _ response: HTTPClientResponse) -> BackupError {
        let text = String(buffer: response.body)
        let details = ["Code", "Message"].compactMap { Self.element($0, of: text) }
        // Amazon has no quotas; MinIO and Ceph report them in these ways.
        let isFull = response.status == 507 || details.first?.hasSuffix("QuotaExceeded") == true
        return BackupError(
            "\(url): \(request.method) \(request.path): "
                + (["status \(response.status)"] + details).joined(separator: ": "),
            kind: isFull ? .full : response.status == 416 ? .corrupted : .other)
    }

    /// Returns the content of the first XML element with this name.
    private static func element(_ name: String, of text: String) -> String? {
        guard let start = text.firstRange(of: "<\(name)>"),
            let end = text[start.upperBound...].firstRange(of: "</\(name)>")
        else { return nil }
        return String(text[start.upperBound..<end.lowerBound])
    }
}
