"""Fair queueing within one priority level, in virtual time. Pure: time is an argument, nothing here waits.

The hash of a flow selects a few of the level's queues, its hand (shuffle sharding), and each request joins the shortest
queue of the hand. A flow that floods the level therefore fills only its own hand, and most other flows still have a
free queue.

Virtual time advances as fast as a single queue is served. A queue's next turn comes after the cost of its last request,
in seats times seconds. The duration of a request is unknown at its start: a guess is charged then, and corrected at its
end.
"""

import hashlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

#: Upstream's guess for the duration of a request.
ESTIMATED_SERVICE_SECONDS = 0.003
QUEUE_FULL, CONCURRENCY_LIMIT, TIME_OUT = "queue-full", "concurrency-limit", "time-out"


@dataclass(frozen=True, slots=True)
class QueuingConfig:
    """A priority level's queue count, hand size and queue length limit. With 0 queues, excess requests are rejected."""

    queues: int = 0
    hand_size: int = 0
    length_limit: int = 0


class FairQueue:
    """One fair-queuing queue of a priority level: its waiting requests in FIFO order and its next virtual dispatch
    time.
    """

    __slots__ = ("executing", "index", "next_dispatch", "seats_executing", "seats_waiting", "waiting")

    def __init__(self, index: int) -> None:
        self.index = index
        self.waiting: deque[RequestTicket] = deque()
        self.executing = 0
        self.seats_executing = 0
        self.seats_waiting = 0
        self.next_dispatch = 0.0


class RequestTicket:
    """A request's entry in a priority level. `start` is called on dispatch; until then the request may be cancelled."""

    __slots__ = ("arrived_at", "level", "queue", "seats", "start", "started_at", "state")

    WAITING, EXECUTING, DONE = range(3)

    def __init__(self, level: "PriorityLevel", queue: FairQueue | None, seats: int, arrived: float) -> None:
        self.level = level
        self.queue = queue
        self.seats = seats
        self.arrived_at = arrived
        self.started_at = 0.0
        self.state = self.WAITING
        self.start: Callable[[], None] | None = None


class QueuesFullError(Exception):
    """A priority level can neither execute nor queue a request.

    The message is the rejection reason of upstream's metrics.
    """


