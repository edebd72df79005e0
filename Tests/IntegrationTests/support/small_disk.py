"""A disk that a test can fill. The fixture `disk` provides one."""

import os
import subprocess

import harness

# Room for four WAL segments of 64 MB. A member may have preallocated two of them.
DISK_MIB = 320


class SmallDisk:
    """A tmpfs in a namespace of its own, kept alive by a sleeping process."""

    def __init__(self, place):
        self.place = place
        mount = f"mount -t tmpfs -o size={DISK_MIB}m tmpfs {place}"
        script = f"{mount} && echo ready && exec sleep 3600"
        flags = ["-m"] if os.geteuid() == 0 else ["-r", "-m"]
        self.holder = subprocess.Popen(
            ["unshare", *flags, "sh", "-c", script], stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL, text=True, preexec_fn=harness._die_with_parent)
        self.usable = self.holder.stdout.readline().strip() == "ready"
        self.inside = f"/proc/{self.holder.pid}/root{place}"
        self.filler = os.path.join(self.inside, "filler")

    def wrapper(self):
        flags = ["-m"] if os.geteuid() == 0 else ["-U", "--preserve-credentials", "-m"]
        return ["nsenter", *flags, "-t", str(self.holder.pid)]

    def remount(self, options):
        # Without root, the old options name an owner that the user namespace does not know.
        harness.run([*self.wrapper(), "mount", "--options-mode=ignore", "-o", f"remount,{options}", self.place],
                    check=True)

    def fill(self):
        """Takes every free byte."""
        with open(self.filler, "ab", buffering=0) as file:
            piece = b"\0" * 65536
            while piece:
                try:
                    file.write(piece)
                except OSError:
                    piece = piece[:len(piece) // 2]

    def free(self):
        os.unlink(self.filler)

    def close(self):
        self.holder.kill()
        self.holder.wait()
