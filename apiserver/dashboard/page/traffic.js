// The requests to the apiserver, from its own notes, replayed a moment later in the same order and rhythm.
import { useEffect, useMemo, useRef, useState } from "./libraries/core.js";
import { get } from "./api.js";
import { usePolled } from "./live.js";
import { serviceOf } from "./services.js";

const POLL_MS = 1000;
const TICK_MS = 40;
const LINES = 60;
const QUEUE = 1500;
const BEHIND_SECONDS = 4; // live play skips what is older
const READS = ["get", "list", "watch", "post"];
const HEARTBEAT = /leases|^nodes\/status$|^\/|subjectaccessreviews|selfsubjectreviews|tokenreviews/;

/** {number, time, service, verb, about, status, ms, kind}; `kind` is read, write, refused or event. */
function noteOf([number, time, user, program, verb, about, status, ms]) {
  const kind = verb === "event" ? "event" : status >= 400 ? "refused" : READS.includes(verb) ? "read" : "write";
  const begun = time - (verb === "event" ? 0 : ms / 1000); // so that a write comes before the events that it causes
  return { number, time: begun, service: serviceOf(user, program), verb, about, status, ms, kind };
}

/** Whether a request is routine: leases, health, rights, and what this page itself reads. */
const isRoutine = (note) => HEARTBEAT.test(note.about) || (note.kind !== "write" && note.service.title === "this dashboard");
const base = (about) => about.replace(/\/(status|binding|scale|eviction)$/, "");

/** Plays notes with `onNote`; `speed` 1 is live, 0.1 shows a burst ten times slower, 0 stops. */
class Player {
  queue = [];

  add(notes) {
    if (!this.speed) return;
    if (this.speed === 1 || this.queue.length < QUEUE) this.queue.push(...notes);
    if (!this.queue.length) return;
    this.at ??= this.queue[0].time;
    if (this.speed === 1 && notes.length) this.at = Math.max(this.at, notes.at(-1).time - BEHIND_SECONDS);
    this.timer ??= setInterval(() => this.tick(), TICK_MS);
  }

  tick() {
    this.at += (TICK_MS / 1000) * this.speed;
    while (this.queue.length && this.queue[0].time <= this.at) this.onNote(this.queue.shift());
    if (!this.queue.length) this.stop();
  }

  stop() {
    clearInterval(this.timer);
    this.queue = [];
    this.timer = this.at = null;
  }
}

/** {services, watches, lines, error}: who is there, what they watch, and the newest notes, each with who `heard` of it. */
export function useTraffic(speed, routine, onNote) {
  const player = useMemo(() => new Player(), []);
  const after = useRef(null);
  const [error, setError] = useState(null);
  const [lines, setLines] = useState([]);
  player.speed = speed;
  player.onNote = (note) => {
    if (!routine && isRoutine(note)) return;
    onNote(note);
    setLines((known) => (note.kind === "event" ? heard(known, note) : [{ ...note, heard: [] }, ...known].slice(0, LINES)));
  };
  useEffect(() => () => player.stop(), []);
  useEffect(() => void (speed || player.stop()), [speed]);
  const report = usePolled(async (signal) => {
    try {
      const found = await get(`/debug/traffic?after=${after.current ?? 0}`, { signal });
      const first = after.current === null;
      after.current = found.number;
      player.add(first ? [] : found.notes.map(noteOf).sort((a, b) => a.time - b.time));
      setError(null);
      return found;
    } catch (problem) {
      if (!signal.aborted) setError(problem);
      throw problem;
    }
  }, POLL_MS, []);
  return { report, lines, error };
}

function heard(lines, event) {
  const index = lines.findIndex((one) => one.kind === "write" && base(one.about) === event.about && Math.abs(one.time - event.time) < 1);
  if (index < 0 || lines[index].heard.includes(event.service.label)) return lines;
  return lines.with(index, { ...lines[index], heard: [...lines[index].heard, event.service.label] });
}
