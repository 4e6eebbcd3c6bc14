"""What `skiff compose up --watch` and `run` start after an edit. Pods are simulated, and so are builds."""

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from apimachinery import Obj
from component_base.task_groups import background_tasks
from cri_shim.images.image_refs import parse_reference
from skiff.commands.compose import compose
from skiff.compose import deploy, develop, execute, images, lifecycle, liveness, logs, project, target, tasks
from skiff.compose.documents import SERVICE_LABEL
from skiff.compose.objects import ProjectObjects
from skiff.ctl.session import Session
from skiff.errors import CommandError
from skiff.testing import Cluster
from tests.support.waiting import until

pytestmark = pytest.mark.slow
AFTER_MIGRATION = {"depends_on": {"migrate": {"condition": "service_completed_successfully", "restart": True}}}
HEALTHCHECK = {"healthcheck": {"test": ["CMD", "check"]}}


class Shop:
    """A project in `directory`. Its compose.yaml has the model as Docker Compose prints it."""

    def __init__(self, cluster: Cluster, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.cluster = cluster
        self.directory = directory
        self.build: Obj = {"build": {"context": str(directory / "app")}}
        #: The ID of each image, which is a hash of its context.
        self.images: dict[str, str] = {}
        self.synced: list[str] = []
        self._capsys = capsys
        self._output = ""
        for name in ("app/Dockerfile", "app/requirements", "app/src/page", "app/sql/1", "settings"):
            self.edit(name)

    def edit(self, name: str) -> None:
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        with (self.directory / name).open("a") as file:
            file.write("more")

    def define(self, **services: Obj) -> None:
        configs = {"settings": {"file": str(self.directory / "settings")}}
        (self.directory / "compose.yaml").write_text(
            json.dumps({"name": "shop", "services": services, "configs": configs})
        )

    def watched(self, **actions: str) -> Obj:
        """Returns the keys of a built service with an action for each path."""
        rules = [
            {"path": f"{self.directory}/app/{path}", "action": each, "target": "/app"} for path, each in actions.items()
        ]
        return self.build | {"develop": {"watch": rules}}

    def simulate(self, service: str, state: str) -> None:
        self.cluster.simulate_pods(f"{SERVICE_LABEL}={service}", state=state, exit_after=0)

    def pods(self, service: str) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.cluster.list("pods", f"{SERVICE_LABEL}={service}", "shop")}

    def output(self) -> str:
        self._output += "".join(self._capsys.readouterr())
        return self._output

    async def printed(self, text: str, times: int = 1) -> None:
        await until(self.output, f"{text!r} {times} times", accept=lambda output: output.count(text) >= times)

    async def finished(self, ups: int) -> None:
        await self.printed("Watching for changes", ups)

    async def command(self, *arguments: str) -> None:
        def invoke() -> None:
            result = CliRunner().invoke(compose, arguments, catch_exceptions=False)
            assert result.exit_code == 0, result.output

        await asyncio.to_thread(invoke)

    @asynccontextmanager
    async def watch(self) -> AsyncIterator[None]:
        cluster, selection = target.select(None), project.Selection()
        session = Session(cluster.flags)
        objects = ProjectObjects(session.client, project.load(selection), 300, print)
        try:
            async with background_tasks() as start:
                start(develop.Watcher(session, objects, cluster, selection).run(lifecycle.UpOptions()))
                yield
        finally:
            await session.close()

    def skiff_image(self, _target: target.Target, command: str, *arguments: str, **_options: object) -> str:
        if command == "build":
            contents = [path.read_bytes() for path in sorted(Path(arguments[-1]).rglob("*")) if path.is_file()]
            for tag in (word.removeprefix("--tag=") for word in arguments if word.startswith("--tag=")):
                self.images[str(parse_reference(tag))] = hashlib.sha256(repr(contents).encode()).hexdigest()
        items = [{"id": key, "repoTags": [tag], "repoDigests": [], "config": {}} for tag, key in self.images.items()]
        return json.dumps({"items": items})


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Shop:
    shop = Shop(cluster, tmp_path / "shop", capsys)
    cluster.simulate_pods(state="Running")

    async def sync(_session: Session, pod: Obj, *_arguments: object) -> None:
        shop.synced.append(pod["metadata"]["labels"][SERVICE_LABEL])

    monkeypatch.chdir(shop.directory)
    monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
    monkeypatch.setattr(project, "_config", lambda *_: (json.loads(Path("compose.yaml").read_text()), []))
    monkeypatch.setattr(images, "_skiff_image", shop.skiff_image)
    monkeypatch.setattr(target, "check", Mock())
    monkeypatch.setattr(target, "is_local", Mock(return_value=True))
    monkeypatch.setattr(develop, "sync", sync)
    monkeypatch.setattr(develop, "FIRST_WAIT_SECONDS", 0)
    monkeypatch.setattr(deploy, "SETTLE_SECONDS", 0)
    for module, name in ((liveness, "require_running"), (logs, "follow"), (lifecycle, "_print_urls")):
        monkeypatch.setattr(module, name, AsyncMock())
    monkeypatch.setattr(execute, "in_new_pod", AsyncMock(return_value=0))
    return shop


