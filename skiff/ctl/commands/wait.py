"""`wait`: waits for conditions, values at a JSONPath, creation or deletion."""

import asyncio
import re
from collections.abc import Callable
from typing import Any

import click

from apimachinery import Obj
from apimachinery.jsonpath import find
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.formats import report
from skiff.ctl.printing.template import path_of, shown
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import ObjectTarget, select_targets, versions, wait_for_deletion
from skiff.testing.cluster import is_met

Predicate = Callable[[dict[str, Any]], bool]
_WEEK, _PAUSE = 7 * 24 * 3600.0, 0.5


@command("wait", "words files selector everywhere all output")
@click.option(
    "--for",
    "conditions",
    required=True,
    multiple=True,
    help="What to wait for: delete, create, condition=NAME[=VALUE] or jsonpath='{…}'[=VALUE]; may be repeated.",
)
@click.option("--timeout", default="30s", help="Total time to wait; 0 checks once, and a negative value waits a week.")
async def wait_command(session: Session, conditions: tuple[str, ...], timeout: str, **given: Any) -> None:
    """Wait until objects meet a condition.

    \b
    skiffctl wait deploy/hello --for=condition=Available --timeout=60s
    skiffctl wait pod/x --for=delete
    skiffctl wait pod/x --for=jsonpath='{.status.phase}'=Running
    """
    judges = [None if wish.lower() == "delete" else parse_condition(wish) for wish in conditions]
    limit, creates = seconds(timeout), "create" in map(str.lower, conditions)
    end = asyncio.get_running_loop().time() + (_WEEK if limit < 0 else limit) if limit else None
    async with asyncio.timeout_at(end):
        while not (targets := await select_targets(session, given, may_be_none=creates or None in judges)) and creates:
            if end is None:
                raise TimeoutError
            await session.clock.sleep(_PAUSE)
    for target in targets if not creates and None not in judges else ():
        if target.seen is None:
            await session.client.get(target.path)  # Fail at once if it does not exist.
    for target in targets:
        is_done = target.seen is not None and all(judge and judge(target.seen) for judge in judges)
        try:
            async with asyncio.timeout_at(end):
                for judge in judges:
                    if obj := target.seen if is_done else await _until(session, target, judge, end is not None):
                        report(obj, "condition met", given["output"])
        except TimeoutError:
            session.failures.tell(
                CommandError(f"timed out waiting for the condition on {target.type.plural}/{target.name}")
            )


async def _until(session: Session, target: ObjectTarget, judge: Predicate | None, is_patient: bool) -> Obj | None:
    """Waits for a condition, or for deletion if it is None. If waiting is not allowed and the condition is unmet,
    raises TimeoutError at once.
    """
    if judge is None:
        if (obj := await session.client.find(target.path)) is not None:
            if not is_patient:
                raise TimeoutError
            await wait_for_deletion(session, target, obj["metadata"]["uid"])
        return obj
    async for found in versions(session, target):
        if found is not None and judge(found):
            return found
        if not is_patient:
            raise TimeoutError
    raise CommandError(f"{target} cannot be watched")


def parse_condition(wish: str) -> Predicate:
    """Parses a --for value into a predicate on objects. Raises `CommandError` for an invalid condition, ValueError for
    an invalid JSONPath.
    """
    kind, _, rest = wish.partition("=")
    if wish.lower() == "create":
        return bool
    if kind.lower() == "condition":
        name, _, value = rest.partition("=")
        return lambda obj: is_met(obj, name, value or "True")
    if kind.lower() == "jsonpath":
        # `{.status.phase}=Running`, also without braces or value; filters have ==
        text, *wanted = re.split("(?<!=)=(?!=)", rest)
        if not text or len(wanted) > 1:
            raise CommandError(f"expected jsonpath='{{.status.readyReplicas}}'[=VALUE], got {rest}")
        path = path_of(text.removeprefix("{").removesuffix("}"))
        if not wanted:
            return lambda obj: bool(find(path, obj))
        return lambda obj: [shown(one) for one in find(path, obj)] == [wanted[0].strip("'\"")]
    raise CommandError(f'unrecognized condition: "{wish}"')
