//  The releases of a run's members.

import RuntimeCore

package struct ReleasePlan: Sendable {
    package enum Kind: Sendable {
        /// No cluster version is ever decided.
        case undecided
        /// All members run the newest release of etcd-swift.
        case uniform
        /// Members change between releases of etcd-swift and etcd.
        case mixed
    }

    package var kind: Kind
    /// The minor version of the initial members.
    package var firstMinor = 7
    /// Whether some initial members run etcd 3.5.
    package var bootstrapsWithEtcd = false
    /// Whether the cluster is downgraded.
    package var lowers = false
    /// Whether the only changes are a downgrade and the switch of one member to etcd 3.6.
    package var lowersBesideEtcd36 = false
    /// The longest time between two changes.
    package var pauseMilliseconds = 2_000

    static func draw(_ random: inout RandomSource) -> ReleasePlan {
        switch random.below(8) {
        case 0..<4: return ReleasePlan(kind: .undecided)
        case 4: return ReleasePlan(kind: .uniform)
        default: return drawMixed(&random)
        }
    }

    static func drawMixed(_ random: inout RandomSource) -> ReleasePlan {
        let minor = 5 + random.below(3)
        return ReleasePlan(
            kind: .mixed, firstMinor: minor, bootstrapsWithEtcd: minor == 5 && random.oneIn(2),
            lowers: random.oneIn(3), pauseMilliseconds: [500, 2_000, 5_000][random.below(3)])
    }

    /// Returns the release of the initial member with this number.
    func initialRelease(_ number: Int) -> Release {
        switch kind {
        case .undecided, .uniform: .newest
        case .mixed:
            Release(
                bootstrapsWithEtcd && number % 2 == 1 ? .etcd : .etcdSwift, minor: firstMinor)
        }
    }

    package var summary: String {
        switch kind {
        case .undecided: ""
        case .uniform: " releases=uniform"
        case .mixed:
            " releases=3.\(firstMinor)\(bootstrapsWithEtcd ? "/etcd" : "") lowers=\(lowers) "
                + "pause=\(pauseMilliseconds)ms"
        }
    }
}
