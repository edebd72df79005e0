//  Checks of v3 requests that need no state (Protocol/grpc-v3.md 6.1 to 6.5).

package import EtcdProto
package import EtcdStateMachine
package import RuntimeCore

/// Validates v3 requests before they are served or proposed, without reading any state.
package struct RequestChecks {
    /// The release of etcd whose behaviour the member has.
    let serverVersion: SemanticVersion
    /// The maximum number of operations in a branch of a transaction, including nested
    /// transactions.
    let operationsMax: Int

    package init(serverVersion: SemanticVersion, operationsMax: Int) {
        self.serverVersion = serverVersion
        self.operationsMax = operationsMax
    }

    package func check(_ request: RangeRequest) -> ServerError? {
        if request.key.isEmpty { return .keyNotProvided }
        // Before 3.6, unknown numbers are ignored.
        let isSortKnown = request.sortOrder.isKnown && request.sortTarget.isKnown
        return isSortKnown || serverVersion < .etcd36 ? nil : .invalidSortOption
    }

    package func check(_ request: PutRequest) -> ServerError? {
        if request.key.isEmpty { return .keyNotProvided }
        if request.ignoreValue, !request.value.isEmpty { return .valueProvided }
        if request.ignoreLease, request.lease != 0 { return .leaseProvided }
        return nil
    }

    package func check(_ request: DeleteRangeRequest) -> ServerError? {
        request.key.isEmpty ? .keyNotProvided : nil
    }

    package func check(_ request: TxnRequest) -> ServerError? {
        if let rejection = checkShape(request, operationsMax) { return rejection }
        return Self.repeatsKeys(request.success) || Self.repeatsKeys(request.failure)
            ? .duplicateKey : nil
    }

    private static func repeatsKeys(_ branch: [RequestOp]) -> Bool {
        DuplicateKeyCheck.mayHaveDuplicates(branch) && DuplicateKeyCheck.collect(branch) == nil
    }

    private func checkShape(_ request: TxnRequest, _ operationsMax: Int) -> ServerError? {
        let count = max(request.compare.count, request.success.count, request.failure.count)
        if count > operationsMax { return .tooManyOperations }
        for compare in request.compare where compare.key.isEmpty { return .keyNotProvided }
        for operation in request.success {
            if let rejection = check(operation, operationsMax - count) { return rejection }
        }
        for operation in request.failure {
            if let rejection = check(operation, operationsMax - count) { return rejection }
        }
        return nil
    }

    private func check(_ operation: RequestOp, _ operationsMax: Int) -> ServerError? {
        switch operation.request {
        case .range(let request): check(request)
        case .put(let request): check(request)
        case .deleteRange(let request): check(request)
        case .txn(let request): checkShape(request, operationsMax)
        case nil: .keyNotFound
        }
    }

    /// Returns whether both branches contain only ranges, nested transactions included. Such a
    /// transaction does not go through the Raft log.
    package static func isReadOnly(_ request: TxnRequest) -> Bool {
        func isRead(_ operation: RequestOp) -> Bool {
            switch operation.request {
            case .range: true
            case .txn(let inner): isReadOnly(inner)
            case .put, .deleteRange, nil: false
            }
        }
        return request.success.allSatisfy(isRead) && request.failure.allSatisfy(isRead)
    }

    /// Whether all ranges are serializable, so that local data suffices.
    package static func isSerializable(_ request: TxnRequest) -> Bool {
        func isLocal(_ operation: RequestOp) -> Bool {
            switch operation.request {
            case .range(let range): range.serializable
            case .txn(let inner): isSerializable(inner)
            case .put, .deleteRange, nil: true
            }
        }
        return request.success.allSatisfy(isLocal) && request.failure.allSatisfy(isLocal)
    }
}
