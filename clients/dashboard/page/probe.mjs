// Form that follows frames between two containers, as `weavectl why` does.

import { element, time, url } from "./common.mjs";

/** @import { Named } from "./common.mjs" */

/**
 * @typedef {object} Trace The shown parts of `Trace` in the API
 * @property {boolean} [delivered]
 * @property {{echo: {rtt_us?: number}}} probe
 * @property {{peer: Peer, next?: {peer: Peer, path?: string}, error?: string}[]} hosts
 * @property {{peer: Peer, message: string}[]} causes
 */

/** @typedef {{nickname: string}} Peer */

/**
 * Returns the form; it begins with a probe between the first containers of both hosts
 * @param {Named[]} senders
 * @param {Named[]} receivers
 */
export function probeForm(senders, receivers) {
  const [from, to] = [field("Sender", senders), field("Receiver", receivers)];
  const result = element("div", { class: "result", role: "status" });
  let latest = 0;
  const run = async () => {
    const number = ++latest;
    if (!from.value() || !to.value()) {
      result.replaceChildren("A probe needs two containers: enter their addresses or names.");
      return;
    }
    result.replaceChildren("sending a probe");
    const lines = await probe(from.value(), to.value());
    if (number === latest) result.replaceChildren(...lines);
  };
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    run();
  };
  run();
  const fields = element("p", {}, ...from.parts, "to", ...to.parts, element("button", {}, "Send probe"));
  return element("form", { class: "probe", submit }, fields, result);
}

/**
 * Returns a field for an address or a name; while it is empty, it suggests all containers and stands for the first
 * @param {string} label
 * @param {Named[]} containers
 */
function field(label, containers) {
  const first = containers[0]?.[1] ?? "";
  const attributes = { "aria-label": label, list: label, placeholder: first || "address or name", autocomplete: "off" };
  const input = /** @type {HTMLInputElement} */ (element("input", attributes));
  const options = containers.map(([name, address]) => element("option", { value: address }, name));
  return { parts: [input, element("datalist", { id: label }, ...options)], value: () => input.value.trim() || first };
}

/**
 * Sends a probe, and returns the elements of its result
 * @param {string} from
 * @param {string} to
 */
async function probe(from, to) {
  try {
    const response = await fetch(url("why"), {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ from, to }),
    });
    if (!response.ok) throw new Error(await response.text());
    const trace = await response.json();
    if (trace.error) throw new Error(trace.error);
    return [...traced(trace), ...(trace.ipv6 ? [overIpv6(trace.ipv6)] : [])];
  } catch (failure) {
    return [element("p", { class: "bad" }, /** @type {Error} */ (failure).message)];
  }
}

/** @param {Trace} trace */
function traced({ delivered, probe, hosts: way, causes }) {
  const sent = delivered == null ? "the probe was not sent" : "not delivered";
  const roundTrip = probe.echo.rtt_us == null ? "" : `, round trip ${time(probe.echo.rtt_us)}`;
  const verdict = delivered ? `delivered${roundTrip}` : sent;
  const hops = way.map(({ peer, next, error: silent }) => {
    const text = next ? `${next.path ?? "no path"} to ${next.peer.nickname}` : (silent ?? "last host");
    return element("li", {}, `${peer.nickname}: ${text}`);
  });
  const lines = causes.map(({ peer, message }) => element("li", { class: "bad" }, `${peer.nickname}: ${message}`));
  return [element("p", { class: delivered ? "" : "bad" }, verdict), element("ul", {}, ...lines, ...hops)];
}

/** @param {{delivered: boolean, cause?: string}} probe */
function overIpv6({ delivered, cause }) {
  return element("p", { class: delivered ? "" : "bad" }, `IPv6: ${delivered ? "delivered" : cause}`);
}
