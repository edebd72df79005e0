//  The forms of endpoints.

import EtcdClient
import TestSupport
import Testing

@Suite("forms of endpoints", .oneAtATime)
struct EndpointSyntaxTests {
    @Test(
        "an endpoint becomes an origin",
        arguments: [
            (" h:1 ", "http://h:1"), (":2379", "http://127.0.0.1:2379"),
            ("https://:1", "https://127.0.0.1:1"), ("[]:1", "http://127.0.0.1:1"),
            ("HTTPS://h:1", "https://h:1"), ("http://u:p@h:1/a@b?c#d", "http://h:1"),
            ("h:+01", "http://h:1"), ("h:https", "http://h:443"), ("h", "http://h"),
            ("[::1]", "http://[::1]"), ("http://[fe80::1%25lo]:1", "http://[fe80::1%lo]:1"),
            ("unix:a:0", "unix://a:0"), ("unixs:/a", "unixs:///a"),
            ("UNIX:///a%2e?b", "unix:///a."),
            ("h:nosuch", "http://h:nosuch"), ("dns:///h:1", "dns:///h:1"), ("", "http://"),
        ] as [(String, String)])
    func origin(endpoint: String, expected: String) {
        #expect(ClientSettings(endpoints: [endpoint]).origin(endpoint) == expected)
    }

    @Test(
        "the first endpoint, then the TLS settings, decide on TLS where an endpoint does not",
        arguments: [
            ("https://a:1", false, "b:1", "https://b:1"), ("http://a:1", true, "b:1", "http://b:1"),
            ("a:1", true, "b:1", "https://b:1"), ("unix://a", true, "unix://a", "unixs://a"),
            ("http://a:1", true, "https://b:1", "https://b:1"),
        ] as [(String, Bool, String, String)])
    func security(first: String, prefersTLS: Bool, endpoint: String, expected: String) {
        var settings = ClientSettings(endpoints: [first, endpoint])
        settings.prefersTLS = prefersTLS
        #expect(settings.origin(endpoint) == expected)
    }
}