@pytest.mark.parametrize("variant", ["same context", "same image", "own rules", "no rules at all", "sync+restart"])
async def test_a_completed_task_is_only_reported(shop: Shop, variant: str) -> None:
    web = shop.watched(sql="sync+restart" if variant == "sync+restart" else "rebuild")
    migrate = shop.build
    if variant == "same image":
        web, migrate = web | {"image": "shop"}, {"image": "shop:latest"}
    elif variant == "own rules":
        migrate = web
    elif variant == "no rules at all":
        web = shop.build
    shop.define(migrate=migrate, web=web | AFTER_MIGRATION)
    shop.simulate("migrate", "Completed")
    async with shop.watch():
        await shop.finished(1)
        task, server = shop.pods("migrate"), shop.pods("web")
        shop.edit("app/sql/2")
        await shop.finished(2)
        assert shop.pods("migrate") == task
        assert shop.pods("web") != server
        await shop.printed("the task migrate is outdated")


@pytest.mark.parametrize(
    ("keys", "state"),
    [({"restart": "no"}, "Failed"), ({"restart": "no"}, "Running"), ({"restart": "on-failure"}, "Completed")],
)
async def test_a_task_that_nothing_waits_for_is_not_touched(shop: Shop, keys: Obj, state: str) -> None:
    rules = shop.watched(src="sync", requirements="rebuild")
    shop.define(seed=rules | keys, web=rules | {"restart": "on-failure", "ports": [{"target": 80}]})
    shop.simulate("seed", state)
    async with shop.watch():
        await shop.finished(1)
        task, server = shop.pods("seed"), shop.pods("web")
        shop.edit("app/src/page")
        await shop.printed("synced web")
        shop.edit("app/requirements")
        await shop.finished(2)
        assert (shop.pods("seed"), shop.synced[0]) == (task, "web")
        assert "seed" not in shop.synced
        assert shop.pods("web") != server


@pytest.mark.parametrize("has_rules", [False, True])
async def test_rules_of_one_service_leave_the_others_alone(shop: Shop, has_rules: bool) -> None:
    web = shop.watched(requirements="rebuild") if has_rules else shop.build
    proxy = {"depends_on": {"web": {"condition": "service_started", "restart": True}}}
    shop.define(web=web | {"image": "shop"}, worker={"image": "shop"}, api=shop.build, proxy=proxy)
    async with shop.watch():
        await shop.finished(1)
        before = {name: shop.pods(name) for name in ("web", "worker", "api", "proxy")}
        shop.edit("app/requirements")
        await shop.finished(2)
        kept = {name for name, pods in before.items() if shop.pods(name) == pods}
        assert kept == ({"worker", "api"} if has_rules else set())


async def test_an_edit_interrupts_the_wait_for_a_health_check(shop: Shop) -> None:
    shop.define(web=shop.watched(requirements="rebuild", src="sync") | HEALTHCHECK)
    shop.simulate("web", "NotReady")
    async with shop.watch():
        seen = await until(lambda: shop.pods("web"))
        for _ in ("the first up", "a rebuild"):
            shop.edit("app/requirements")
            seen.update(await until(lambda: shop.pods("web") - seen, "a new pod"))
        await until(lambda: "Running" in str(shop.cluster.list("pods", namespace="shop")[0]["status"].get("phase")))
        shop.edit("app/src/page")
        await shop.printed("synced web")
        assert "Watching" not in shop.output()
        shop.simulate("web", "Running")
        await shop.finished(1)


@pytest.mark.parametrize("outcome", ["Completed", "Failed"])
async def test_an_edit_waits_for_a_running_migration(shop: Shop, outcome: str) -> None:
    shop.define(migrate=shop.build, web=shop.build | AFTER_MIGRATION)
    async with shop.watch():
        task = await until(lambda: shop.pods("migrate"))
        shop.edit("app/sql/2")
        await shop.printed("web is not updated yet, since it needs the task migrate")
        assert not shop.pods("web")
        shop.simulate("migrate", outcome)
        await (shop.finished(1) if outcome == "Completed" else shop.printed("migrate, which has failed"))
        assert shop.pods("migrate") == task
        assert bool(shop.pods("web")) == (outcome == "Completed")


