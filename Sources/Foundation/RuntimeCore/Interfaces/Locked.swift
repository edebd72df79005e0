//  The locks of this program: values behind a mutex or a readers-writer lock of the C library, and
//  its semaphore.
//
//  `Synchronization.Mutex` of Swift 6.3 is a futex with priority inheritance. The kernel passes it
//  from one sleeping thread to the next, which makes it ten times slower with sixteen threads
//  (swiftlang/swift, issue 88440). SwiftNIO's `NIOLockedValueBox` takes no noncopyable values.

import CLinux
import Glibc

/// A value that one thread at a time may use. The lock is not recursive.
@usableFromInline
package struct Locked<Value: ~Copyable>: ~Copyable, Sendable {
    @usableFromInline let storage: LockStorage<Value>

    @inlinable
    package init(_ value: consuming sending Value) {
        storage = LockStorage(value)
        storage.lock.createMutex()
    }

    /// Runs `body` while no other thread uses the value.
    @inlinable
    package borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: (inout sending Value) throws(Failure) -> sending Result
    ) throws(Failure) -> sending Result {
        storage.lock.lockMutex()
        defer { storage.lock.unlockMutex() }
        return try body(&storage.value.pointee)
    }
}

/// A value behind a readers-writer lock: many threads may read it at once. Use it for data that
/// every request reads.
///
/// Readers cannot starve a writer: once a writer waits, new readers wait behind it. So a thread
/// that has the lock must not take it again, not even to read. A debug build traps if it does.
@usableFromInline
package struct ReadWriteLocked<Value: ~Copyable>: ~Copyable, Sendable {
    @usableFromInline let storage: LockStorage<Value>

    @inlinable
    package init(_ value: consuming sending Value) {
        storage = LockStorage(value)
        storage.lock.createReadWriteLock()
    }

    /// Runs `body` concurrently with other readers. It must change nothing that the value refers
    /// to, such as a cache in an object, except by atomic operations.
    @inlinable
    package borrowing func read<Result: ~Copyable, Failure: Error>(
        _ body: (borrowing Value) throws(Failure) -> sending Result
    ) throws(Failure) -> sending Result {
        storage.lock.lockForReading()
        defer { storage.lock.unlockReadWriteLock() }
        return try body(storage.value.pointee)
    }

    /// Runs `body` while no other thread uses the value.
    @inlinable
    package borrowing func write<Result: ~Copyable, Failure: Error>(
        _ body: (inout sending Value) throws(Failure) -> sending Result
    ) throws(Failure) -> sending Result {
        storage.lock.lockForWriting()
        defer { storage.lock.unlockReadWriteLock() }
        return try body(&storage.value.pointee)
    }
}

/// A counting semaphore that begins at 0. Unlike that of Dispatch, it times out by the monotonic
/// clock.
package struct Semaphore: ~Copyable, Sendable {
    private let storage = LockStorage(())

    package init() { sem_init(storage.lock.semaphore, 0, 0) }

    package func post() { sem_post(storage.lock.semaphore) }

    /// Waits for a `post`, or until a signal interrupts the thread.
    ///
    /// - Parameter end: the time limit in nanoseconds of the monotonic clock; `nil` for none.
    package func wait(until end: UInt64?) {
        guard let end else {
            sem_wait(storage.lock.semaphore)
            return
        }
        var deadline = timespec(tv_sec: Int(end / 1_000_000_000), tv_nsec: Int(end % 1_000_000_000))
        sem_clockwait(storage.lock.semaphore, CLOCK_MONOTONIC, &deadline)
    }
}

/// A lock and its value in one allocation, whose address never changes.
///
/// Sendable because its owners use `value` only while they hold `lock`.
@usableFromInline
struct LockStorage<Value: ~Copyable>: ~Copyable, @unchecked Sendable {
    @usableFromInline let lock: PosixLock
    @usableFromInline let value: UnsafeMutablePointer<Value>

