"""Runs a program with the system calls that Docker before 20.10.10 leaves it on CentOS 7:
python3 old_docker.py PROGRAM [ARGUMENT]... Needs root.

Such an engine answers EPERM to calls that it does not know, clone3 and faccessat2 among them; C
libraries fall back to older calls on ENOSYS only. Linux 3.10 itself answers ENOSYS to calls that
the engine allows and that are newer. Not imitated: older calls that the engine forbids, such as mount,
conditions on arguments, 32-bit programs, and newer calls that Red Hat has added to its 3.10."""

import ctypes
import errno
import os
import platform
import struct
import sys

# The kernel's value for this architecture, and its numbers of three system calls.
NATIVE, SCHED_SETATTR, EXECVEAT, STATX = {
    "x86_64": (0xC000003E, 314, 322, 332), "aarch64": (0xC00000B7, 274, 281, 291)}[platform.machine()]
# Offsets in what the filter sees.
NUMBER, ARCHITECTURE = 0, 4
# Operations of BPF, and results of the filter.
LOAD, IS, IS_AT_LEAST, RETURN = 0x20, 0x15, 0x35, 0x06
FAIL, ALLOW = 0x00050000, 0x7FFF0000
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2

# Operation, instructions to skip if true and if false, operand.
FILTER = [
    (LOAD, 0, 0, ARCHITECTURE),
    (IS, 0, 6, NATIVE),
    (LOAD, 0, 0, NUMBER),
    (IS_AT_LEAST, 3, 0, STATX),
    (IS_AT_LEAST, 0, 3, SCHED_SETATTR),
    (IS, 2, 0, EXECVEAT),
    (RETURN, 0, 0, FAIL | errno.ENOSYS),
    (RETURN, 0, 0, FAIL | errno.EPERM),
    (RETURN, 0, 0, ALLOW),
]


def install():
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in FILTER))
    program = ctypes.create_string_buffer(
        struct.pack("HxxxxxxQ", len(FILTER), ctypes.addressof(code)))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program) != 0:
        raise OSError(ctypes.get_errno(), "cannot install the filter")


if __name__ == "__main__":
    install()
    os.execvp(sys.argv[1], sys.argv[1:])
