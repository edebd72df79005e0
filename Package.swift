// swift-tools-version: 6.2
//  The targets in the order of the architecture (Sources/README.md). A module imports only modules
//  that stand above it in this file, and scripts/lint.sh holds the imports against that order.

import PackageDescription

let package = Package(
    name: "etcd-swift",
    products: [.executable(name: "etcd-swift", targets: ["etcd-swift"])],
    // If a newer release breaks the build, see packaging/tested-versions.txt.
    dependencies: [
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        // Check `MovableTLSHandler` before allowing a later minor version.
        .package(url: "https://github.com/apple/swift-nio-ssl", "2.37.6"..<"2.40.0"),
        .package(url: "https://github.com/apple/swift-certificates", from: "1.21.1"),
        .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-crypto", from: "4.5.2"),
        .package(url: "https://github.com/apple/swift-system", from: "1.8.1"),
        .package(
            url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ]
)

// Short names for the products of the dependencies.
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOHTTP1", package: "swift-nio"),
]
let webSocket = Target.Dependency.product(name: "NIOWebSocket", package: "swift-nio")
let asn1 = Target.Dependency.product(name: "SwiftASN1", package: "swift-asn1")
let tls: [Target.Dependency] = [
    .product(name: "NIOSSL", package: "swift-nio-ssl"),
    .product(name: "NIOTLS", package: "swift-nio"),
    .product(name: "X509", package: "swift-certificates"),
    asn1,
    .product(name: "Crypto", package: "swift-crypto"),
]
let nioTesting = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let signals = Target.Dependency.product(name: "UnixSignals", package: "swift-service-lifecycle")

// MARK: - Targets

