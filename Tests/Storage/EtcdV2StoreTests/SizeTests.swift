//  The size of the saved store, the limits of its history, and responses in parts.

import EtcdV2Store
import RuntimeCore
import TestSupport
import Testing

@Suite("Size of the store", .oneAtATime)
struct SizeTests {
    private func copy(of store: V2Store) throws -> V2Store {
        let copy = V2Store()
        try copy.recover(Bytes(store.save()))
        return copy
    }

    @Test("the size follows every kind of change, and is close to that of the saved store")
    func accounting() throws {
        let store = V2Store()
        func check() throws {
            #expect(try copy(of: store).savedBytes == store.savedBytes)
            #expect(abs(store.save().count - store.savedBytes) < 8_000)
        }
        let odd = String(repeating: "&\"\u{1}\u{2028}键a", count: 1_000)
        try store.put("/\(odd)/a/b", odd, expires: time(5))
        try store.put("/\(odd)/c", odd)
        try check()
        _ = try store.update(
            Bytes("/1/\(odd)/c"), value: Bytes(odd + odd), expiration: nil, refresh: false,
            now: time(0))
        try check()
        try store.put("/\(odd)/c", dir: true)
        store.deleteExpired(upTo: time(6))
        try check()
        try store.remove("/\(odd)")
        try check()
    }

    @Test("a watcher receives an error for events that were too large to be saved")
    func savedHistory() throws {
        let store = V2Store()
        try store.put("/k", String(repeating: "&", count: 200_000))
        try store.remove("/k")
        #expect(store.save().count < 10_000)
        let copy = try copy(of: store)
        let error = #expect(throws: V2Error.self) { try copy.wait("/k", since: 2) }
        #expect(error?.code == .eventIndexCleared)
        let event = try copy.put("/k", "again")
        guard
            case .fired(let fired) = try copy.watch(
                Bytes("/1/k"), recursive: false, stream: false, since: 3)
        else { throw NotWaiting() }
        #expect(fired == event)
    }

    @Test("the oldest of very large events are removed, but not for refreshes")
    func history() throws {
        let store = V2Store()
        let value = String(repeating: "&", count: 500_000)
        func hasFirstEvent() -> Bool {
            (try? store.watch(Bytes("/1/k"), recursive: false, stream: false, since: 1)) != nil
        }
        try store.put("/k", value)
        for _ in 0..<12 { try store.put("/k", expires: time(9), refresh: true) }
        #expect(hasFirstEvent())
        for _ in 0..<12 { try store.put("/k", value) }
        #expect(!hasFirstEvent())
    }

    @Test("the parts of a response are its whole text, wherever a character begins")
    func parts() throws {
        let store = V2Store()
        var events: [V2Event] = []
        for shift in 0..<4 {
            let value =
                String(repeating: "a", count: shift) + String(repeating: "😀&", count: 30_000)
            try store.put("/d/\(shift)/k", value, expires: time(9))
            events.append(try store.put("/d/\(shift)/k", value))
        }
        for event in events {
            var parts = V2EventParts(event, noValueOnSuccess: false, strippingPrefixLength: 2)
            var text: [UInt8] = []
            while !parts.isFinished {
                let part = parts.next()
                #expect(part.count < 500_000)
                text += part
            }
            let isEqual = text == Array((event.json + "\n").utf8)
            #expect(isEqual)
        }
    }
}
