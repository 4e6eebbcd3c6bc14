"""`learn`: begins lessons, checks what the learner has done, and tests new lessons."""

import contextlib
import json
import os
import re
import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from component_base.pki import write_file
from skiff.cluster.config.user_kubeconfig import CONTEXT
from skiff.ctl.command_line import CommandEntry
from skiff.ctl.commands.config import edit_kubeconfig
from skiff.ctl.failures import AlreadyReportedError, CommandError
from skiff.ctl.options import command, group
from skiff.ctl.session import Session, merged_document
from skiff.learn.environment import KubeconfigCluster, LessonEnvironment
from skiff.learn.lesson import LESSONS_DIRECTORY, InvalidLessonError, Lesson, course
from skiff.testing.cluster import Cluster
from skiff.testing.host import Host

#: `check` retries, since the learner's last change, such as starting a pod, may take a moment.
CHECK_ATTEMPTS, PAUSE_SECONDS = 8, 0.5
#: What the learner types to get here: in a clone, skiffctl is not on the path.
SELF = f"{'skiffctl' if shutil.which('skiffctl') else sys.argv[0]} learn"
PROGRESS = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state", "skiff", "learn.json")
WHOLE = click.option(
    "--whole-cluster", is_flag=True, help="Give a third-party lesson all your permissions in the cluster."
)
YES = click.option("--yes", is_flag=True, help="Skip confirmation for third-party lessons and remote clusters.")
_FILES = {
    "exam": CommandEntry("skiff.ctl.commands.exam", "exam", "Take a timed practice exam.", "Commands"),
    "page": CommandEntry("skiff.ctl.commands.learn_page", "page", "Do the lessons in your browser.", "Commands"),
}


def names() -> list[str]:
    return [name for chapter in course()["chapters"].values() for name in chapter]


def exam_directory() -> Path:
    """Returns the directory with the exam's `exam.json`, log and final report. It is deleted once the report has been
    shown.
    """
    return PROGRESS.with_name("exam")


def again(session: Session, *words: str) -> list[str]:
    """The command line of another `skiffctl learn` with the same cluster."""
    name = Learner(session).kubeconfig["current-context"]
    config = [f"--kubeconfig={session.flags.kubeconfig}"] if session.flags.kubeconfig else []
    return [sys.executable, "-P", "-m", "skiff.ctl", "learn", *words, f"--context={name}", *config]


