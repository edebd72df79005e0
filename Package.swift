// swift-tools-version: 6.2
//  One manifest: a table of targets by level. A target imports only levels below its own
//  (Sources/README.md); scripts/lint.sh holds the imports against this order.

import PackageDescription

/// Whether the fuzzers are built (scripts/fuzz.sh); otherwise their seeds are a test.
let fuzzes = Context.environment["ETCD_SWIFT_FUZZ"] != nil
let sanitizers = "-sanitize=fuzzer,address"
/// For our modules only; in libraries, the sanitizer checks just the calls of `memcpy` and the
/// like. Assertions stay on, because they check the bounds of unsafe buffers.
let fuzzing: [SwiftSetting] =
    fuzzes ? [.unsafeFlags([sanitizers, "-O", "-assert-config", "Debug"])] : []

let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .treatAllWarnings(as: .error),
    // What SwiftPM does by itself leaves out whatever is `package`: 10 to 15 % of a put.
    .unsafeFlags(["-cross-module-optimization"], .when(configuration: .release)),
]

/// Whether the portable program is built (scripts/build.sh). It contains all its libraries, so that
/// it runs on every Linux of its architecture and in every container.
let isPortable = Context.environment["ETCD_SWIFT_PORTABLE"] != nil

let staticLinking: [LinkerSetting] = [
    // What Foundation's static library needs; the compiler names the dynamic one's needs only.
    .linkedLibrary("_FoundationCollections"), .linkedLibrary("_FoundationCShims"),
    .unsafeFlags([
        "-static-executable", "-Xclang-linker", "-static-pie",
        // The C library starts threads by the system call clone3, and by clone if that fails with
        // ENOSYS. Docker before 20.10.10 lets it fail with EPERM. `revoke` is a function of the C
        // library that does nothing but fail with ENOSYS.
        "-Xlinker", "--defsym=__clone3=revoke",
        // 2 MB less for the addresses that the program corrects when it starts.
        "-Xlinker", "--pack-dyn-relocs=relr",
    ]),
]

/// BoringSSL's check of the key usage, whose callers get a function of ours instead
/// (EtcdNet/CertificateSignature.swift). The last definition only makes the link fail if another
/// release of swift-nio-ssl has no function of this name; gold, the default linker, cannot do that.
let keyUsageCheck =
    "_ZN4bssl13CNIOBoringSSL24ssl_cert_check_key_usageEPK6cbs_stNS0_15ssl_key_usage_tE"
let keyUsageReplacement = LinkerSetting.unsafeFlags([
    "-use-ld=lld", "-Xlinker", "--wrap=\(keyUsageCheck)",
    "-Xlinker", "--defsym=__wrap_\(keyUsageCheck)=etcd_accept_any_key_usage",
    "-Xlinker", "--defsym=etcd_replaced_key_usage_check=__real_\(keyUsageCheck)",
])

/// - Parameter isSmall: whether the size of the code matters more than its speed.
func module(
    _ name: String, _ dependencies: [Target.Dependency] = [], path: String? = nil,
    exclude: [String] = [], resources: [Resource] = [], isSmall: Bool = false,
    linkerSettings: [LinkerSetting]? = nil
) -> Target {
    let small = SwiftSetting.unsafeFlags(["-Osize"], .when(configuration: .release))
    return .target(
        name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", exclude: exclude,
        resources: resources, swiftSettings: settings + fuzzing + (isSmall ? [small] : []),
        linkerSettings: linkerSettings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: ["TestSupport"] + dependencies, path: "Tests/\(name)",
        exclude: exclude, swiftSettings: settings)
}

let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOHTTP1", package: "swift-nio"),
]
let webSocket = Target.Dependency.product(name: "NIOWebSocket", package: "swift-nio")
let tls: [Target.Dependency] = [
    .product(name: "NIOSSL", package: "swift-nio-ssl"),
    .product(name: "NIOTLS", package: "swift-nio"),
    .product(name: "X509", package: "swift-certificates"),
    .product(name: "SwiftASN1", package: "swift-asn1"),
    .product(name: "Crypto", package: "swift-crypto"),
]
let nioTesting = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")

