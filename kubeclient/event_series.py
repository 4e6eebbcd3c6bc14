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

    observed: events.ObservedEvent
    last_seen_at: float
    written_at: float
    body: Obj | None = None


class EventSeriesRecorder(events.EventRecorder):
    def __init__(self, client: RestClient, component: str, clock: Clock) -> None:
        super().__init__(client, component, f"{component}-{os.uname().nodename}"[:128], clock)
        self._series: OrderedDict[bytes, _Series] = OrderedDict()

    def event(
        self, reference: Obj, type: str, reason: str, message: str, action: str = "", related: Obj | None = None
    ) -> None:
        """Records an event or extends its series. `action` is what was attempted; `related` is a secondary object."""
        now = self._clock.now()
        action = action or reason
        key = events.event_key_digest((type, action, reason, *map(str, reference.values()), str(related)))
        series = self._series.get(key)
        if series is None or now - series.last_seen_at > FINISH_SECONDS:
            name = events.event_name(reference["name"], now)
            namespace = reference.get("namespace") or "default"
            observed = events.ObservedEvent(name, namespace, now, 0)
            series = self._series[key] = _Series(observed, now, now)
            if len(self._series) > events.MAX_CACHE_ENTRIES:
                self._series.popitem(last=False)
        series.observed.count += 1
        series.last_seen_at = now
        if series.observed.count > 2 and series.body is not None:
            series.body["series"] = self._series_field(series)
            return
        message = message[: events.MAX_MESSAGE]
        body = events.event_body(series.observed, reference, type, reason, message, self._component, self._host)
        body |= {"action": action, "eventTime": timestamps.format_micro(series.observed.first)}
        body |= {"related": related} if related else {}
        if series.observed.count == 2:
            series.body = body = {**body, "series": self._series_field(series)}
        self._enqueue(dict(body), series.observed)

    @staticmethod
    def _series_field(series: _Series) -> Obj:
        return {"count": series.observed.count, "lastObservedTime": timestamps.format_micro(series.last_seen_at)}

    @staticmethod
    def _repeat_patch(body: Obj) -> Obj:
        return {"series": body["series"]} if "series" in body else {}  # the first event has none

    async def _prune_loop(self) -> None:
        while True:
            await self._clock.sleep(events.PRUNE_SECONDS if self._series else events.IDLE_PRUNE_SECONDS)
            now = self._clock.now()
            for key, series in list(self._series.items()):
                is_finished = now - series.last_seen_at > FINISH_SECONDS
                if series.body is not None and (is_finished or now - series.written_at > REFRESH_SECONDS):
                    series.written_at = now
                    self._enqueue(dict(series.body), series.observed)
                if is_finished:
                    del self._series[key]
