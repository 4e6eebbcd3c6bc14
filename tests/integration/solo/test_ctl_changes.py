"""Commands of skiffctl that change objects: nothing that the user has asked for is lost on the way."""

from __future__ import annotations

from pathlib import Path

import pytest

from skiff.ctl.__main__ import run
from skiff.testing import Cluster
from tests.integration.solo.test_trouble import pod