let package = Package(
    name: "etcd-swift",
    products: [.executable(name: "etcd-swift", targets: ["etcd-swift"])],
    dependencies: [
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        // One release exactly, because we replace a private function of its BoringSSL.
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
        .package(url: "https://github.com/apple/swift-certificates", from: "1.21.1"),
        .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-crypto", from: "4.5.2"),
        .package(url: "https://github.com/apple/swift-system", from: "1.8.1"),
        .package(
            url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: [
        // Level 0: the seams.
        module("RuntimeCore", ["CChecksum", "CZlib"]),
        // Level 1: know nothing of etcd.
        module("Raft", ["RuntimeCore"]),
        module("Bolt", ["RuntimeCore"]),
        module("EtcdConsole", ["RuntimeCore"], resources: [.embedInCode("Page")]),
        module("Protobuf", ["RuntimeCore"]),
        module(
            "RuntimePosix",
            [
                "RuntimeCore", "CCrashReport", "CLinux",
                .product(name: "SystemPackage", package: "swift-system"),
            ]),
        // Level 2: etcd's bytes; systemd.
        .target(
            name: "Systemd", dependencies: ["RuntimePosix"] + (isPortable ? [] : ["CSystemd"]),
            swiftSettings: settings + (isPortable ? [.define("PORTABLE")] : [])),
        module("EtcdProto", ["Protobuf", "Raft", "RuntimeCore"]),
        module("EtcdBackend", ["Bolt", "RuntimeCore"]),
        // Level 3: the stores.
        module("EtcdWAL", ["EtcdProto", "Raft", "RuntimeCore"]),
        module("EtcdMVCC", ["EtcdBackend", "EtcdProto", "Protobuf", "RuntimeCore", deque, heap]),
        module("EtcdLease", ["EtcdBackend", "EtcdProto", "Protobuf", "RuntimeCore", heap]),
        module(
            "EtcdAuth",
            [
                "CCrypt", "EtcdBackend", "EtcdProto", "Protobuf", "RuntimeCore",
                .product(name: "Crypto", package: "swift-crypto"),
                .product(name: "CryptoExtras", package: "swift-crypto"),
                .product(name: "X509", package: "swift-certificates"),
                .product(name: "SwiftASN1", package: "swift-asn1"),
            ]),
        module("EtcdV2Store", ["RuntimeCore"]),
        module(
            "EtcdMembership",
            [
                "EtcdProto", "Protobuf", "Raft", "RuntimeCore",
                .product(name: "Crypto", package: "swift-crypto"),
            ]),
        // Level 4: one replica; the wire; the settings.
        module(
            "EtcdServer",
            [
                "Bolt", "EtcdAuth", "EtcdBackend", "EtcdLease", "EtcdMVCC", "EtcdMembership",
                "EtcdProto", "EtcdV2Store", "EtcdWAL", "Protobuf", "Raft", "RuntimeCore", deque,
                logging, .product(name: "Crypto", package: "swift-crypto"),
            ]),
        module(
            "EtcdNet",
            ["RuntimeCore", "RuntimePosix", "CNGHTTP2", "CResolver", deque, webSocket] + nio + tls,
            linkerSettings: [keyUsageReplacement]),
        module("EtcdConfig", ["RuntimeCore", "CYAML"], isSmall: true),
        // Level 5: peers; where replies meet the requests that wait.
        module(
            "EtcdTransport",
            ["EtcdMembership", "EtcdNet", "EtcdProto", "Protobuf", "Raft", "RuntimeCore", logging]
                + nio),
        module("EtcdFrontEnd", ["EtcdServer"] + nio),
        module("EtcdClient", ["EtcdNet", "EtcdProto", "RuntimeCore"] + nio),
        module(
            "EtcdBackup",
            [
                "EtcdConfig", "EtcdNet", "EtcdServer", "Raft", "RuntimeCore", "RuntimePosix",
                logging, .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
        // Level 6: the front ends.
        module(
            "EtcdGRPC",
            [
                "EtcdAuth", "EtcdBackend", "EtcdFrontEnd", "EtcdMVCC", "EtcdMembership",
                "EtcdNet", "EtcdProto", "EtcdServer", "Protobuf", "Raft", "RuntimeCore", logging,
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio),
        module(
            "EtcdHTTP",
            [
                "EtcdAuth", "EtcdConsole", "EtcdFrontEnd", "EtcdMembership", "EtcdNet", "EtcdProto",
                "EtcdServer", "EtcdV2Store", "Protobuf", "Raft", "RuntimeCore", "RuntimePosix",
                logging,
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio),
        module(
            "EtcdDiscovery",
            [
                "CResolver", "EtcdClient", "EtcdConfig", "EtcdNet", "EtcdProto", "Protobuf",
                "RuntimeCore", logging,
            ] + nio, isSmall: true),
        module(
            "EtcdProxy",
            [
                "EtcdConfig", "EtcdMembership", "EtcdNet", "EtcdServer", "Protobuf", "RuntimeCore",
                logging,
            ] + nio, isSmall: true),
        module(
            "EtcdCommandLine",
            [
                "EtcdClient", "EtcdConfig", "EtcdNet", "EtcdProto", "Protobuf", "RuntimeCore",
                "RuntimePosix", .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
        // Level 7: the v3 API in front of a cluster.
        module(
            "EtcdGRPCProxy",
            [
                "EtcdClient", "EtcdFrontEnd", "EtcdGRPC", "EtcdMVCC", "EtcdNet", "EtcdProto",
                "EtcdServer", "Protobuf", "RuntimeCore", deque, logging,
            ] + nio, isSmall: true),
        // Level 8: the composition root.
        module(
            "EtcdDaemon",
            [
                "CZlib", "EtcdAuth", "EtcdBackend", "EtcdBackup", "EtcdClient",
                "EtcdCommandLine", "EtcdConfig", "EtcdDiscovery", "EtcdFrontEnd", "EtcdGRPC",
                "EtcdGRPCProxy", "EtcdHTTP", "EtcdProxy",
                "EtcdMVCC", "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdServer", "EtcdTransport",
                "EtcdV2Store", "EtcdWAL", "Protobuf", "Raft", "RuntimeCore", "RuntimePosix",
                "Systemd", logging,
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ] + nio, isSmall: true),
        // Level 7: the tools for data at rest.
        module(
            "EtcdTools",
            [
                "EtcdBackend", "EtcdBackup", "EtcdCommandLine", "EtcdConfig", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdServer", "EtcdWAL", "Protobuf", "Raft",
                "RuntimeCore", "RuntimePosix", .product(name: "Crypto", package: "swift-crypto"),
            ], isSmall: true),
        // Level 7: the client program.
        module(
            "EtcdCtl",
            [
                "CProcess", "EtcdClient", "EtcdCommandLine", "EtcdConfig", "EtcdDiscovery",
                "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdServer", "Protobuf", "Raft",
                "RuntimeCore",
                "RuntimePosix", .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ] + nio, isSmall: true),
        // Level 8: what is wrong with a cluster.
        module(
            "EtcdDiagnosis",
            [
                "EtcdBackend", "EtcdClient", "EtcdCommandLine", "EtcdConfig", "EtcdMVCC", "EtcdNet",
                "EtcdProto", "EtcdServer", "EtcdTools", "EtcdWAL", "Protobuf", "RuntimeCore",
                "RuntimePosix",
            ] + nio, isSmall: true),
        // Level 9: the program.
        .executableTarget(
            name: "etcd-swift",
            dependencies: [
                "CProcess", "EtcdConfig", "EtcdCtl", "EtcdDaemon", "EtcdDiagnosis", "EtcdDiscovery",
                "EtcdTools", "RuntimePosix",
            ] + (isPortable ? ["CAllocator"] : []),
            swiftSettings: settings, linkerSettings: isPortable ? staticLinking : []),
        // Linux, and Debian's C libraries.
        .target(
            name: "CAllocator", publicHeadersPath: ".",
            linkerSettings: isPortable ? [.linkedLibrary("jemalloc_pic")] : []),
        // The build id connects the record of a crash with the file of symbols.
        .target(
            name: "CCrashReport", linkerSettings: [.unsafeFlags(["-Xlinker", "--build-id=sha1"])]),
        .target(name: "CProcess"),
        .systemLibrary(name: "CChecksum"),
        .systemLibrary(name: "CLinux"),
        .systemLibrary(name: "CResolver"),
        .systemLibrary(name: "CCrypt", pkgConfig: "libcrypt", providers: [.apt(["libcrypt-dev"])]),
        .systemLibrary(
            name: "CNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(
            name: "CSystemd", pkgConfig: "libsystemd", providers: [.apt(["libsystemd-dev"])]),
        .systemLibrary(name: "CYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        // Test support.
        module("TestSupport", ["RuntimeCore", "RuntimePosix", logging], path: "Tests/TestSupport"),
        // Apart from the other support, so that a change of `EtcdNet` rebuilds few tests.
        module(
            "HTTPTestSupport",
            ["CNGHTTP2", "EtcdNet", "EtcdProto", "RuntimeCore", "TestSupport", nioTesting] + nio,
            path: "Tests/HTTPTestSupport"),
        module("Scenario", path: "Tests/Scenario"),
        module(
            "Simulator",
            [
                "EtcdAuth", "EtcdBackend", "EtcdLease", "EtcdMVCC", "EtcdMembership", "EtcdProto",
                "EtcdServer", "EtcdV2Store", "EtcdWAL", "Raft", "RuntimeCore", "TestSupport", heap,
                logging,
            ],
            path: "Tests/Simulator"),
        module(
            "LoneMember",
            [
                "EtcdFrontEnd", "EtcdMembership", "EtcdProto", "EtcdServer", "Raft", "RuntimeCore",
                "Simulator", "TestSupport", nioTesting,
            ],
            path: "Tests/LoneMember"),
        .executableTarget(
            name: "etcd-sim", dependencies: ["Simulator"], path: "Tests/SimulatorRunner",
            swiftSettings: settings),
        .executableTarget(
            name: "EmbeddedReplica",
            dependencies: [
                "EtcdBackend", "EtcdMembership", "EtcdProto", "EtcdServer", "Raft", "RuntimeCore",
                "RuntimePosix", "TestSupport", logging,
            ],
            path: "Tests/EmbeddedReplica", swiftSettings: settings),
        .executableTarget(
            name: "load-generator", path: "Tests/LoadGenerator", swiftSettings: settings),
        // Tests.
        tests("RuntimeTests", ["RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdDaemonTests",
            [
                "EtcdConfig", "EtcdDaemon", "EtcdFrontEnd", "EtcdMVCC", "EtcdMembership",
                "EtcdNet", "EtcdProto", "EtcdServer", "EtcdTransport", "EtcdWAL", "Raft",
                "RuntimeCore", "RuntimePosix", "Simulator", "Systemd",
                nioTesting, logging,
            ] + nio),
        tests("RaftTests", ["Raft", "RuntimeCore", "Scenario"], exclude: ["testdata"]),
        tests("BoltTests", ["Bolt", "RuntimeCore", "RuntimePosix"], exclude: ["testdata"]),
        tests("EtcdBackendTests", ["EtcdBackend", "RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdMVCCTests",
            [
                "EtcdBackend", "EtcdMVCC", "EtcdProto", "Protobuf", "RuntimeCore", "RuntimePosix",
                "Scenario",
            ],
            exclude: ["testdata"]),
        tests(
            "EtcdLeaseTests",
            ["EtcdBackend", "EtcdLease", "EtcdProto", "RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdAuthTests",
            [
                "EtcdAuth", "EtcdBackend", "EtcdProto", "RuntimeCore", "RuntimePosix",
                .product(name: "Crypto", package: "swift-crypto"),
            ]),
        tests("EtcdProtoTests", ["EtcdProto", "Protobuf", "Raft", "RuntimeCore"]),
        tests(
            "EtcdWALTests",
            ["EtcdWAL", "EtcdProto", "Raft", "RuntimeCore", "RuntimePosix"],
            exclude: ["testdata"]),
        tests(
            "EtcdV2StoreTests", ["EtcdV2Store", "RuntimeCore", "Scenario"], exclude: ["testdata"]),
        tests("EtcdMembershipTests", ["EtcdMembership", "EtcdProto", "Raft", "RuntimeCore"]),
        tests(
            "EtcdServerTests",
            [
                "EtcdAuth", "EtcdBackend", "EtcdLease", "EtcdMVCC", "EtcdMembership", "EtcdProto",
                "EtcdServer", "EtcdV2Store", "EtcdWAL", "Raft", "RuntimeCore", "Simulator",
            ]),
        tests(
            "EtcdNetTests",
            ["EtcdNet", "HTTPTestSupport", "RuntimeCore", "RuntimePosix", nioTesting] + nio + tls,
            exclude: ["testdata"]),
        tests(
            "EtcdTransportTests",
            [
                "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdTransport", "HTTPTestSupport",
                "Raft", "RuntimeCore", "RuntimePosix", nioTesting, logging,
            ] + nio),
        tests(
            "EtcdFrontEndTests",
            ["EtcdFrontEnd", "EtcdServer", "RuntimeCore", "Simulator", nioTesting] + nio),
        tests(
            "EtcdGRPCTests",
            [
                "EtcdFrontEnd", "EtcdGRPC", "EtcdMVCC", "EtcdNet", "EtcdProto", "EtcdServer",
                "HTTPTestSupport", "LoneMember", "Protobuf", "Raft", "RuntimeCore", "Simulator",
                nioTesting,
            ] + nio),
        tests(
            "EtcdHTTPTests",
            [
                "EtcdAuth", "EtcdFrontEnd", "EtcdHTTP", "EtcdMembership", "EtcdNet", "EtcdProto",
                "EtcdServer", "EtcdV2Store", "HTTPTestSupport", "Protobuf", "Raft", "RuntimeCore",
                "Simulator", nioTesting,
            ] + nio),
        tests(
            "EtcdClientTests",
            ["EtcdClient", "EtcdNet", "EtcdProto", "HTTPTestSupport", "RuntimeCore"] + nio),
        tests(
            "EtcdBackupTests",
            [
                "EtcdBackup", "EtcdConfig", "EtcdServer", "Raft", "RuntimeCore", "RuntimePosix",
                logging,
            ]),
        tests(
            "EtcdDiscoveryTests",
            [
                "EtcdClient", "EtcdConfig", "EtcdDiscovery", "EtcdNet", "EtcdProto", "RuntimeCore",
                logging,
            ] + nio),
        tests(
            "EtcdProxyTests",
            [
                "EtcdConfig", "EtcdMembership", "EtcdNet", "EtcdProxy", "EtcdServer", "Raft",
                "RuntimeCore", "RuntimePosix", nioTesting, logging,
            ] + nio),
        tests(
            "EtcdGRPCProxyTests",
            [
                "EtcdClient", "EtcdGRPCProxy", "EtcdNet", "EtcdProto", "HTTPTestSupport",
                "RuntimeCore", logging,
            ] + nio),
        tests("EtcdConfigTests", ["EtcdConfig", "RuntimeCore"]),
        tests("EtcdCommandLineTests", ["EtcdCommandLine"]),
        tests(
            "EtcdCtlTests",
            ["EtcdCommandLine", "EtcdConfig", "EtcdCtl", "EtcdProto", "RuntimeCore"]),
        tests(
            "EtcdToolsTests",
            [
                "EtcdBackend", "EtcdBackup", "EtcdCommandLine", "EtcdConfig", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdServer", "EtcdTools", "EtcdWAL", "Raft",
                "RuntimeCore", "RuntimePosix", .product(name: "Crypto", package: "swift-crypto"),
            ]),
        tests(
            "EtcdDiagnosisTests",
            ["EtcdDiagnosis", "EtcdNet", "EtcdProto", "RuntimeCore"]),
        tests("SimulationTests", ["Simulator", "EtcdProto", "RuntimeCore"]),
    ]
)

let fuzzed: [Target.Dependency] =
    [
        "Bolt", "EtcdAuth", "EtcdBackend", "EtcdFrontEnd", "EtcdGRPC", "EtcdHTTP", "EtcdMVCC",
        "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdServer", "EtcdTransport", "EtcdWAL",
        "LoneMember", "Protobuf", "Raft", "RuntimeCore", "Simulator", nioTesting,
    ] + nio
if fuzzes {
    package.targets += [
        .systemLibrary(name: "CFuzzer", path: "Tests/CFuzzer"),
        .executableTarget(
            name: "Fuzzers", dependencies: ["CFuzzer", "TestSupport"] + fuzzed,
            path: "Tests/Fuzzers",
            exclude: ["SeedTests.swift", "seeds"], swiftSettings: settings + fuzzing,
            linkerSettings: [.unsafeFlags([sanitizers, "-use-ld=lld"])]),
    ]
} else {
    package.targets.append(tests("Fuzzers", fuzzed, exclude: ["FuzzerMain.swift", "seeds"]))
}
