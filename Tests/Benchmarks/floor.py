"""Measures the lowest latency that any program can reach for a single request on this machine. Prints the mean seconds
of a round trip between two processes, and of the fsync that a quorum of the members needs on one disk.

Usage: floor.py DIRECTORY SECONDS [MEMBERS], with 3 members or 1. This is a separate program, because a process that
uses gRPC cannot fork."""

import multiprocessing
import os
import socket
import statistics
import sys
import time

# About the size of a put of the benchmarks, as a message and as a WAL record.
MESSAGE = b"m" * 320
SYNCS_MAX = 20_000
forking = multiprocessing.get_context("fork")


def echo(connection):
    while message := connection.recv(len(MESSAGE), socket.MSG_WAITALL):
        connection.sendall(message)


def round_trip(seconds):
    with socket.create_server(("127.0.0.1", 0)) as listener, \
            socket.create_connection(listener.getsockname()) as near, listener.accept()[0] as far:
        for each in near, far:
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        forking.Process(target=echo, args=[far]).start()
        count, begin = 0, time.monotonic()
        while (elapsed := time.monotonic() - begin) < seconds:
            near.sendall(MESSAGE)
            near.recv(len(MESSAGE), socket.MSG_WAITALL)
            count += 1
        near.shutdown(socket.SHUT_WR)
    return elapsed / count


def append(path, barrier, is_over, durations):
    """Writes and fsyncs records in step with the other processes, and records the duration of each write."""
    with open(path, "wb", buffering=0) as file:
        # The blocks exist already, so that an fsync changes no metadata. Larger writes would let the
        # kernel cache the file in larger units, all of which an fsync would write.
        for _ in range(SYNCS_MAX * len(MESSAGE) // 4096 + 1):
            file.write(bytes(4096))
        os.fsync(file.fileno())
        for number in range(SYNCS_MAX):
            barrier.wait()
            if is_over.value:
                return
            begin = time.monotonic()
            os.pwrite(file.fileno(), MESSAGE, number * len(MESSAGE))
            os.fdatasync(file.fileno())
            durations[number] = time.monotonic() - begin


def quorum_fsync(directory, seconds, size=3):
    """All members fsync at once. A put waits for the leader and for the faster follower, if there is one."""
    is_over, end = forking.RawValue("b"), time.monotonic() + seconds
    durations = [forking.RawArray("d", SYNCS_MAX) for _ in range(size)]

    def check_time():
        is_over.value = time.monotonic() > end and durations[0][0] > 0
    barrier = forking.Barrier(size, check_time, timeout=60)
    members = [forking.Process(target=append, args=[f"{directory}/{n}", barrier, is_over, durations[n]])
               for n in range(size)]
    for member in members:
        member.start()
    for member in members:
        member.join()
    return statistics.mean(max(leader, min(followers, default=0))
                           for leader, *followers in zip(*durations) if leader)


if __name__ == "__main__":
    print(round_trip(float(sys.argv[2])), quorum_fsync(sys.argv[1], float(sys.argv[2]), *map(int, sys.argv[3:])))
