"""Events in the form of events.k8s.io, as upstream's scheduler records them (client-go tools/events).

Events are equal if type, action, reason and the object's version are; the message does not count. Equal events are one
series. Its count is written with the second of them, every half hour, and six minutes after the last.
"""

import os
from collections import OrderedDict
from dataclasses import dataclass

from apimachinery import Obj, timestamps
from component_base.clock import Clock
from kubeclient import events
from kubeclient.rest import RestClient

FINISH_SECONDS, REFRESH_SECONDS = 360.0, 1800.0


@dataclass(slots=True)
class _Series:
    """`body` is None while there was only one event."""

    seen: events.ObservedEvent
    last: float
    written: float
    body: Obj | None = None


class SeriesRecorder(events.EventRecorder):
    def __init__(self, client: RestClient, component: str, clock: Clock) -> None:
        super().__init__(client, component, f"{component}-{os.uname().nodename}"[:128], clock)
        self._series: OrderedDict[bytes, _Series] = OrderedDict()

    def event(
        self, reference: Obj, type: str, reason: str, message: str, action: str = "", related: Obj | None = None
    ) -> None:
        """Records an event or extends its series. `action` is what was attempted; `related` is a secondary object."""
        now, action = self._clock.now(), action or reason
        key = events.digest((type, action, reason, *map(str, reference.values()), str(related)))
        found = self._series.get(key)
        if found is None or now - found.last > FINISH_SECONDS:
            name, namespace = events.event_name(reference["name"], now), reference.get("namespace") or "default"
            seen = events.ObservedEvent(name, namespace, now, 0)
            found = self._series[key] = _Series(seen, now, now)
            if len(self._series) > events.MAX_REMEMBERED:
                self._series.popitem(last=False)
        found.seen.count += 1
        found.last = now
        if found.seen.count > 2 and found.body is not None:
            found.body["series"] = self._count(found)
            return
        message = message[: events.MAX_MESSAGE]
        body = events.event_body(found.seen, reference, type, reason, message, self._component, self._host)
        body |= {"action": action, "eventTime": timestamps.format_micro(found.seen.first)}
        body |= {"related": related} if related else {}
        if found.seen.count == 2:
            found.body = body = {**body, "series": self._count(found)}
        self._put(dict(body), found.seen)

    @staticmethod
    def _count(found: _Series) -> Obj:
        return {"count": found.seen.count, "lastObservedTime": timestamps.format_micro(found.last)}

    @staticmethod
    def _change(body: Obj) -> Obj:
        return {"series": body["series"]} if "series" in body else {}  # the first event has none

    async def _forget(self) -> None:
        while True:
            await self._clock.sleep(events.FORGET_SECONDS if self._series else events.REST_SECONDS)
            now = self._clock.now()
            for key, one in list(self._series.items()):
                is_over = now - one.last > FINISH_SECONDS
                if one.body is not None and (is_over or now - one.written > REFRESH_SECONDS):
                    one.written = now
                    self._put(dict(one.body), one.seen)
                if is_over:
                    del self._series[key]