class Learner:
    """A learner's saved progress, and the active lesson in the session's cluster."""

    def __init__(self, session: Session) -> None:
        self._session = session
        known = json.loads(PROGRESS.read_text()) if PROGRESS.exists() else {}
        #: `done`: completed lessons. `agreed`: confirmed prompts. `open`: the active lesson by cluster URL.
        self.notes: dict[str, Any] = {"done": [], "agreed": [], "open": {}, **known}

    def keep(self) -> None:
        write_file(PROGRESS, json.dumps(self.notes, indent=1).encode(), 0o600)

    @property
    def next(self) -> str:
        return next((name for name in names() if name not in self.notes["done"]), "")

    @property
    def kubeconfig(self) -> dict[str, Any]:
        document = merged_document(self._session.flags)
        return {**document, "current-context": self._session.flags.context or document.get("current-context")}

    def work_in(self, namespace: str) -> str:
        """Sets the current context's namespace. Returns the previous one."""
        name = self.kubeconfig["current-context"]
        with edit_kubeconfig(self._session.flags, "contexts", name) as document:
            context = KubeconfigCluster.context({**document, "current-context": name})
            before, context["namespace"] = context.get("namespace", "default"), namespace
        return str(before)

    @property
    def entry(self) -> dict[str, Any] | None:
        """The saved state of the active lesson, as written by `begin`, or None."""
        return self.notes["open"].get(self._session.config.server)

    def lesson(self) -> Lesson:
        if self.entry is None:
            raise CommandError(f"no lesson is active in this cluster; `{SELF} start` starts one")
        return Lesson.read(Path(self.entry["folder"]))

    def present(self) -> LessonEnvironment:
        lesson = self.lesson()
        return LessonEnvironment(lesson, self.kubeconfig, lesson.is_ours or bool(self.entry and self.entry["whole"]))

    def begin(self, lesson: Lesson, is_whole: bool) -> LessonEnvironment:
        """Ends the active lesson and records a new one. Setup follows in `LessonEnvironment.open`; if that fails, the
        lesson can still be quit.
        """
        if exam_directory().exists():
            raise CommandError(f"an exam is running, so lessons and hints are unavailable; see `{SELF} exam`")
        stage = LessonEnvironment(lesson, self.kubeconfig, lesson.is_ours or is_whole)
        if lacking := lesson.lacks(stage.own):
            raise CommandError(f"this lesson needs {lacking}")
        if self.entry:
            self.leave()
        stage.make_namespace()  # fail early: without this permission, the lesson could not be quit
        before = self.work_in(stage.namespace)
        entry = {"folder": str(lesson.folder), "whole": is_whole, "hints": 0, "before": before}
        self.notes["open"][self._session.config.server] = entry
        self.keep()
        return stage

    def leave(self) -> None:
        """Ends the active lesson and deletes its objects."""
        try:
            stage = self.present()
        except InvalidLessonError:  # its directory is gone, but the namespace must still be deleted
            directory = Path(self.notes["open"][self._session.config.server]["folder"])
            stage = LessonEnvironment(Lesson(directory, "", "", {}), self.kubeconfig, True)
        click.echo(f"Removing the namespace {stage.namespace} …", err=True)
        stage.close()
        self.work_in(self.notes["open"].pop(self._session.config.server)["before"])
        self.keep()

    def check(self) -> tuple[list[str], list[str]]:
        """Checks the active lesson and returns its met and unmet goals."""
        stage = self.present()
        for _ in range(CHECK_ATTEMPTS):
            reached, missing = stage.lesson.judge(stage.cluster)
            if not missing:
                self.notes["done"] = list(dict.fromkeys([*self.notes["done"], stage.lesson.folder.name]))
                self.keep()
                break
            time.sleep(PAUSE_SECONDS)
        return reached, missing

    def hints(self) -> tuple[list[str], list[str]]:
        """Returns the hints already shown and the remaining hints."""
        hints = re.split(r"^- ", self.lesson().parts["Hints"], flags=re.MULTILINE)[1:]
        given = self.entry["hints"] if self.entry else 0
        return hints[:given], hints[given:]


@group("learn", "", _FILES)
def learn_command(session: Session) -> None:
    """Practice Kubernetes with self-checking lessons in your cluster. Without a subcommand, list the lessons.

    \b
    skiffctl learn start           start the next lesson
    skiffctl learn check           check your work
    """
    learner = Learner(session)
    for title, chapter in course()["chapters"].items():
        click.echo(f"\n{title}")
        for name in chapter:
            mark = "✓" if name in learner.notes["done"] else "→" if name == learner.next else " "
            click.echo(f"  {mark} {name:18} {Lesson.read(LESSONS_DIRECTORY / name).title}")
    click.echo(f"\nNext: {SELF} start" if learner.next else "\nYou have done them all.")


@command("start", "", learn_command)
@click.argument("name", default="", metavar="[NAME|DIRECTORY]")
@WHOLE
@YES
def start(session: Session, name: str, whole_cluster: bool, yes: bool) -> None:
    """Start a lesson by name or from a directory. Default: the next one."""
    learner = Learner(session)
    lesson = _read(name or learner.next or names()[0], learner, yes)
    confirm_cluster(session, learner, yes)
    _open(learner.begin(lesson, whole_cluster))


def confirm_cluster(session: Session, learner: Learner, yes: bool) -> None:
    """Asks for confirmation before running lessons in a cluster that may not be the user's own."""
    server = session.config.server
    is_own = urlsplit(server).hostname in ("127.0.0.1", "localhost") or learner.kubeconfig["current-context"] == CONTEXT
    if not is_own:
        _ask(f"Lessons create and delete objects in {server}, and some modify its nodes.", server, learner, yes)


def _open(stage: LessonEnvironment) -> None:
    stage.open()
    lesson = stage.lesson
    click.echo(f"{lesson.title}\n\n{plain(lesson.task)}\n\nLook first:\n\n{plain(lesson.parts['Look'])}\n")
    click.echo(f"kubectl now works in the namespace {stage.namespace}.\n")
    click.echo(f"  {SELF} check    when you are done\n  {SELF} hint     when you are stuck")