    @inlinable
    init(_ initialValue: consuming Value) {
        lock = PosixLock(valueBytes: MemoryLayout<Value>.stride)
        value = lock.valueMemory.initializeMemory(as: Value.self, to: initialValue)
    }

    @inlinable
    deinit {
        value.deinitialize(count: 1)
        lock.deallocate()
    }
}

/// The memory of a lock of any kind, followed by that of its value. On Linux such a lock holds no
/// other resource, so it needs no call of `pthread_mutex_destroy`.
@usableFromInline
struct PosixLock {
    /// The lock has a cache line of its own, so that taking it does not slow down the threads that
    /// use the neighbouring memory.
    private static let cacheLineBytes = 64

    private let memory: UnsafeMutableRawPointer

    @usableFromInline
    init(valueBytes: Int) {
        memory = .allocate(
            byteCount: Self.cacheLineBytes + valueBytes, alignment: Self.cacheLineBytes)
    }

    @usableFromInline var valueMemory: UnsafeMutableRawPointer { memory + Self.cacheLineBytes }
    @usableFromInline func deallocate() { memory.deallocate() }

    private var mutex: UnsafeMutablePointer<pthread_mutex_t> { .init(OpaquePointer(memory)) }

    @usableFromInline
    func createMutex() {
        var attributes = pthread_mutexattr_t()
        pthread_mutexattr_init(&attributes)
        pthread_mutexattr_settype(&attributes, Int32(PTHREAD_MUTEX_ERRORCHECK))
        pthread_mutex_init(mutex, &attributes)
    }

    @usableFromInline func lockMutex() { check(pthread_mutex_lock(mutex)) }
    @usableFromInline func unlockMutex() { pthread_mutex_unlock(mutex) }

    private var rwlock: UnsafeMutablePointer<pthread_rwlock_t> { .init(OpaquePointer(memory)) }

    @usableFromInline
    func createReadWriteLock() {
        var attributes = pthread_rwlockattr_t()
        pthread_rwlockattr_init(&attributes)
        // The C library prefers readers by default, and ignores `PTHREAD_RWLOCK_PREFER_WRITER_NP`.
        pthread_rwlockattr_setkind_np(
            &attributes, Int32(PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP))
        pthread_rwlock_init(rwlock, &attributes)
    }

    @usableFromInline
    func lockForReading() {
        HeldLocks.add(memory)
        check(pthread_rwlock_rdlock(rwlock))
    }

    @usableFromInline
    func lockForWriting() {
        HeldLocks.add(memory)
        check(pthread_rwlock_wrlock(rwlock))
    }

    @usableFromInline
    func unlockReadWriteLock() {
        pthread_rwlock_unlock(rwlock)
        HeldLocks.removeLast()
    }

    fileprivate var semaphore: UnsafeMutablePointer<sem_t> { .init(OpaquePointer(memory)) }

    private func check(_ code: Int32) {
        precondition(code == 0, "this thread has the lock already")
    }
}

/// The readers-writer locks that the current thread holds. Only debug builds keep track of them.
///
/// The C library does not notice a nested read lock. It deadlocks only if a writer arrives in
/// between, so tests would pass.
private final class HeldLocks {
    private static let key = {
        var key = pthread_key_t()
        pthread_key_create(&key) { held in
            if let held { Unmanaged<AnyObject>.fromOpaque(held).release() }
        }
        return key
    }()

    private static var current: HeldLocks {
        if let known = pthread_getspecific(key) {
            return Unmanaged<HeldLocks>.fromOpaque(known).takeUnretainedValue()
        }
        let new = HeldLocks()
        pthread_setspecific(key, Unmanaged.passRetained(new).toOpaque())
        return new
    }

    private var locks: [UnsafeMutableRawPointer] = []

    static func add(_ lock: UnsafeMutableRawPointer) {
        #if DEBUG
            let held = current
            precondition(!held.locks.contains(lock), "this thread has the lock already")
            held.locks.append(lock)
        #endif
    }

    static func removeLast() {
        #if DEBUG
            current.locks.removeLast()
        #endif
    }
}
