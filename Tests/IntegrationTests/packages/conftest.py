"""The fixture that the tests of the image and of the chart share. It imports late what needs grpcio, so that its
absence skips the tests instead of stopping pytest."""

import os

import pytest

from package_tools import build


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    import image_engine

    if os.geteuid() != 0:
        pytest.skip("needs root")
    made = image_engine.Image(build("image", tmp_path_factory))
    yield made
    made.close()
