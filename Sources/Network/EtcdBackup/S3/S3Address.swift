//  The two ways in which a request names its bucket.

import EtcdConfig

/// The address of a bucket: `https://BUCKET.HOST/` in the virtual-hosted style, and
/// `https://HOST/BUCKET/` in the path style.
struct S3Address: Sendable, Equatable {
    static let defaultRegion = "us-east-1"
    /// The services that want the virtual-hosted style: Amazon S3, Alibaba OSS and Tencent COS. The
    /// prefix tells them from servers of customers in the same domain, such as load balancers.
    private static let virtualHosts: [(prefix: String, domain: String)] = [
        ("s3", ".amazonaws.com"), ("s3", ".amazonaws.com.cn"),
        ("oss", ".aliyuncs.com"), ("s3", ".aliyuncs.com"), ("cos", ".myqcloud.com"),
    ]
    /// The error codes with which OSS, COS, Huawei OBS and Volcengine TOS refuse the path style.
    private static let refusals = [
        "SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired",
        "InvalidPathAccess",
    ]

    /// The region with which requests are signed.
    private(set) var region: String
    private var endpoint: String
    private let bucket: String
    private var style: S3Settings.AddressingStyle

    /// With the style `auto`, unknown endpoints get the path style, as in boto3 and minio-go,
    /// because it needs no wildcard in DNS or in the certificate.
    init(
        endpoint: String, bucket: String, style: S3Settings.AddressingStyle,
        region: String = defaultRegion
    ) {
        self.region = region
        self.endpoint = endpoint.hasSuffix("/") ? String(endpoint.dropLast()) : endpoint
        self.bucket = bucket
        let host = Self.host(of: endpoint)
        let isKnown = Self.virtualHosts.contains {
            host.hasPrefix($0.prefix) && host.hasSuffix($0.domain)
        }
        // A wildcard certificate does not cover a bucket name with a dot.
        let isLabel = bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
        self.style = style == .auto && isKnown && isLabel ? .virtual : style
    }

    var origin: String {
        style == .virtual ? endpoint.replacing("://", with: "://\(bucket).") : endpoint
    }

    /// Returns the path of a request for `object`, which is `/KEY`, or `/` for the bucket itself.
    func path(of object: String) -> String {
        style == .virtual ? object : "/\(bucket)\(object == "/" ? "" : object)"
    }

    /// Changes the style `auto` to the virtual-hosted one if the store's error code asks for that.
    mutating func adapt(toErrorCode code: String) {
        if style == .auto, Self.refusals.contains(code) { style = .virtual }
    }

    /// Changes to the region that the store has named for the bucket. Only Amazon's public endpoint
    /// changes with it, so that no response can send the backups to another host.
    mutating func move(to region: String) {
        let isName = region.utf8.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789-".utf8.contains)
        guard isName, !region.isEmpty else { return }
        if endpoint == Self.amazon("s3", in: self.region) {
            endpoint = Self.amazon("s3", in: region)
        }
        self.region = region
    }

    /// Returns the URL of a service of AWS, such as `s3` or `sts`.
    static func amazon(_ service: String, in region: String) -> String {
        "https://\(service).\(region).amazonaws.com\(region.hasPrefix("cn-") ? ".cn" : "")"
    }

    /// Returns the host of `SCHEME://HOST[:PORT]`. An IPv6 address keeps its brackets.
    static func host(of origin: String) -> String {
        let authority = origin.split(separator: "/").last ?? ""
        let colon = authority.hasSuffix("]") ? nil : authority.lastIndex(of: ":")
        return String(authority[..<(colon ?? authority.endIndex)])
    }
}
