"""`learn exam`: a timed practice exam. A background process logs the learner's activity and ends the exam when time is
up.
"""

import asyncio
import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import click
import httpx

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.pki import write_file
from component_base.rng import system_rng
from component_base.tasks import spawn
from kubeclient.discovery import Resource
from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.informer import InformerFactory
from skiff.ctl.commands.history import changes, writer
from skiff.ctl.commands.learn import SELF, YES, Learner, again, confirm_cluster, exam_directory, plain
from skiff.ctl.failures import CommandError, transport_line
from skiff.ctl.options import command, group
from skiff.ctl.session import Session
from skiff.learn.environment import KubeconfigCluster, LessonEnvironment
from skiff.learn.exam import clock, draw, report
from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson

#: Lets last-second changes become ready before grading.
GRACE_SECONDS = 2
#: The apiserver only records requests while it is polled at least every ten seconds.
POLL_SECONDS = 2
SYNC_SECONDS = 15
#: Printed by the logger process once it has started.
READY = "ready"
#: Written by the cluster, not by the learner.
_ROUTINE = ("events", "leases", "endpoints", "endpointslices", "controllerrevisions")
_SERVICES = ("system:", "kube-", "kubelet", "skiff-", "skiffctl-learn")
_SILENT = ("status", "kind: ", "apiVersion: ")  # list items lack kind and apiVersion
_LONG = 110


def _present(session: Session) -> dict[str, Any]:
    """Returns the running exam: `tasks` with their points, `server`, `end`, and `before`, the learner's previous
    namespace.
    """
    if not (exam_directory() / "exam.json").exists():
        raise CommandError(f"no exam is running; `{SELF} exam` starts one")
    found: dict[str, Any] = json.loads((exam_directory() / "exam.json").read_text())
    if session.config.server != found["server"]:
        place = f"the exam is in the cluster {found['server']}: switch to its context"
        raise CommandError(f"{place}, or remove {exam_directory()} if this cluster is gone")
    return found


def _note(**line: Any) -> None:
    with contextlib.suppress(FileNotFoundError), (exam_directory() / "log").open("a") as log:
        log.write(json.dumps(line) + "\n")


@group("exam", "")
@click.option("--minutes", type=click.IntRange(1, 600), default=120, show_default=True, help="Time limit.")
@click.option("--seed", type=int, help="Random seed, to repeat the tasks of an earlier exam.")
@YES
def exam_command(session: Session, minutes: int, seed: int | None, yes: bool) -> None:
    """Take a timed practice exam of 17 tasks, without hints. Run it again to see the tasks and the time left.

    \b
    skiffctl learn exam show 3     show task 3 and switch to its namespace
    skiffctl learn exam end        finish, and show your score and activity
    """
    if not (exam_directory() / "exam.json").exists():
        _begin(session, minutes, system_rng().randrange(10_000) if seed is None else seed, yes)
    found = _present(session)
    if session.now() >= found["end"]:
        return finish(session)
    _start_log(session)
    click.echo(f"{clock(found['end'] - session.now())} left\n")
    for number, (name, points) in enumerate(found["tasks"].items(), 1):
        click.echo(f"  {number:2}  {points} points  {Lesson.read(LESSONS_DIRECTORY / name).title}")
    click.echo(f"\n  {SELF} exam show 1\n  {SELF} exam end")


def _begin(session: Session, minutes: int, seed: int, yes: bool) -> None:
    """Sets up all tasks and starts the logger. Cleans up if that fails."""
    learner = Learner(session)
    confirm_cluster(session, learner, yes)
    if learner.entry:
        learner.leave()
    cluster = KubeconfigCluster(learner.kubeconfig, "default")
    tasks = draw(seed, lambda lesson: not lesson.lacks(cluster))
    click.echo(f"Setting up {len(tasks)} tasks … (--seed {seed} repeats this choice)", err=True)
    before = learner.work_in("default")
    found = {"tasks": tasks, "server": session.config.server, "end": session.now() + minutes * 60, "before": before}
    try:
        write_file(exam_directory() / "exam.json", json.dumps(found).encode(), 0o600)
        _each(session, found, LessonEnvironment.open)
        _start_log(session)
        found["end"] = session.now() + minutes * 60
        write_file(exam_directory() / "exam.json", json.dumps(found).encode(), 0o600)
    except BaseException:
        shutil.rmtree(exam_directory(), ignore_errors=True)
        _clear(session, found)
        raise


def _start_log(session: Session) -> None:
    """Starts the logger process unless it is running; it does not survive a reboot."""
    with (exam_directory() / "log").open("a+") as log:
        try:
            fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        program, pipe = again(session, "exam", "keep-log"), subprocess.PIPE
        # The child inherits the file, and so holds the lock until it exits.
        process = subprocess.Popen(program, stdin=log, stdout=pipe, stderr=subprocess.STDOUT, start_new_session=True)
    if process.stdout and (message := process.stdout.readline().decode().strip()) != READY:
        raise CommandError(f"cannot start the exam log: {message}")


