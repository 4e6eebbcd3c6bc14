"""Files of flags that are followed."""

import asyncio
from pathlib import Path

from apiserver.config_reload import DEBOUNCE_SECONDS, ReloadableFile
from tests.support.manual_clock import ManualClock


async def test_a_manifest_that_is_removed_and_written_again_is_never_missed(tmp_path: Path) -> None:
    file, clock, used = tmp_path / "policy.yaml", ManualClock(), list[bytes]()

    async def use(content: bytes) -> None:
        used.append(content)

    async def run_ready_tasks() -> None:
        for _ in range(50):
            await asyncio.sleep(0)

    file.write_text("a")
    following = asyncio.ensure_future(ReloadableFile("flag", str(tmp_path), "test", clock).run(use))
    await run_ready_tasks()
    file.unlink()
    await run_ready_tasks()
    file.write_text("b")
    await run_ready_tasks()
    clock.advance(DEBOUNCE_SECONDS)
    await run_ready_tasks()
    assert used == [b'{"policy.yaml":"b"}']
    following.cancel()
