"""The keys and values of features.py. They come from BENCH_SEED, and their sizes grow with BENCH_SCALE."""

import dataclasses
import functools
import json
import os
import random

SEED, SCALE = int(os.environ.get("BENCH_SEED", "1")), float(os.environ.get("BENCH_SCALE", "1"))
# The upper limit keeps a percent-encoded document below the limit of a request.
DOCUMENT_BYTES = min(max(int(100_000 * SCALE), 1000), 400_000)
KEYS_OF_TXN = 100
SERVICES = "orders payments search cart inventory accounts shipping reviews coupons gateway".split()
ZONES = "cn-north-1 cn-east-2 cn-south-1 eu-west-1 us-east-1".split()
NOTES = ["订单服务", "支付网关", "华北机房", "灰度发布", "主库只读", "库存同步", '版本 "稳定"', "限流 50%", "a&b=c"]


def scaled(count, step=1):
    """Returns a size times BENCH_SCALE, as a positive multiple of `step`."""
    return max(round(count * SCALE / step), 1) * step


def record(draw):
    """Returns the registration of a service, as JSON of about 200 bytes."""
    return json.dumps({
        "id": f"{draw.getrandbits(48):012x}", "service": draw.choice(SERVICES),
        "url": f"http://10.{draw.getrandbits(8)}.{draw.getrandbits(8)}.{draw.getrandbits(8)}:8080/api",
        "zone": draw.choice(ZONES), "weight": draw.getrandbits(7), "healthy": draw.random() < 0.9,
        "note": "，".join(draw.choices(NOTES, k=draw.randint(3, 5)))}, ensure_ascii=False, separators=(",", ":"))


def document(draw):
    """Returns a list of records, as JSON of about DOCUMENT_BYTES."""
    return "[" + ",\n ".join(record(draw) for _ in range(DOCUMENT_BYTES // 200)) + "]"


@functools.cache
def _pairs(count, value):
    draw = random.Random(f"{SEED} {count}")
    # A directory has a hundred instances.
    directories = [f"{draw.choice(ZONES)}/{draw.choice(SERVICES)}-{n}" for n in range(count // 100 + 1)]
    return [(f"{directories[n // 100]}/node-{draw.getrandbits(24):06x}-{n % 100}", value(draw))
            for n in draw.sample(range(count), count)]


@dataclasses.dataclass(frozen=True)
class Keys:
    """Keys with one prefix, for either API. A member gets them when the first row needs them."""

    # Ends with a slash.
    prefix: str
    count: int
    value: object = record
    lease: int = 0
    # Whether a measurement uses the keys up, so that each needs its own.
    is_fresh: bool = False

    def pairs(self, limit=None):
        """Returns the keys with their values, in the random order in which they are written."""
        return [(self.prefix + name, value) for name, value in _pairs(self.count, self.value)[:limit]]

    @property
    def range(self):
        """The fields of a v3 request that select all keys."""
        return {"key": self.prefix, "range_end": self.prefix[:-1] + "0"}

    def of_run(self, run):
        """Returns the keys for the measurement with this name."""
        return dataclasses.replace(self, prefix=f"{self.prefix[:-1]}-{run}/") if self.is_fresh else self
