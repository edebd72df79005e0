"""Runs the simulator. Its seeds are fixed, so the same code always gives the same result;
scripts/soak.sh tries fresh ones."""

import re

import commands

PROGRAM = ".build/release/etcd-sim"
RUNS = ["--mutations --seeds 150", "--found-bugs --seeds 40", "--seeds 300", "--corruption --seeds 200",
        "--operator --seeds 200", "--memory --seeds 50", "--disk-year --seeds 4"]
# A run takes a minute, and several beside a build on a slow machine, unless a seed hangs.
RUN_SECONDS = 900


def run(stage):
    for options in RUNS:
        words = [PROGRAM, "--workers", str(commands.CORES), *options.split()]
        error, output = commands.run(words, RUN_SECONDS, captures=True)
        print(output, end="")
        stage.passed += sum(map(int, re.findall(r"(?m)^(\d+) passed, \d+ failed$", output)))
        violations = re.findall(r"(?m)^etcd-sim (.*?--seed \d+): (.*)$", output)
        # The simulator prints each violation twice: at once, and at the end.
        for seed, violation in dict.fromkeys(violations):
            stage.fail(violation, f"{PROGRAM} {seed} --verbose")
        others = re.findall(r"(?m)^(?:\w+: no checker has noticed it|these seeds have no .*)$", output)
        if error and not (error == "exit code 1" and (violations or others)):
            others.append(f"the simulator has failed: {error}")
        for reason in others:
            stage.fail(reason, commands.shell_line(words))
