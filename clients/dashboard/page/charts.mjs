// Charts of the traffic and the round trips of a path.

import { element, rate, time, url } from "./common.mjs";

/** @import { Path } from "./common.mjs" */

/** @typedef {{step_s: number, samples: {rtt_us: number | null, bytes_per_s: number | null}[]}} Series */

/** Minimum interval of the requests, in milliseconds */
const REFRESH = 2000;

/** Edges of the plot, in units of the picture */
const [LEFT, RIGHT, TOP, BOTTOM] = [72, 310, 8, 78];

/**
 * Returns the charts of a path, and a function that brings them up to date
 * @param {string} host
 * @param {string} neighbor
 * @param {() => Path[]} current Returns both directions as the page shows them; they may be newer than the history
 */
export function historyOf(host, neighbor, current) {
  const place = element("div", { class: "history" });
  /** @type {Series | null} */
  let series = null;
  let asked = -Infinity;

  const show = () => {
    if (!series) return;
    const { step_s, samples } = series;
    /** @param {"rtt_us" | "bytes_per_s"} key */
    const values = (key) => {
      const earlier = samples.map((sample) => sample[key]);
      const latest = [earlier.pop(), ...current().map((path) => path[key])].filter((value) => value != null);
      return [...earlier, latest.length ? Math.max(...latest) : null];
    };
    place.replaceChildren(
      chart("Traffic", values("bytes_per_s"), step_s, rate),
      chart("Round trip", values("rtt_us"), step_s, time),
    );
  };

  const refresh = async () => {
    show();
    if (performance.now() - asked < REFRESH) return;
    asked = performance.now();
    try {
      series = await (await fetch(url("history", { host, neighbor }))).json();
      show();
    } catch {
      // The head of the page reports a server that does not answer.
    }
  };

  refresh();
  return { place, refresh };
}

/**
 * @param {string} name
 * @param {(number | null)[]} values Peak of each interval, the oldest first
 * @param {number} step Length of an interval, in seconds
 * @param {(value: number) => string} text
 */
function chart(name, values, step, text) {
  const known = values.filter((value) => value != null);
  const peak = Math.max(0, ...known);
  const top = roundUp(Math.max(peak, 100));
  const minutes = [3, 6, 15].find((minutes) => minutes * 60 >= values.length * step) ?? 15;
  /** @param {number} seconds Time before now */
  const x = (seconds) => (RIGHT - ((RIGHT - LEFT) * seconds) / (minutes * 60)).toFixed(1);
  /** @param {number} value */
  const y = (value) => (BOTTOM - ((BOTTOM - TOP) * value) / top).toFixed(1);

  const levels = [0, top / 2, top].flatMap((value) => [
    element("line", { x1: LEFT, x2: RIGHT, y1: y(value), y2: y(value) }),
    element("text", { x: LEFT - 6, y: y(value), "text-anchor": "end" }, value ? text(value) : "0"),
  ]);
  const times = [3, 2, 1, 0].flatMap((thirds) => {
    const ago = (minutes * thirds) / 3;
    const at = x(ago * 60);
    return [
      element("line", { x1: at, x2: at, y1: TOP, y2: BOTTOM + 4 }),
      element("text", { x: at, y: BOTTOM + 14, "text-anchor": "middle" }, ago ? `−${ago} min` : "now"),
    ];
  });
  // Steps, so that a single interval between two gaps is visible.
  const steps = values.map((value, at) => {
    const ago = (values.length - at) * step;
    return value == null ? "" : `${values[at - 1] == null ? "M" : "L"}${x(ago)} ${y(value)}H${x(ago - step)}`;
  });
  const caption = known.length ? `${name}, at most ${text(peak)}` : `${name}: not measured`;
  const box = { viewBox: "0 0 326 102", role: "img", "aria-label": `${name} of the last ${minutes} minutes` };
  return element(
    "figure",
    {},
    element("figcaption", { class: "quiet" }, caption),
    element("svg", box, ...levels, ...times, element("path", { d: steps.join("") })),
  );
}

/**
 * Returns the next number that is 1, 2 or 5 times a power of ten
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}