class PriorityLevel:
    """The queues and concurrency accounting of one API Priority and Fairness priority level.

    `limit` is in seats. With None the level is exempt: requests are counted, but always start at once.
    """

    def __init__(self, name: str, uid: str, limit: int | None, queuing: QueuingConfig = QueuingConfig()) -> None:
        self.name = name
        self.uid = uid
        self.limit = limit
        self.drops = DroppedRequestsTracker()
        self.executing = 0
        self.seats_executing = 0
        self.waiting = 0
        self.seats_waiting = 0
        self.demand = SeatDemandIntegrator()
        self.queuing = queuing
        self.queues = [FairQueue(index) for index in range(queuing.queues)]
        #: Virtual finish time of the first request in each non-empty queue. Ties are served round-robin.
        self._finish_times: dict[FairQueue, float] = {}
        #: The number of queues with waiting or running requests.
        self._active_queues = 0
        self._virtual_time = 0.0
        self._updated_at = 0.0

    def reconfigure(self, limit: int | None, queuing: QueuingConfig, now: float) -> None:
        """Applies new settings. Waiting requests keep their places; queues that are no longer used drain."""
        self._advance_virtual_time(now)
        self.limit = limit
        self.queuing = queuing
        self.queues += map(FairQueue, range(len(self.queues), queuing.queues))
        while len(self.queues) > queuing.queues and not (self.queues[-1].waiting or self.queues[-1].executing):
            self.queues.pop()
        self.dispatch(now)

    # -- Requests

    def arrive(self, hand: tuple[int, ...], seats: int, now: float) -> RequestTicket:
        """Dispatches or enqueues a request, and returns a ticket whose state says which. Raises `QueuesFullError`."""
        self._advance_virtual_time(now)
        if self.limit is None or not hand:
            if not self._fits(seats):
                raise QueuesFullError(CONCURRENCY_LIMIT)
            ticket = RequestTicket(self, None, seats, now)
            self._start_executing(ticket, now)
            return ticket
        queue = self._shortest_queue(hand)
        if len(queue.waiting) >= self.queuing.length_limit and self.seats_executing >= self.limit:
            raise QueuesFullError(QUEUE_FULL)
        ticket = RequestTicket(self, queue, seats, now)
        if not queue.executing and not queue.waiting:
            self._active_queues += 1
            queue.next_dispatch = self._virtual_time
        if not self.waiting and self._fits(seats):
            self._start_executing(ticket, now)
            return ticket
        queue.waiting.append(ticket)
        self._update_finish_time(queue)
        queue.seats_waiting += seats
        self.waiting += 1
        self.seats_waiting += seats
        self.demand.record(now, self.seats_executing + self.seats_waiting)
        self.dispatch(now)
        return ticket

    def leave(self, ticket: RequestTicket, now: float) -> None:
        """Releases the seats or queue position of a finished or cancelled request. Idempotent."""
        if ticket.state == RequestTicket.DONE:
            return
        self._advance_virtual_time(now)
        queue = ticket.queue
        if ticket.state == RequestTicket.EXECUTING:
            self.executing -= 1
            self.seats_executing -= ticket.seats
            if queue is not None:
                queue.executing -= 1
                queue.seats_executing -= ticket.seats
                queue.next_dispatch -= (ESTIMATED_SERVICE_SECONDS - (now - ticket.started_at)) * ticket.seats
                self._update_finish_time(queue)
        elif queue is not None:
            self._dequeue(queue, ticket)
        if queue is not None and not queue.executing and not queue.waiting:
            self._active_queues -= 1
        ticket.state = RequestTicket.DONE
        self.demand.record(now, self.seats_executing + self.seats_waiting)
        if self.waiting:
            self.dispatch(now)

    def _dequeue(self, queue: FairQueue, ticket: RequestTicket) -> None:
        queue.waiting.remove(ticket)
        del self._finish_times[queue]
        self._update_finish_time(queue)
        queue.seats_waiting -= ticket.seats
        self.waiting -= 1
        self.seats_waiting -= ticket.seats

    # -- Dispatching

    def dispatch(self, now: float) -> None:
        """Starts waiting requests, in the order of virtual time, while seats are free."""
        while self.waiting and self._fits(1):
            queue = min(self._finish_times, key=self._finish_times.__getitem__)
            ticket = queue.waiting[0]
            if not self._fits(ticket.seats):
                return
            self._dequeue(queue, ticket)
            self._start_executing(ticket, now)
            self._update_finish_time(queue)
            if ticket.start is not None:
                ticket.start()

    def _update_finish_time(self, queue: FairQueue) -> None:
        """Updates a queue's virtual finish time after it changes. Recomputing all on each dispatch would cost most
        under overload.
        """
        if queue.waiting:
            self._finish_times[queue] = queue.next_dispatch + ESTIMATED_SERVICE_SECONDS * queue.waiting[0].seats

    def _start_executing(self, ticket: RequestTicket, now: float) -> None:
        ticket.state = RequestTicket.EXECUTING
        ticket.started_at = now
        self.executing += 1
        self.seats_executing += ticket.seats
        if ticket.queue is not None:
            ticket.queue.next_dispatch += ESTIMATED_SERVICE_SECONDS * ticket.seats
            ticket.queue.executing += 1
            ticket.queue.seats_executing += ticket.seats
        self.demand.record(now, self.seats_executing + self.seats_waiting)

    def _fits(self, seats: int) -> bool:
        """A request that needs more seats than the level has runs alone; otherwise it would never run."""
        return self.limit is None or self.seats_executing + seats <= self.limit or not self.seats_executing

    def _shortest_queue(self, hand: tuple[int, ...]) -> FairQueue:
        """The queue of the hand with the least work, in seats, waiting and running."""
        first = self.queues[hand[0]]
        if not (first.seats_waiting or first.seats_executing):
            return first
        return min(
            (self.queues[index] for index in hand), key=lambda queue: queue.seats_waiting + queue.seats_executing
        )

    def _advance_virtual_time(self, now: float) -> None:
        """Advances virtual time: by real time, times the seats that each busy queue gets."""
        if self._active_queues and self.limit is not None:
            demand = self.seats_executing + self.seats_waiting
            self._virtual_time += (now - self._updated_at) * min(demand, self.limit) / self._active_queues
        self._updated_at = now


