"""The peak of a process's anonymous memory. Pages of files do not count, because the kernel can drop them."""

import contextlib
import threading
import types


@contextlib.contextmanager
def peak_memory(member, pause=0.02):
    """Samples the memory of `member` during a `with` block, also across restarts. The result has `mebibytes`."""
    peak, ended = types.SimpleNamespace(mebibytes=0), threading.Event()

    def sample():
        while not ended.wait(pause):
            # The process may not exist yet.
            with contextlib.suppress(OSError, KeyError, AttributeError):
                peak.mebibytes = max(peak.mebibytes, member.memory_kib("RssAnon") / 1024)

    threading.Thread(target=sample, daemon=True).start()
    try:
        yield peak
    finally:
        ended.set()
