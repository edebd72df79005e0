//  Signatures of S3 requests.

import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackup

/// The first four are examples of Amazon's documentation, the last one was signed by botocore.
@Suite(.oneAtATime) struct S3RequestTests {
    private static let host = "examplebucket.s3.amazonaws.com"

    private func signature(
        of request: S3Request, host: String = host, region: String = "us-east-1",
        token: String? = nil
    ) -> String {
        guard
            let credentials = S3Credentials(
                accessKey: "AKIAIOSFODNN7EXAMPLE",
                secretKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", sessionToken: token)
        else { return "" }
        let headers = request.signature(
            credentials, region: region, host: host,
            at: WallTime(unixNanoseconds: 1_369_353_600_000_000_000))
        return headers["Authorization"]?.split(separator: "Signature=").last.map(String.init) ?? ""
    }

    @Test("A range of a file")
    func range() {
        let request = S3Request(
            method: "GET", path: "/test.txt", headers: ["Range": "bytes=0-9"])
        #expect(
            signature(of: request)
                == "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41")
    }

    @Test("A query without a value")
    func emptyValue() {
        let request = S3Request(method: "GET", path: "/", query: ["lifecycle": ""])
        #expect(
            signature(of: request)
                == "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543")
    }

    @Test("A list")
    func list() {
        let request = S3Request(
            method: "GET", path: "/", query: ["prefix": "J", "max-keys": "2"])
        #expect(
            signature(of: request)
                == "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7")
    }

    @Test("A file with a body")
    func body() {
        let request = S3Request(
            method: "PUT", path: "/test$file.text",
            headers: [
                "Date": "Fri, 24 May 2013 00:00:00 GMT",
                "x-amz-storage-class": "REDUCED_REDUNDANCY",
            ], body: ByteBuffer(string: "Welcome to Amazon S3."))
        #expect(
            signature(of: request)
                == "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd")
    }

    @Test("A part, with a session token and characters that must be encoded")
    func part() {
        let request = S3Request(
            method: "PUT", path: "/b/back ups/ü+etcd.db",
            query: ["partNumber": "2", "uploadId": "a b/+=~"], body: ByteBuffer(string: "part"))
        #expect(
            request.target
                == "/b/back%20ups/%C3%BC%2Betcd.db?partNumber=2&uploadId=a%20b%2F%2B%3D~")
        #expect(
            signature(
                of: request, host: "127.0.0.1:9000", region: "eu-central-1", token: "to/ken==")
                == "449ee9da8c679efc05ef81c24c28a593bd51688ae44c9149c13783c2f1336c1a")
    }
}
