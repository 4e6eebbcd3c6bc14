"""The Events about the manifests directory."""

from unittest.mock import AsyncMock

import pytest

from skiff.manifests import documents, events
from skiff.manifests.files import ManifestError
from skiff.manifests.report import Result


async def test_syntax_error_does_not_publish_a_password() -> None:
    with pytest.raises(ManifestError) as caught:
        documents.parse("password: !hunter2")
    client = AsyncMock()
    await events.record(client, [Result("a.yaml", "", "Failed", str(caught.value))], "one", 0)
    assert client.create.call_args.args[1]["message"] == "a.yaml: see `skiff manifests list` on one"
