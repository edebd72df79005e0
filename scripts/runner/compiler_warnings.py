"""Makes a failure of each warning about our Swift code.

The option -warnings-as-errors would give the tests another build than that of scripts/run.sh, which must survive a new
warning. The output of a build is no evidence either, because it omits the files that were compiled earlier. So this
module reads the serialised diagnostics that the compiler keeps beside each object file."""

import ctypes
import json
import pathlib
import shlex
import subprocess

# CXDiagnostic_Warning and CXDiagnostic_DisplaySourceLocation of clang-c/CXDiagnostic.h.
WARNING, WITH_LOCATION = 2, 1


class ClangString(ctypes.Structure):
    _fields_ = [("text", ctypes.c_char_p), ("flags", ctypes.c_uint)]


def check(stage, configuration, products):
    """Checks the modules of the `products`, which the build "debug" or "release" has just linked."""
    build = "scripts/swift.sh build " + ("--build-tests" if configuration == "debug" else "-c release")
    try:
        warnings = {*_read({record for product in products for record in _records(configuration, product)})}
    except OSError as reason:
        stage.fail(f"cannot read the compiler's warnings: {reason}", f"swift package clean && {build}")
        return
    for warning in sorted(warnings):
        text = warning.removeprefix(f"{pathlib.Path.cwd()}/")
        stage.fail(text, f"touch -c {shlex.quote(text.partition(':')[0])} && {build}")


def _records(configuration, product):
    """Yields the files of diagnostics for the linked objects. Others may be left from deleted sources. Those of
    dependencies are empty, because SwiftPM suppresses their warnings."""
    objects = pathlib.Path(f".build/{configuration}/{product}.product/Objects.LinkFileList").read_text()
    for path in map(pathlib.Path, shlex.split(objects)):
        if path.name.endswith(".swift.o"):
            # A release build compiles each module as a whole.
            name = path.name.removesuffix(".swift.o") if configuration == "debug" else path.parent.stem
            yield path.with_name(f"{name}.dia")


def _read(records):
    """Yields the warnings as "FILE:LINE: warning: TEXT", by the toolchain's libclang."""
    if not records:
        raise OSError("the build lists no objects of Swift")
    paths = json.loads(subprocess.check_output(["swift", "-print-target-info"]))["paths"]
    clang = ctypes.CDLL(f"{paths['runtimeResourcePath']}/../libclang.so")
    clang.clang_loadDiagnostics.restype = clang.clang_getDiagnosticInSet.restype = ctypes.POINTER(ctypes.c_char)
    clang.clang_formatDiagnostic.restype = ClangString
    for record in records:
        diagnostics = clang.clang_loadDiagnostics(bytes(record), None, None)
        if not diagnostics:
            raise OSError(f"{record} is missing or corrupted")
        for index in range(clang.clang_getNumDiagnosticsInSet(diagnostics)):
            diagnostic = clang.clang_getDiagnosticInSet(diagnostics, index)
            if clang.clang_getDiagnosticSeverity(diagnostic) == WARNING:
                yield clang.clang_formatDiagnostic(diagnostic, WITH_LOCATION).text.decode()