def plain(text: str) -> str:
    """Renders Markdown for a terminal: wraps text to its width and indents code."""
    parts = re.split(r"^```\w*\n(.*?)\n```$", text, flags=re.MULTILINE | re.DOTALL)
    parts[0::2] = [click.wrap_text(part, shutil.get_terminal_size().columns, "", "", True) for part in parts[0::2]]
    parts[1::2] = [re.sub(r"^", "  ", code, flags=re.MULTILINE) for code in parts[1::2]]
    return "\n\n".join(part for part in parts if part)


def _read(name: str, learner: Learner, yes: bool) -> Lesson:
    """Loads a lesson. Asks for confirmation before a third-party lesson first runs."""
    if name in names():
        return Lesson.read(LESSONS_DIRECTORY / name)
    if not Path(name).is_dir():
        raise CommandError(f"there is no lesson {name!r}, and no such directory: `{SELF}` lists the lessons")
    lesson = Lesson.read(Path(name).absolute())
    warning = f"{lesson.folder} is a third-party lesson: its check and commands run on this machine as you.\n"
    _ask(f"{warning}In the cluster they are limited to one namespace.", str(lesson.folder), learner, yes)
    return lesson


def _ask(text: str, about: str, learner: Learner, yes: bool) -> None:
    """Aborts unless the user confirms. Remembers the confirmation for `subject`."""
    if about not in learner.notes["agreed"]:
        click.echo(text, err=True)
        if not yes and not click.confirm("Continue?", err=True):
            raise AlreadyReportedError
        learner.notes["agreed"].append(about)
        learner.keep()


@command("check", "", learn_command)
def check(session: Session) -> None:
    """Check your work on the current lesson."""
    reached, missing = Learner(session).check()
    click.echo("\n".join([*(f"✓ {goal}" for goal in reached), *(f"✗ Not yet: {goal}" for goal in missing)]))
    if missing:
        raise AlreadyReportedError
    click.echo(f"\nDone! See an explained solution, or start the next lesson:\n\n  {SELF} show\n  {SELF} start")


@command("hint", "", learn_command)
def hint(session: Session) -> None:
    """Show the next hint."""
    learner = Learner(session)
    if learner.entry:
        learner.entry["hints"] += 1
        learner.keep()
    hints, left = learner.hints()
    click.echo("\n\n".join(map(plain, hints)))
    if not left:
        click.echo(f"\nThis was the last hint. A solution:\n\n  {SELF} show")


@command("show", "", learn_command)
def show(session: Session) -> None:
    """Show a solution with an explanation."""
    click.echo(plain(Learner(session).lesson().parts["Solution"]))


@command("reset", "", learn_command)
def reset(session: Session) -> None:
    """Restart the current lesson."""
    stage = Learner(session).present()
    stage.close()
    _open(stage)


@command("quit", "", learn_command)
def leave(session: Session) -> None:
    """Quit the current lesson and delete its objects."""
    Learner(session).leave()


@command("new", "", learn_command)
@click.argument("name")
def new(session: Session, name: str) -> None:
    """Create a directory with a lesson template."""
    shutil.copytree(LESSONS_DIRECTORY / "quiet-shop", name)
    click.echo(f"Change the files in {name}, then:\n\n  {SELF} test {name}")


@command("test", "", learn_command)
@click.argument("name", metavar="DIRECTORY|NAME")
@click.option("--here", is_flag=True, help="Use your current cluster, with real containers, not a test cluster.")
@WHOLE
@YES
def test(session: Session, name: str, here: bool, whole_cluster: bool, yes: bool) -> None:
    """Test a lesson: its check must fail on the initial state and pass after the solution."""
    learner = Learner(session)
    lesson = _read(name, learner, yes)
    with contextlib.ExitStack() as ends:
        if here:
            confirm_cluster(session, learner, yes)
            cluster, kubeconfig = None, learner.kubeconfig
        else:
            directory = ends.enter_context(tempfile.TemporaryDirectory())
            host = ends.enter_context(contextlib.closing(Host()))
            cluster = ends.enter_context(contextlib.closing(Cluster(host.connect(), Path(directory))))
            cluster.play(cpu="1m", memory="1Mi")  # without it, there would be no metrics
            kubeconfig = json.loads(cluster.kubeconfig.read_text())
        stage = LessonEnvironment(lesson, kubeconfig, lesson.is_ours or whole_cluster)
        try:
            stage.rehearse(cluster)
        except BaseException:  # also Ctrl-C: nothing else would clean up
            stage.close()
            raise
    click.echo("The check fails on the initial state and passes with the solution.")
