import { useComputedColorScheme, useEffect, useRef } from "./libraries/core.js";
import { addStyle, html } from "./html.js";

const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hour12: false });

/** The marks of scales: for cores, and for bytes in powers of two. */
export const CORES = [0.001, 0.01, 0.1, 1, 10, 100, 1000].flatMap((item) => [item, 2 * item, 5 * item]);
export const BYTES = Array.from({ length: 34 }, (_, power) => 2 ** (10 + power));

/** A line over time; `points` are [seconds, value], `format` makes the labels of the scale, `steps` its possible intervals. */
export function TimePlot({ points, steps, format, colour, label }) {
  const element = useRef(null);
  const plot = useRef(null);
  const scheme = useComputedColorScheme("light");
  const data = [points.map((point) => point[0]), points.map((point) => point[1])];
  useEffect(() => {
    let cancelled = false;
    let watcher;
    addStyle("plots");
    import("./libraries/plots.js").then(({ Plot }) => {
      if (cancelled) return;
      const style = getComputedStyle(document.documentElement);
      const line = style.getPropertyValue(`--mantine-color-${colour}-6`);
      const axis = { stroke: style.getPropertyValue("--mantine-color-dimmed"), grid: { stroke: "#8884", width: 0.5 }, ticks: { show: false }, font: "11px system-ui" };
      const options = {
        width: element.current.clientWidth, height: 130, legend: { show: false }, cursor: { y: false },
        scales: {
          x: { range: (_, low, high) => [Math.min(low, high - 240), high] },
          y: { range: (_, low, high) => [0, Math.max(high * 1.25, 1e-3)] },
        },
        axes: [
          { ...axis, size: 26, incrs: [60, 300, 900, 1800, 3600], values: (_, marks) => marks.map(clock) },
          { ...axis, size: 62, incrs: steps, values: (_, marks) => marks.map(format) },
        ],
        series: [{}, { stroke: line, fill: `${line}22`, width: 2, points: { show: false } }],
      };
      plot.current = new Plot(options, data, element.current);
      watcher = new ResizeObserver(() => plot.current.setSize({ width: element.current.clientWidth, height: 130 }));
      watcher.observe(element.current);
    });
    return () => {
      cancelled = true;
      watcher?.disconnect();
      plot.current?.destroy();
      plot.current = null;
    };
  }, [scheme]);
  useEffect(() => plot.current?.setData(data), [points.length, points.at(-1)?.[0]]);
  const last = points.at(-1);
  return html`<div ref=${element} role="img" aria-label=${`${label}${last ? `: now ${format(last[1])}` : ""}`} style=${{ minHeight: 130 }}></div>`;
}