def _each(session: Session, found: dict[str, Any], work: Callable[[LessonEnvironment], None]) -> None:
    kubeconfig = Learner(session).kubeconfig
    with ThreadPoolExecutor(4) as pool:
        list(
            pool.map(
                lambda name: work(LessonEnvironment(Lesson.read(LESSONS_DIRECTORY / name), kubeconfig, True)),
                found["tasks"],
            )
        )


def _clear(session: Session, found: dict[str, Any]) -> None:
    Learner(session).work_in(found["before"])
    _each(session, found, LessonEnvironment.close)


@command("show", "", exam_command)
@click.argument("number", type=int)
def show(session: Session, number: int) -> None:
    """Show a task, and switch the current context to its namespace."""
    found = _present(session)
    if not 1 <= number <= len(found["tasks"]):
        raise CommandError(f"the task number must be from 1 to {len(found['tasks'])}")
    name = list(found["tasks"])[number - 1]
    Learner(session).work_in(f"learn-{name}")
    _note(at=session.now(), show=name)
    lesson = Lesson.read(LESSONS_DIRECTORY / name)
    click.echo(f"{lesson.title} ({found['tasks'][name]} points)\n\n{plain(lesson.task)}\n")
    click.echo(f"kubectl works in the namespace learn-{name}. {clock(found['end'] - session.now())} left.")


def finish(session: Session) -> None:
    """End the exam, and show your score, unmet goals and activity."""
    click.echo("Grading your work and cleaning up …", err=True)
    try:
        _grade(session, click.echo)
    except httpx.TransportError as error:
        raise CommandError(f"{transport_line(error)} If this cluster is gone, remove {exam_directory()}") from None
    shutil.rmtree(exam_directory())


command("end", "", exam_command)(finish)


def _grade(session: Session, tell: Callable[[str], None]) -> None:
    """Grades the exam, outputs the report and cleans up. A lock serializes the learner's call and the timer's."""
    found, result = _present(session), exam_directory() / "report"
    with (exam_directory() / "exam.json").open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        if not result.exists():
            time.sleep(GRACE_SECONDS)
            over, missing = min(session.now(), found["end"]), dict[str, list[str]]()
            for name in found["tasks"]:
                stage = LessonEnvironment(Lesson.read(LESSONS_DIRECTORY / name), Learner(session).kubeconfig, True)
                missing[name] = stage.lesson.judge(stage.own)[1]
            log = [json.loads(line) for line in (exam_directory() / "log").read_text().splitlines()]
            told = report(found["tasks"], missing, [line for line in log if line["at"] <= over], over)
            write_file(result, told.encode(), 0o600)
        tell(result.read_text())
        _clear(session, found)


@command("keep-log", "", exam_command)
async def keep_log(session: Session) -> None:
    """Internal: log requests and changes, and end the exam when time is up."""
    client = ExecAuthClient(session.config, "skiffctl-learn")
    informers = InformerFactory(client, session.clock)
    for resource in (await session.catalog()).types:
        if resource.preferred and "watch" in resource.verbs and resource.plural not in _ROUTINE:
            informer = informers.of(resource.collection, dict)
            informer.add_handler(partial(_note_change, session, resource, informer.synced))
    spawn(informers.run(), "informers")
    with contextlib.suppress(TimeoutError):  # there may be kinds that this user cannot read
        async with asyncio.timeout(SYNC_SECONDS):
            await informers.synced()
    click.echo(READY)
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    response = await client.create("/apis/authentication.k8s.io/v1/selfsubjectreviews", review)
    own, last = response["status"]["userInfo"]["username"], 0
    # The standard input is the log, which is removed with its exam. The next exam may have begun since.
    while os.fstat(0).st_nlink and (left := _present(session)["end"] - session.now()) > 0:
        with contextlib.suppress(StatusError, httpx.TransportError):  # the endpoint may be missing or forbidden
            response = await client.get("/debug/traffic", {"after": str(last)})
            last, late = response["number"], session.now() - response["time"]
            for _, at, user, program, verb, about, status, _ in response["notes"]:
                if user == own and program != "skiffctl-learn" and verb != "event" and about[0] != "/":
                    _note(at=at + late, verb=verb, about=about.partition(".")[0], status=status)
        await session.clock.sleep(min(POLL_SECONDS, left))
    if os.fstat(0).st_nlink:
        await asyncio.to_thread(_grade, session, lambda _: None)


def _note_change(session: Session, resource: Resource, synced: asyncio.Event, old: Obj | None, new: Obj | None) -> None:
    """Logs an object that the learner created or changed. Deletions are taken from the request log."""
    if new is None or not synced.is_set() or "deletionTimestamp" in new["metadata"]:
        return
    place, who = new["metadata"].get("namespace", "learn-"), writer(new, old)[0]
    if not place.startswith("learn-") or not who or who.startswith(_SERVICES):
        return
    told = ", ".join(one for one in changes(old, new) if not one.startswith(_SILENT)) if old else "created"
    if told:
        about = {"about": resource.plural, "object": f"{resource.singular}/{new['metadata']['name']}"}
        _note(at=session.now(), **about, namespace=place, change=told[:_LONG])