class SeatDemandIntegrator:
    """Accumulates the maximum, mean and standard deviation of a priority level's seat demand over time."""

    __slots__ = ("_at", "_integral", "_since", "_squares", "_value", "highest")

    def __init__(self) -> None:
        self._at = self._since = 0.0
        self._value = 0
        self._integral = self._squares = 0.0
        self.highest = 0

    def record(self, now: float, value: int) -> None:
        elapsed = now - self._at
        if elapsed > 0:
            old = self._value
            self._integral += old * elapsed
            self._squares += old * old * elapsed
            self._at = now
        self._value = value
        if value > self.highest:
            self.highest = value

    def read_and_reset(self, now: float) -> tuple[int, float, float]:
        """Returns the (maximum, mean, standard deviation) of the seat demand since the previous call, and starts a new
        period.
        """
        self.record(now, self._value)
        seconds = now - self._since
        mean = self._integral / seconds if seconds > 0 else 0.0
        variance = self._squares / seconds - mean * mean if seconds > 0 else 0.0
        stats = (self.highest, mean, max(variance, 0.0) ** 0.5)
        self._since, self._integral, self._squares, self.highest = now, 0.0, 0.0, self._value
        return stats


def shuffle_shard_queues(schema: str, flow: str, queuing: QueuingConfig) -> tuple[int, ...]:
    """Returns the distinct queue indexes that shuffle sharding assigns to an API Priority and Fairness flow.

    The result depends only on the FlowSchema name, the flow distinguisher and the queuing configuration.
    """
    if not queuing.queues:
        return ()
    value = int.from_bytes(hashlib.sha256(f"{schema}\0{flow}".encode()).digest()[:8], "little")
    deck = list(range(queuing.queues))
    hand = []
    for _ in range(min(queuing.hand_size, queuing.queues)):
        value, position = divmod(value, len(deck))
        hand.append(deck.pop(position))
    return tuple(hand)


MAX_RETRY_AFTER_SECONDS = 32
#: If at least this many requests per second were rejected during the last `retry_after` seconds, the wait doubles. The
#: number is small because queues absorb much already.
BACKOFF_THRESHOLD = 3


class DroppedRequestsTracker:
    """Computes Retry-After from a priority level's rejections per second. `now` must not decrease."""

    def __init__(self) -> None:
        self.retry_after = 1
        self._second = 0
        self._count = 0
        self._history: deque[tuple[int, int]] = deque()
        self._doubled = 0

    def add(self, now: float) -> None:
        """Counts a rejection. Once per second, adjusts Retry-After from the preceding seconds' counts."""
        second = int(now)
        if second == self._second:
            self._count += 1
            return
        self._history.append((self._second, self._count))
        self._second = second
        self._count = 1
        oldest = second - min(2 * self.retry_after, MAX_RETRY_AFTER_SECONDS)
        while self._history and self._history[0][0] < oldest:
            self._history.popleft()
        wait = self.retry_after
        rejected = sum(count for when, count in self._history if second - wait <= when < second)
        if rejected >= BACKOFF_THRESHOLD * wait and second - self._doubled >= wait:
            self.retry_after = min(2 * wait, MAX_RETRY_AFTER_SECONDS)
            self._doubled = second
        elif rejected < wait:
            self.retry_after = max(1, wait - 1)