@pytest.mark.parametrize("shared", ["image", "config", "database"])
async def test_an_unfinished_task_keeps_what_it_uses(shop: Shop, shared: str) -> None:
    config = {"configs": [{"source": "settings"}]}
    seeds: dict[str, Obj] = {
        "image": {"restart": "on-failure", "image": "shop"},
        "config": {"restart": "on-failure"} | config,
        "database": {"restart": "no", "depends_on": {"web": {"condition": "service_started"}}},
    }
    shop.define(web=shop.watched(sql="rebuild") | {"image": "shop"} | config, seed=seeds[shared])
    async with shop.watch():
        await shop.finished(1)
        before = dict(shop.images), shop.pods("web"), shop.cluster.get("configmap/settings", "shop")
        shop.edit("settings" if shared == "config" else "app/sql/2")
        await shop.printed("web is not updated yet")
        assert (shop.images, shop.pods("web"), shop.cluster.get("configmap/settings", "shop")) == before
        shop.simulate("seed", "Completed")
        await shop.finished(2)
        assert shop.pods("web") != before[1]
        assert ("moremore" in str(shop.cluster.get("configmap/settings", "shop"))) == (shared == "config")


async def test_a_failed_build_is_not_repeated_while_another_service_is_postponed(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    seed = {"restart": "no", "depends_on": {"db": {"condition": "service_started"}}}
    shop.define(db=shop.watched(sql="rebuild"), web=shop.watched(src="rebuild"), seed=seed)
    async with shop.watch():
        await shop.finished(1)
        monkeypatch.setattr(images, "build_all", build := Mock(side_effect=CommandError("the build has failed")))
        monkeypatch.setattr(tasks, "obstacle", polls := Mock(wraps=tasks.obstacle))
        shop.edit("app/sql/2")
        await shop.printed("db is not updated yet")
        shop.edit("app/src/page")
        await shop.finished(2)
        polls.reset_mock()
        await until(lambda: polls.call_count > 2, "more polls")
        assert build.call_count == 1


async def test_a_task_that_the_first_up_has_not_reached_stays_unstarted(shop: Shop) -> None:
    migrate = shop.build | {"restart": "no", "depends_on": {"db": {"condition": "service_healthy"}}}
    shop.define(db=shop.build | HEALTHCHECK, migrate=migrate)
    shop.simulate("db", "NotReady")
    async with shop.watch():
        await until(lambda: shop.pods("db"))
        shop.edit("app/sql/2")
        await shop.printed("the task migrate was not started")
        shop.simulate("db", "Running")
        await shop.finished(1)
        assert not shop.pods("migrate")


async def test_an_edited_definition_waits_for_the_user(shop: Shop) -> None:
    web = shop.watched(requirements="rebuild")
    shop.define(web=web)
    async with shop.watch():
        await shop.finished(1)
        shop.define(web=web | {"environment": {"MARKER": "1"}})
        shop.edit("app/requirements")
        await shop.finished(2)
        assert "MARKER" not in str(shop.cluster.get("deployment/web", "shop"))
        await shop.printed("compose.yaml changed, and is not applied")
        await shop.command("up")
        shop.edit("app/requirements")
        await shop.printed("that would undo what another command has applied")
        assert "MARKER" in str(shop.cluster.get("deployment/web", "shop"))


@pytest.mark.parametrize("name", ["settings", "app", "app/src", "app/Dockerfile", "data"])
async def test_a_path_that_is_replaced_with_a_link_pauses_the_watch(shop: Shop, name: str, tmp_path: Path) -> None:
    shop.edit("data/file")
    mounts = [{"type": "bind", "source": str(shop.directory / "data"), "target": "/data", "read_only": True}]
    shop.define(
        web=shop.watched(requirements="rebuild", src="sync") | {"configs": [{"source": "settings"}], "volumes": mounts}
    )
    async with shop.watch():
        await shop.finished(1)
        before = dict(shop.images), shop.pods("web")
        (shop.directory / name).rename(tmp_path / "host")
        (shop.directory / name).symlink_to(tmp_path / "host")
        for edited in ("settings", "app/requirements", "app/src/page"):
            shop.edit(edited)
        await shop.printed(f"{name} leads to another place now")
        assert (shop.images, shop.pods("web"), shop.synced) == (*before, [])
        (shop.directory / name).unlink()
        (tmp_path / "host").rename(name)
        await until(lambda: shop.pods("web") - before[1], "the rebuild")


async def test_run_builds_only_missing_images(shop: Shop) -> None:
    tests = shop.build | {"depends_on": {"web": {"condition": "service_started"}}}
    shop.define(migrate=shop.build, web=shop.build | AFTER_MIGRATION, tests=tests)
    shop.simulate("migrate", "Completed")
    await shop.command("run", "tests")
    before = dict(shop.images), shop.pods("web")
    assert len(shop.images) == 3
    shop.edit("app/sql/2")
    await shop.command("run", "tests")
    assert (shop.images, shop.pods("web")) == before
    await shop.command("run", "--build", "tests")
    assert set(shop.images.values()).isdisjoint(before[0].values())
    assert shop.pods("web") != before[1]