// Declarations of Linux and of Debian's libraries, and the little code that must be C.
folder(
    "Sources/CLibraries",
    [
        .target(
            name: "CAllocator", publicHeadersPath: ".",
            linkerSettings: isPortable ? [.linkedLibrary("jemalloc_pic")] : []),
        .systemLibrary(name: "CChecksum"),
        .target(name: "CConsole"),
        // The build id connects the record of a crash with the file of symbols.
        .target(
            name: "CCrashReport", linkerSettings: [.unsafeFlags(["-Xlinker", "--build-id=sha1"])]),
        .systemLibrary(name: "CCrypt", pkgConfig: "libcrypt", providers: [.apt(["libcrypt-dev"])]),
        .systemLibrary(name: "CFileUser"),
        .systemLibrary(name: "CLinux"),
        .systemLibrary(
            name: "CNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .target(name: "CProcess"),
        .systemLibrary(name: "CResolver"),
        .systemLibrary(
            name: "CSystemd", pkgConfig: "libsystemd", providers: [.apt(["libsystemd-dev"])]),
        .systemLibrary(name: "CYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
    ])

// Interfaces to the outside world, their implementations on Linux, flags and settings.
folder(
    "Sources/Foundation",
    [
        module(
            "RuntimeCore", ["CChecksum", "CLinux", "CZlib", heap],
            linkerSettings: measuresCoverage ? [.unsafeFlags(["-profile-generate"])] : nil),
        module(
            "RuntimePosix",
            [
                "RuntimeCore", "CCrashReport", "CLinux", deque,
                .product(name: "SystemPackage", package: "swift-system"),
            ]),
        .target(
            name: "Systemd", dependencies: ["RuntimePosix"] + (isPortable ? [] : ["CSystemd"]),
            swiftSettings: settings + (isPortable ? [.define("PORTABLE")] : [])),
        module("CommandLineParser", isSmall: true),
        module("EtcdConfig", ["CYAML", "CommandLineParser", "RuntimeCore"], isSmall: true),
    ])

// JSON, protobuf and PEM, Raft, and every message that etcd puts on a wire or a disk.
folder(
    "Sources/Protocols",
    [
        module("JSON", ["RuntimeCore"]),
        module("Protobuf", ["JSON", "RuntimeCore"]),
        module("PEM", ["RuntimeCore", asn1], isSmall: true),
        module("Raft", ["RuntimeCore"]),
        module("EtcdProto", ["JSON", "Protobuf", "Raft", "RuntimeCore"]),
    ])

// The log, the database file, and the stores in it.
folder(
    "Sources/Storage",
    [
        module("Bolt", ["RuntimeCore"]),
        module("EtcdBackend", ["Bolt", "RuntimeCore"]),
        module("EtcdWAL", ["EtcdProto", "Raft", "RuntimeCore"]),
        module("EtcdMVCC", ["EtcdBackend", "EtcdProto", "Protobuf", "RuntimeCore", deque, heap]),
        module("EtcdLease", ["EtcdBackend", "EtcdProto", "RuntimeCore", heap]),
        module(
            "EtcdAuth",
            [
                "CCrypt", "EtcdBackend", "EtcdProto", "JSON", "PEM", "Protobuf", "RuntimeCore",
                .product(name: "Crypto", package: "swift-crypto"),
                .product(name: "CryptoExtras", package: "swift-crypto"),
                .product(name: "X509", package: "swift-certificates"), asn1,
            ]),
        module("EtcdV2Store", ["JSON", "RuntimeCore"]),
    ])

// One member of a cluster, without sockets, threads or clocks.
folder(
    "Sources/Replica",
    [
        module(
            "EtcdMembership",
            ["JSON", "Raft", "RuntimeCore", .product(name: "Crypto", package: "swift-crypto")]),
        module(
            "EtcdBackupPolicy", ["EtcdProto", "Protobuf", "Raft", "RuntimeCore", deque, logging]),
        module(
            "EtcdStateMachine",
            [
                "Bolt", "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdLease", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdV2Store", "EtcdWAL", "JSON", "Protobuf", "Raft",
                "RuntimeCore", logging,
            ]),
        module(
            "EtcdReplica",
            [
                "Bolt", "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdLease", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdStateMachine", "EtcdV2Store", "EtcdWAL",
                "Protobuf", "Raft", "RuntimeCore", deque, logging,
            ]),
        module(
            "EtcdRequests",
            [
                "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdLease", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdReplica", "EtcdStateMachine", "EtcdV2Store",
                "Protobuf", "Raft", "RuntimeCore", deque, logging,
            ]),
        module(
            "EtcdDataDirectory",
            [
                "Bolt", "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdLease", "EtcdMVCC",
                "EtcdMembership", "EtcdProto", "EtcdReplica", "EtcdStateMachine", "EtcdWAL",
                "Protobuf", "Raft", "RuntimeCore", logging,
            ], isSmall: true),
        module(
            "EtcdAdmission",
            [
                "EtcdAuth", "EtcdBackupPolicy", "EtcdDataDirectory", "EtcdMVCC", "EtcdMembership",
                "EtcdProto", "EtcdRequests", "EtcdReplica", "EtcdStateMachine", "Raft",
                "RuntimeCore", logging,
            ], isSmall: true),
    ])

// Listeners and connections, and the clients of peers and of other services.
folder(
    "Sources/Network",
    [
        module("EtcdNet", ["CNGHTTP2", "RuntimeCore", "RuntimePosix", heap] + nio),
        module(
            "EtcdTLS", ["CResolver", "EtcdNet", "PEM", "RuntimeCore", "RuntimePosix"] + nio + tls,
            linkerSettings: [keyUsageReplacement]),
        module(
            "EtcdHTTPServer",
            ["CNGHTTP2", "EtcdNet", "EtcdTLS", "RuntimeCore", "RuntimePosix", deque, webSocket]
                + nio + tls),
        module(
            "EtcdHTTPClient",
            ["CNGHTTP2", "EtcdNet", "EtcdTLS", "RuntimeCore", "RuntimePosix"] + nio),
        module(
            "EtcdTransport",
            [
                "EtcdHTTPClient", "EtcdHTTPServer", "EtcdMembership", "EtcdNet", "EtcdProto",
                "JSON", "Protobuf", "Raft", "RuntimeCore", logging,
            ]
                + nio),
        module(
            "EtcdClient",
            ["EtcdHTTPClient", "EtcdNet", "EtcdProto", "EtcdTLS", "RuntimeCore"] + nio),
        module(
            "EtcdDiscovery",
            [
                "CResolver", "CommandLineParser", "EtcdClient", "EtcdConfig", "EtcdHTTPClient",
                "EtcdNet", "EtcdProto", "EtcdTLS", "JSON", "RuntimeCore", logging,
            ] + nio, isSmall: true),
        module(
            "EtcdBackup",
            [
                "CFileUser", "CommandLineParser", "EtcdBackupPolicy", "EtcdConfig",
                "EtcdHTTPClient", "EtcdNet", "EtcdTLS", "JSON", "RuntimeCore", "RuntimePosix",
                logging,
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
    ])

// What members and proxies serve to clients.
folder(
    "Sources/APIs",
    [
        module(
            "EtcdRequestDispatch",
            ["EtcdNet", "EtcdRequests", "EtcdReplica", "EtcdStateMachine", "RuntimeCore"] + nio),
        module(
            "EtcdUsage",
            [
                "EtcdAuth", "EtcdHTTPServer", "EtcdLease", "EtcdMVCC", "EtcdMembership",
                "EtcdProto",
                "EtcdRequests", "EtcdStateMachine", "EtcdV2Store", "Raft", "RuntimeCore",
            ] + nio),
        module(
            "EtcdGRPC",
            [
                "EtcdAuth", "EtcdBackend", "EtcdClient", "EtcdRequestDispatch", "EtcdHTTPServer",
                "EtcdMVCC", "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdRequests", "EtcdReplica",
                "EtcdStateMachine", "EtcdTLS", "EtcdUsage", "JSON", "Protobuf", "Raft",
                "RuntimeCore", logging,
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio),
        module("EtcdConsole", ["CConsole", "RuntimeCore"], exclude: ["Page"]),
        module(
            "EtcdHTTP",
            [
                "EtcdAuth", "EtcdConsole", "EtcdDataDirectory", "EtcdRequestDispatch",
                "EtcdHTTPServer",
                "EtcdMembership",
                "EtcdNet", "EtcdProto", "EtcdRequests", "EtcdReplica", "EtcdStateMachine",
                "EtcdUsage", "EtcdV2Store", "JSON", "Protobuf", "Raft", "RuntimeCore",
                "RuntimePosix", logging,
            ] + nio),
        module(
            "EtcdPeerServices",
            [
                "EtcdBackend", "EtcdDataDirectory", "EtcdRequestDispatch", "EtcdGRPC", "EtcdHTTP",
                "EtcdHTTPClient", "EtcdHTTPServer", "EtcdLease", "EtcdMVCC", "EtcdMembership",
                "EtcdNet", "EtcdProto", "EtcdRequests", "EtcdReplica", "EtcdStateMachine",
                "EtcdTLS", "EtcdTransport", "EtcdUsage", "Raft", "RuntimeCore", "RuntimePosix",
            ] + nio, isSmall: true),
        module(
            "EtcdProxy",
            [
                "CommandLineParser", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdMembership",
                "EtcdNet", "JSON", "RuntimeCore", logging,
            ] + nio,
            isSmall: true),
        module(
            "EtcdGRPCProxy",
            [
                "EtcdClient", "EtcdRequestDispatch", "EtcdGRPC", "EtcdHTTPClient", "EtcdHTTPServer",
                "EtcdNet", "EtcdProto", "EtcdReplica", "EtcdTLS", "JSON", "Protobuf", "RuntimeCore",
                deque, logging,
            ] + nio, isSmall: true),
    ])

// What a process needs to run as a member or a proxy: its log, ports, certificates and start.
folder(
    "Sources/Hosting",
    [
        module(
            "EtcdLogging",
            ["CZlib", "EtcdConfig", "JSON", "RuntimeCore", "RuntimePosix", logging] + nio,
            isSmall: true),
        module(
            "EtcdAudit",
            [
                "EtcdConfig", "EtcdRequestDispatch", "EtcdLogging", "JSON", "RuntimeCore",
                "RuntimePosix", logging,
            ], isSmall: true),
        module(
            "EtcdProcessSupport",
            [
                "EtcdConfig", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdLogging", "EtcdNet",
                "EtcdTLS", "RuntimeCore", "RuntimePosix", "Systemd", logging, signals,
            ] + nio, isSmall: true),
        module(
            "EtcdAdmissionIO",
            [
                "EtcdAdmission", "EtcdAuth", "EtcdBackend", "EtcdClient", "EtcdConfig",
                "EtcdDataDirectory", "EtcdDiscovery", "EtcdGRPC", "EtcdHTTPClient",
                "EtcdHTTPServer", "EtcdMembership", "EtcdNet", "EtcdPeerServices", "EtcdProto",
                "EtcdRequests", "EtcdReplica", "EtcdProcessSupport", "EtcdStateMachine", "EtcdTLS",
                "EtcdTransport", "Raft", "RuntimeCore", "RuntimePosix", logging,
            ] + nio, isSmall: true),
    ])

// The commands of operators.
folder(
    "Sources/Tools",
    [
        module(
            "EtcdToolSupport",
            [
                "CommandLineParser", "EtcdClient", "EtcdConfig", "EtcdHTTPClient", "EtcdNet",
                "EtcdProto", "EtcdTLS", "JSON", "RuntimeCore", "RuntimePosix",
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
        module(
            "EtcdCtl",
            [
                "CProcess", "CommandLineParser", "EtcdClient", "EtcdConfig", "EtcdDiscovery",
                "EtcdHTTPClient", "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdTLS",
                "EtcdToolSupport", "JSON", "Protobuf", "RuntimeCore", "RuntimePosix", signals,
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
        module(
            "EtcdTools",
            [
                "CommandLineParser", "EtcdBackend", "EtcdBackup", "EtcdBackupPolicy", "EtcdConfig",
                "EtcdDataDirectory", "EtcdHTTPClient", "EtcdMVCC", "EtcdMembership",
                "EtcdProcessSupport", "EtcdProto", "EtcdStateMachine", "EtcdTLS", "EtcdToolSupport",
                "EtcdWAL", "JSON", "Raft", "RuntimeCore", "RuntimePosix",
                .product(name: "Crypto", package: "swift-crypto"),
            ] + nio, isSmall: true),
        module(
            "EtcdDiagnosis",
            [
                "CommandLineParser", "EtcdAdmissionIO", "EtcdBackend", "EtcdClient", "EtcdConfig",
                "EtcdDataDirectory",
                "EtcdHTTPClient", "EtcdMVCC", "EtcdMembership", "EtcdNet", "EtcdProto",
                "EtcdReplica",
                "EtcdStateMachine", "EtcdTLS", "EtcdToolSupport", "EtcdTools", "EtcdWAL", "JSON",
                "Protobuf", "Raft", "RuntimeCore", "RuntimePosix",
            ] + nio, isSmall: true),
        module(
            "EtcdSetup",
            [
                "CommandLineParser", "EtcdClient", "EtcdConfig", "EtcdDataDirectory",
                "EtcdDiagnosis", "EtcdHTTPClient", "EtcdNet", "EtcdProto", "EtcdTLS",
                "EtcdToolSupport", "EtcdTools", "JSON", "PEM", "RuntimeCore", "RuntimePosix",
                .product(name: "_CryptoExtras", package: "swift-crypto"),
            ] + nio + tls, isSmall: true),
        module(
            "EtcdHelmHook",
            [
                "CommandLineParser", "EtcdClient", "EtcdConfig", "EtcdHTTPClient", "EtcdNet",
                "EtcdProto", "EtcdTLS", "EtcdToolSupport", "JSON", "RuntimeCore", "RuntimePosix",
            ] + nio, isSmall: true),
    ])

// The composition roots of proxies and members, and the table of subcommands.
folder(
    "Sources/Program",
    [
        module(
            "EtcdProxyCommands",
            [
                "CommandLineParser", "EtcdAdmissionIO", "EtcdClient", "EtcdConfig",
                "EtcdDataDirectory", "EtcdDiscovery", "EtcdGRPCProxy", "EtcdHTTPClient",
                "EtcdHTTPServer", "EtcdLogging", "EtcdMembership", "EtcdNet", "EtcdProcessSupport",
                "EtcdProxy", "EtcdTLS", "EtcdTransport", "RuntimeCore", "RuntimePosix", logging,
            ] + nio, isSmall: true),
        module(
            "EtcdMemberCommand",
            [
                "EtcdAdmission", "EtcdAdmissionIO", "EtcdAudit", "EtcdAuth", "EtcdBackend",
                "EtcdBackup", "EtcdBackupPolicy", "EtcdClient", "EtcdConfig", "EtcdDataDirectory",
                "EtcdDiagnosis", "EtcdGRPC", "EtcdGRPCProxy", "EtcdHTTP", "EtcdHTTPClient",
                "EtcdHTTPServer", "EtcdLogging", "EtcdMVCC", "EtcdMembership", "EtcdNet",
                "EtcdPeerServices", "EtcdProcessSupport", "EtcdProto", "EtcdProxyCommands",
                "EtcdReplica", "EtcdRequestDispatch", "EtcdRequests", "EtcdStateMachine", "EtcdTLS",
                "EtcdToolSupport", "EtcdTransport", "EtcdUsage", "EtcdWAL", "Raft", "RuntimeCore",
                "RuntimePosix", logging, signals,
            ] + nio, isSmall: true),
        module(
            "EtcdProgram",
            [
                "CProcess", "CommandLineParser", "EtcdConfig", "EtcdCtl", "EtcdDiagnosis",
                "EtcdDiscovery", "EtcdHelmHook", "EtcdLogging", "EtcdMemberCommand",
                "EtcdProxyCommands", "EtcdSetup", "EtcdTools", "RuntimeCore", "RuntimePosix",
            ], isSmall: true),
        .executableTarget(
            name: "etcd-swift",
            dependencies: ["EtcdConfig", "EtcdProgram", "RuntimePosix"]
                + (isPortable ? ["CAllocator"] : []),
            swiftSettings: settings, linkerSettings: isPortable ? staticLinking : []),
    ])

folder(
    "Tests/Support",
    [
        module("TestSupport", ["RuntimeCore", "RuntimePosix", logging]),
        // Apart from the other support, so that a change of the network rebuilds few tests.
        module(
            "HTTPTestSupport",
            [
                "CNGHTTP2", "EtcdHTTPServer", "EtcdNet", "EtcdProto", "RuntimeCore", "TestSupport",
                nioTesting,
            ] + nio),
        module("Scenario"),
        module(
            "LoneMember",
            [
                "EtcdDataDirectory", "EtcdRequestDispatch", "EtcdMembership", "EtcdProto",
                "EtcdRequests",
                "EtcdReplica", "EtcdStateMachine", "Raft", "RuntimeCore", "Simulator",
                "TestSupport",
                nioTesting,
            ]),
        .executableTarget(
            name: "EmbeddedReplica",
            dependencies: [
                "EtcdDataDirectory", "EtcdMembership", "EtcdProto", "EtcdRequests", "EtcdReplica",
                "EtcdStateMachine", "Raft", "RuntimeCore", "RuntimePosix", "TestSupport", logging,
            ], swiftSettings: settings),
    ])

folder(
    "Tests/Simulation",
    [
        module(
            "Simulator",
            [
                "EtcdAdmission", "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdDataDirectory",
                "EtcdLease", "EtcdMVCC", "EtcdMembership", "EtcdProto", "EtcdRequests",
                "EtcdReplica", "EtcdStateMachine", "EtcdV2Store", "EtcdWAL", "Raft", "RuntimeCore",
                "TestSupport", heap, logging,
            ]),
        .executableTarget(
            name: "etcd-sim", dependencies: ["Simulator"], path: "Tests/Simulation/SimulatorRunner",
            swiftSettings: settings),
        tests(
            "SimulationTests",
            [
                "EtcdAdmission", "EtcdDataDirectory", "EtcdMembership", "EtcdProto", "EtcdRequests",
                "EtcdReplica", "EtcdStateMachine", "EtcdWAL", "RuntimeCore", "RuntimePosix",
                "Simulator",
            ]),
    ])

folder(
    "Tests/Foundation",
    [
        tests("RuntimeTests", ["RuntimeCore", "RuntimePosix"]),
        tests("CommandLineParserTests", ["CommandLineParser"]),
        tests("EtcdConfigTests", ["CommandLineParser", "EtcdConfig", "RuntimeCore"]),
    ])

folder(
    "Tests/Protocols",
    [
        tests("JSONTests", ["JSON", "RuntimeCore"]),
        tests("PEMTests", ["PEM", "RuntimeCore", asn1]),
        tests("RaftTests", ["Raft", "RuntimeCore", "Scenario"], exclude: ["testdata"]),
        tests("EtcdProtoTests", ["EtcdProto", "JSON", "Protobuf", "Raft", "RuntimeCore"]),
    ])

folder(
    "Tests/Storage",
    [
        tests("BoltTests", ["Bolt", "RuntimeCore", "RuntimePosix"], exclude: ["testdata"]),
        tests("EtcdBackendTests", ["Bolt", "EtcdBackend", "RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdWALTests",
            ["EtcdWAL", "EtcdProto", "Raft", "RuntimeCore", "RuntimePosix"],
            exclude: ["testdata"]),
        tests(
            "EtcdMVCCTests",
            [
                "Bolt", "EtcdBackend", "EtcdMVCC", "EtcdProto", "JSON", "RuntimeCore",
                "RuntimePosix", "Scenario",
            ],
            exclude: ["testdata"]),
        tests(
            "EtcdLeaseTests",
            ["EtcdBackend", "EtcdLease", "EtcdProto", "RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdAuthTests",
            [
                "EtcdAuth", "EtcdBackend", "EtcdProto", "Protobuf", "RuntimeCore", "RuntimePosix",
                .product(name: "Crypto", package: "swift-crypto"),
            ]),
        tests(
            "EtcdV2StoreTests", ["EtcdV2Store", "RuntimeCore", "Scenario"], exclude: ["testdata"]),
    ])

folder(
    "Tests/Replica",
    [
        tests(
            "EtcdAdmissionTests",
            [
                "EtcdAdmission", "EtcdDataDirectory", "EtcdMembership", "EtcdReplica",
                "EtcdStateMachine", "Raft", "RuntimeCore", logging,
            ]),
        tests("EtcdMembershipTests", ["EtcdMembership", "Raft", "RuntimeCore"]),
        tests(
            "EtcdReplicaTests",
            [
                "EtcdAuth", "EtcdBackend", "EtcdBackupPolicy", "EtcdDataDirectory", "EtcdLease",
                "EtcdMVCC", "EtcdMembership", "EtcdProto", "EtcdRequests", "EtcdReplica",
                "EtcdStateMachine", "EtcdV2Store", "EtcdWAL", "Raft", "RuntimeCore", "Simulator",
                logging,
            ]),
    ])

folder(
    "Tests/Network",
    [
        tests(
            "EtcdNetTests",
            [
                "EtcdHTTPClient", "EtcdHTTPServer", "EtcdNet", "EtcdTLS", "HTTPTestSupport",
                "RuntimeCore", "RuntimePosix", nioTesting,
            ] + nio + tls,
            exclude: ["testdata"]),
        tests(
            "EtcdTransportTests",
            [
                "EtcdHTTPClient", "EtcdHTTPServer", "EtcdMembership", "EtcdNet", "EtcdProto",
                "EtcdTransport", "HTTPTestSupport", "Raft", "RuntimeCore", "RuntimePosix",
                nioTesting, logging,
            ] + nio),
        tests(
            "EtcdClientTests",
            [
                "EtcdClient", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdNet", "EtcdProto",
                "HTTPTestSupport", "RuntimeCore",
            ] + nio),
        tests(
            "EtcdDiscoveryTests",
            [
                "CommandLineParser", "EtcdConfig", "EtcdDiscovery", "EtcdHTTPClient",
                "EtcdHTTPServer", "EtcdNet", "RuntimeCore", logging,
            ] + nio),
        tests(
            "EtcdBackupTests",
            [
                "CommandLineParser", "EtcdBackup", "EtcdBackupPolicy", "EtcdConfig",
                "EtcdHTTPClient", "Raft", "RuntimeCore", "RuntimePosix", logging,
            ] + nio),
    ])

folder(
    "Tests/APIs",
    [
        tests(
            "EtcdRequestDispatchTests",
            [
                "EtcdRequestDispatch", "EtcdMembership", "EtcdProto", "EtcdRequests", "EtcdReplica",
                "EtcdStateMachine", "Raft", "RuntimeCore", "Simulator", nioTesting,
            ] + nio),
        tests(
            "EtcdUsageTests",
            ["EtcdHTTPServer", "EtcdProto", "EtcdUsage", "RuntimeCore", nioTesting] + nio),
        tests(
            "EtcdGRPCTests",
            [
                "EtcdRequestDispatch", "EtcdGRPC", "EtcdHTTPServer", "EtcdMVCC", "EtcdNet",
                "EtcdProto",
                "EtcdRequests", "EtcdReplica", "EtcdStateMachine", "HTTPTestSupport", "LoneMember",
                "Protobuf", "Raft", "RuntimeCore", "Simulator", nioTesting,
            ] + nio),
        tests(
            "EtcdHTTPTests",
            [
                "EtcdAuth", "EtcdDataDirectory", "EtcdRequestDispatch", "EtcdHTTP",
                "EtcdHTTPServer",
                "EtcdMembership", "EtcdProto", "EtcdRequests", "EtcdReplica", "EtcdStateMachine",
                "EtcdV2Store", "HTTPTestSupport", "JSON", "Protobuf", "Raft", "RuntimeCore",
                "Simulator", nioTesting,
            ] + nio),
        tests(
            "EtcdPeerServicesTests",
            [
                "EtcdRequestDispatch", "EtcdMembership", "EtcdNet", "EtcdPeerServices",
                "EtcdRequests",
                "EtcdReplica", "EtcdStateMachine", "EtcdTransport", "Raft", "Simulator", nioTesting,
            ] + nio),
        tests(
            "EtcdProxyTests",
            [
                "CommandLineParser", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdMembership",
                "EtcdNet", "EtcdProxy", "Raft", "RuntimeCore", "RuntimePosix", nioTesting, logging,
            ] + nio),
        tests(
            "EtcdGRPCProxyTests",
            [
                "EtcdClient", "EtcdGRPCProxy", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdNet",
                "EtcdProto", "EtcdTLS", "HTTPTestSupport", "RuntimeCore", logging,
            ] + nio),
    ])

folder(
    "Tests/Hosting",
    [
        tests(
            "EtcdLoggingTests",
            ["EtcdConfig", "EtcdLogging", "RuntimeCore", "RuntimePosix", logging]),
        tests(
            "EtcdAuditTests",
            ["EtcdAudit", "EtcdConfig", "EtcdRequestDispatch", "RuntimeCore", "RuntimePosix"]),
        tests(
            "EtcdProcessSupportTests",
            [
                "EtcdHTTPServer", "EtcdLogging", "EtcdNet", "EtcdProcessSupport", "EtcdTLS",
                "RuntimeCore",
                "RuntimePosix", "Systemd", logging,
            ]),
        tests(
            "EtcdAdmissionIOTests",
            [
                "EtcdAdmission", "EtcdDataDirectory", "EtcdMembership", "EtcdNet",
                "EtcdProcessSupport",
                "EtcdAdmissionIO", "EtcdStateMachine", "Raft", "RuntimeCore", "Simulator",
                nioTesting,
            ] + nio),
    ])

folder(
    "Tests/Tools",
    [
        tests("EtcdToolSupportTests", ["CommandLineParser", "EtcdToolSupport", "RuntimeCore"]),
        tests(
            "EtcdCtlTests",
            [
                "CommandLineParser", "EtcdCtl", "EtcdProto", "EtcdToolSupport", "EtcdTools",
                "RuntimeCore",
            ]),
        tests(
            "EtcdSetupTests",
            [
                "EtcdClient", "EtcdConfig", "EtcdNet", "EtcdProto",
                "EtcdSetup", "EtcdTLS", "EtcdToolSupport", "RuntimeCore",
                "RuntimePosix",
            ] + tls),
        tests(
            "EtcdToolsTests",
            [
                "CommandLineParser", "EtcdAuth", "EtcdBackend", "EtcdBackup", "EtcdBackupPolicy",
                "EtcdConfig", "EtcdDataDirectory", "EtcdLease", "EtcdMVCC", "EtcdMembership",
                "EtcdProto", "EtcdReplica", "EtcdStateMachine", "EtcdToolSupport", "EtcdTools",
                "EtcdWAL", "Raft", "RuntimeCore", "RuntimePosix", "Simulator", logging,
                .product(name: "Crypto", package: "swift-crypto"),
            ]),
        tests(
            "EtcdDiagnosisTests",
            [
                "EtcdDataDirectory", "EtcdDiagnosis", "EtcdHTTPClient", "EtcdNet", "EtcdProto",
                "EtcdTLS", "RuntimeCore", "RuntimePosix",
            ] + nio),
        tests("EtcdHelmHookTests", ["EtcdHelmHook", "EtcdProto", "JSON", "RuntimeCore"]),
    ])

folder(
    "Tests/Program",
    [
        tests(
            "EtcdMemberCommandTests",
            [
                "EtcdConfig", "EtcdMemberCommand", "EtcdDataDirectory", "EtcdHTTPClient",
                "EtcdHTTPServer",
                "EtcdLogging", "EtcdMembership", "EtcdNet", "EtcdProto", "EtcdProxyCommands",
                "EtcdRequests", "EtcdReplica", "EtcdProcessSupport", "EtcdStateMachine", "EtcdWAL",
                "Raft",
                "RuntimeCore", "RuntimePosix", "Simulator", logging,
            ] + nio),
        tests(
            "EtcdProgramTests",
            [
                "CommandLineParser", "EtcdConfig", "EtcdCtl", "EtcdDiagnosis", "EtcdDiscovery",
                "EtcdHelmHook", "EtcdProgram", "EtcdProxyCommands", "EtcdSetup", "EtcdTools",
                "RuntimeCore",
                "RuntimePosix",
            ]),
    ])

let fuzzed: [Target.Dependency] =
    [
        "Bolt", "EtcdAuth", "EtcdBackend", "EtcdBackup", "EtcdBackupPolicy", "EtcdConfig",
        "EtcdDataDirectory", "EtcdRequestDispatch", "EtcdGRPC",
        "EtcdHTTP", "EtcdHTTPClient", "EtcdHTTPServer", "EtcdMVCC", "EtcdMembership", "EtcdNet",
        "EtcdProto", "EtcdRequests", "EtcdReplica", "EtcdStateMachine", "EtcdTLS", "EtcdTransport",
        "EtcdWAL", "JSON", "LoneMember", "PEM", "Raft", "RuntimeCore", "Simulator", asn1,
        nioTesting,
    ] + nio
if fuzzes {
    folder(
        "Tests/Fuzzing",
        [
            .systemLibrary(name: "CFuzzer"),
            .executableTarget(
                name: "Fuzzers", dependencies: ["CFuzzer", "TestSupport"] + fuzzed,
                exclude: ["SeedTests.swift", "seeds"], swiftSettings: settings + fuzzing,
                linkerSettings: [.unsafeFlags([sanitizers, "-use-ld=lld"])]),
        ])
} else {
    folder("Tests/Fuzzing", [tests("Fuzzers", fuzzed, exclude: ["FuzzerMain.swift", "seeds"])])
}

// Only for scripts/bench.sh, so that no other build needs OpenSSL.
if Context.environment["ETCD_SWIFT_BENCH"] != nil {
    folder(
        "Tests/Benchmarks",
        [
            .systemLibrary(name: "COpenSSL"),
            .executableTarget(
                name: "load-generator", dependencies: ["COpenSSL"],
                path: "Tests/Benchmarks/LoadGenerator",
                swiftSettings: settings),
        ])
}

// MARK: - Functions that declare targets

/// Adds targets, each of which is in the subfolder of `path` that has its name.
@MainActor func folder(_ path: String, _ targets: [Target]) {
    for target in targets where target.path == nil { target.path = "\(path)/\(target.name)" }
    package.targets += targets
}

/// Returns a Swift library target with our compiler settings.
/// - Parameter isSmall: whether the size of the code matters more than its speed.
func module(
    _ name: String, _ dependencies: [Target.Dependency] = [], exclude: [String] = [],
    isSmall: Bool = false, linkerSettings: [LinkerSetting]? = nil
) -> Target {
    let small = SwiftSetting.unsafeFlags(["-Osize"], .when(configuration: .release))
    return .target(
        name: name, dependencies: dependencies, exclude: exclude,
        swiftSettings: settings + fuzzing + (isSmall ? [small] : []),
        linkerSettings: linkerSettings)
}

/// Returns a test target, which also depends on `TestSupport`.
func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: ["TestSupport"] + dependencies,
        exclude: exclude,
        // Optimising the tests themselves would take longer than running them.
        swiftSettings: settings + (measuresCoverage ? [.unsafeFlags(["-Onone"])] : []))
}

// MARK: - Compiler settings

/// Whether the fuzzers are built (scripts/fuzz.sh); otherwise their seeds are a test.
nonisolated var fuzzes: Bool { Context.environment["ETCD_SWIFT_FUZZ"] != nil }

nonisolated var sanitizers: String { "-sanitize=fuzzer,address" }

/// For our modules only; in libraries, the sanitizer checks just the calls of `memcpy` and the
/// like. Assertions stay on, because they check the bounds of unsafe buffers.
nonisolated var fuzzing: [SwiftSetting] {
    fuzzes ? [.unsafeFlags([sanitizers, "-O", "-assert-config", "Debug"])] : []
}

/// Whether the build counts how often each line runs (scripts/coverage.sh).
nonisolated var measuresCoverage: Bool { Context.environment["ETCD_SWIFT_COVERAGE"] != nil }

/// Relocation lets the counters live in a mapped file, so that they survive SIGKILL.
nonisolated var coverage: [String] {
    [
        "-enable-testing", "-profile-generate", "-profile-coverage-mapping",
        "-Xllvm", "-runtime-counter-relocation",
    ]
}

/// The compiler settings of all our targets. A warning fails scripts/test.sh and CI, but not the
/// build, because any release of Swift or of a dependency may add one.
nonisolated var settings: [SwiftSetting] {
    [
        .swiftLanguageMode(.v6),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        // By default, SwiftPM does not inline `package` code, which costs 10 to 15 % of a put.
        .unsafeFlags(
            measuresCoverage ? coverage : ["-cross-module-optimization"],
            .when(configuration: .release)),
    ]
}

/// Whether the portable program is built (scripts/build.sh). It contains all its libraries, so that
/// it runs on every Linux of its architecture and in every container.
nonisolated var isPortable: Bool { Context.environment["ETCD_SWIFT_PORTABLE"] != nil }

// MARK: - Linker settings

/// Links the portable program as one static, position-independent executable.
nonisolated var staticLinking: [LinkerSetting] {
    [
        // The compiler links only the dependencies of dynamic Foundation, so these are missing.
        .linkedLibrary("_FoundationCollections"), .linkedLibrary("_FoundationCShims"),
        .unsafeFlags([
            "-static-executable", "-Xclang-linker", "-static-pie",
            // The C library starts threads by the system call clone3, and by clone if that fails
            // with ENOSYS. Docker before 20.10.10 lets it fail with EPERM. `revoke` is a function
            // of the C library that does nothing but fail with ENOSYS.
            "-Xlinker", "--defsym=__clone3=revoke",
            // Packed relocations make the program 2 MB smaller.
            "-Xlinker", "--pack-dyn-relocs=relr",
            // For a start without /proc (CProcess/program.c).
            "-Xlinker", "--wrap=swift_copyAuxiliaryExecutablePath",
            "-Xlinker", "--wrap=_dispatch_workq_worker_register",
            // From this record, scripts/libraries.py makes the list of the libraries.
            "-Xlinker", "--why-extract=\(Context.packageDirectory)/.build/linked-archives.tsv",
        ]),
    ]
}

/// Replaces BoringSSL's check of a certificate's key usage with a function of ours
/// (EtcdTLS/CertificateSignature.swift). The last definition only makes the link fail if another
/// release of swift-nio-ssl has no function of this name; gold, the default linker, cannot do that.
nonisolated var keyUsageReplacement: LinkerSetting {
    let keyUsageCheck =
        "_ZN4bssl13CNIOBoringSSL24ssl_cert_check_key_usageEPK6cbs_stNS0_15ssl_key_usage_tE"
    return .unsafeFlags([
        "-use-ld=lld", "-Xlinker", "--wrap=\(keyUsageCheck)",
        "-Xlinker", "--defsym=__wrap_\(keyUsageCheck)=etcd_accept_any_key_usage",
        "-Xlinker", "--defsym=etcd_replaced_key_usage_check=__real_\(keyUsageCheck)",
    ])
}
