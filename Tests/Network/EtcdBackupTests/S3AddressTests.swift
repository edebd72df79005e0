//  The choice between the path style and the virtual-hosted style.

import EtcdConfig
import TestSupport
import Testing

@testable import EtcdBackup

@Suite(.oneAtATime) struct S3AddressTests {
    private func url(_ address: S3Address) -> String { address.origin + address.path(of: "/k") }

    @Test(
        "Cloud providers get the bucket in the host name, unless it is not a DNS label",
        arguments: [
            "s3.eu-west-1.amazonaws.com", "s3.cn-north-1.amazonaws.com.cn",
            "oss-cn-hangzhou-internal.aliyuncs.com", "s3.oss-cn-beijing.aliyuncs.com",
            "cos.ap-beijing.myqcloud.com:443",
        ])
    func clouds(host: String) {
        let endpoint = "https://\(host)/"
        #expect(
            url(S3Address(endpoint: endpoint, bucket: "b-1", style: .auto))
                == "https://b-1.\(host)/k")
        #expect(url(S3Address(endpoint: endpoint, bucket: "b", style: .path)) == endpoint + "b/k")
        for bucket in ["a.b", "Old_name"] {
            #expect(
                url(S3Address(endpoint: endpoint, bucket: bucket, style: .auto))
                    == "\(endpoint)\(bucket)/k")
        }
    }

    @Test(
        "Other servers get the bucket in the path",
        arguments: ["s3.example.com", "127.0.0.1:9000", "[::1]", "minio.elb.amazonaws.com"])
    func others(host: String) {
        #expect(
            url(S3Address(endpoint: "http://\(host)", bucket: "b", style: .auto))
                == "http://\(host)/b/k")
    }

    @Test("The region of a redirection changes only Amazon's public endpoint")
    func regions() {
        let amazon = S3Address.amazon("s3", in: S3Address.defaultRegion)
        for (endpoint, moved) in [
            (amazon, "https://b.s3.eu-west-1.amazonaws.com/k"),
            ("http://store", "http://store/b/k"),
        ] {
            var address = S3Address(endpoint: endpoint, bucket: "b", style: .auto)
            for region in ["eu-west-1", "", "example.com/"] {
                address.move(to: region)
                #expect(url(address) == moved && address.region == "eu-west-1")
            }
        }
    }

    @Test(
        "A server that refuses the path style changes the addressing only if the style is auto",
        arguments: S3Settings.AddressingStyle.allCases)
    func refusal(style: S3Settings.AddressingStyle) {
        var address = S3Address(endpoint: "http://store", bucket: "b", style: style)
        address.adapt(toErrorCode: "AccessDenied")
        #expect(url(address) == (style == .virtual ? "http://b.store/k" : "http://store/b/k"))
        address.adapt(toErrorCode: "PathStyleDomainForbidden")
        #expect(url(address) == (style == .path ? "http://store/b/k" : "http://b.store/k"))
    }
}
