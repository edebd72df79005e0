//  Names and expiry of certificates: of those that a server presents, and of those in files.

import EtcdNet
package import NIOCore
import NIOSSL
import NIOTLS

package struct CertificateSummary: Sendable, Hashable {
    /// The common name, or the organization if there is none.
    package let name: String
    /// The period of validity in seconds since 1970. It includes both `notBefore` and `notAfter`.
    package let notBefore: Int
    package let notAfter: Int
    /// Whether its extended key usage permits client authentication.
    package private(set) var permitsClients = true
    package let serial: SerialNumber

    package init(
        name: String, notBefore: Int, notAfter: Int, serial: SerialNumber = SerialNumber([])
    ) {
        self.serial = serial
        self.name = name
        self.notBefore = notBefore
        self.notAfter = notAfter
    }

    package init(_ certificate: X509Certificate) {
        let name = certificate.commonName
        self.init(
            name: name.isEmpty ? certificate.organization : name,
            notBefore: certificate.notBefore, notAfter: certificate.notAfter,
            serial: SerialNumber(certificate.serial))
        permitsClients = certificate.extensions.permits(
            CertificateVerifier.Purpose.client.identifier)
    }

    /// Reads all certificates of a PEM file.
    package static func read(_ path: String) throws(TLSError) -> [CertificateSummary] {
        try TLSFile.chain(path).map { certificate throws(TLSError) in
            CertificateSummary(try X509Certificate(certificate))
        }
    }

    /// Returns a function that adds handlers to a new connection to `host`. They pass the server's
    /// certificates to `promise` without verifying them, and close the connection.
    ///
    /// - Parameter options: contain the certificate of this client.
    package static func inspection(
        of host: String, _ options: TLSOptions, into promise: EventLoopPromise<[CertificateSummary]>
    ) throws(TLSError) -> @Sendable (any Channel) throws -> Void {
        var options = options
        // Otherwise the certificates would not be passed to the callback.
        options.trustsAnyServer = false
        let context = try TLSContextMaker(options).client()
        return { channel in
            let handler = try NIOSSLClientHandler(
                context: context, serverHostname: IPText.bytes(host) == nil ? host : nil
            ) { presented, verified in
                promise.completeWith(
                    Result { try presented.map { CertificateSummary(try X509Certificate($0)) } })
                verified.succeed(.certificateVerified)
            }
            try channel.pipeline.syncOperations.addHandlers(handler, HandshakeEnd())
        }
    }
}

/// Closes the connection after the handshake, successful or not.
private final class HandshakeEnd: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
