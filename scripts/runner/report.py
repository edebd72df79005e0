"""The results of the stages, and the summary at the end of a run."""

import contextlib
import dataclasses
import time

REASON_COLUMNS = 200


@dataclasses.dataclass
class Failure:
    reason: str
    # A line for the shell that repeats the failure, from the top of the checkout.
    command: str


@dataclasses.dataclass
class Stage:
    name: str
    seconds: float = 0
    passed: int = 0
    failures: list = dataclasses.field(default_factory=list)
    # The reason of each skipped test.
    skips: list = dataclasses.field(default_factory=list)

    def fail(self, reason, command):
        self.failures.append(Failure(reason.strip().partition("\n")[0][:REASON_COLUMNS], command))


def counts(stages):
    return (f"{sum(stage.passed for stage in stages)} passed, "
            f"{sum(len(stage.failures) for stage in stages)} failed, "
            f"{sum(len(stage.skips) for stage in stages)} skipped")


def duration(seconds):
    return "{:3}:{:02}".format(*divmod(round(seconds), 60))


class Report:
    def __init__(self):
        self.began = time.monotonic()
        self.stages = []
        # Sentences about what has not run, and why.
        self.omissions = []
        # Lines that follow the failures.
        self.advice = ""
        # Holds the failures that belong to no stage.
        self._whole = Stage("run")

    def fail(self, reason, command):
        self._whole.fail(reason, command)

    def omit(self, omission):
        """Says at once, and again in the summary, what is left out."""
        print(f"This run leaves out {omission}.")
        self.omissions.append(omission)

    @contextlib.contextmanager
    def stage(self, name):
        """Announces a stage, and measures its time."""
        print(f"\n=== {name}, at {duration(time.monotonic() - self.began).strip()}")
        stage, began = Stage(name), time.monotonic()
        self.stages.append(stage)
        try:
            yield stage
        finally:
            stage.seconds = time.monotonic() - began

    @property
    def failures(self):
        return [failure for stage in [*self.stages, self._whole] for failure in stage.failures]

    def print_summary(self):
        print("\n=== summary, in minutes and seconds")
        for stage in self.stages:
            has_tests = stage.passed or stage.skips
            result = counts([stage]) if has_tests else "FAILED" if stage.failures else "done"
            print(f"{stage.name:18} {duration(stage.seconds)}  ({result})")
        print(f"{'total':18} {duration(time.monotonic() - self.began)}")
        skips = [reason for stage in self.stages for reason in stage.skips]
        for omission in self.omissions:
            print(f"Left out: {omission}")
        for reason in sorted(set(skips)):
            print(f"Skipped {skips.count(reason)}: {reason}")
        for failure in self.failures:
            print(f"FAILED: {failure.reason}\n    {failure.command}")
        print(self.advice + counts([*self.stages, self._whole]))
