// Types of the server's messages, elements, and texts of numbers.

/** @typedef {[name: string, address: string]} Named */

/**
 * @typedef {object} Path Path to a neighbor, as one host reports it
 * @property {string} to
 * @property {"fastdp" | "sleeve" | "unknown" | "absent"} kind
 * @property {string | null} reason
 * @property {boolean} fallback
 * @property {boolean} on_demand
 * @property {number | null} mtu
 * @property {number | null} rtt_us
 * @property {number} bytes_per_s
 */

/**
 * @typedef {object} Host See `Host` in network.rs
 * @property {string} id
 * @property {string} name
 * @property {boolean} own
 * @property {boolean} lost
 * @property {string | null} replaces
 * @property {string[]} addresses
 * @property {string | null} version
 * @property {number | null} containers
 * @property {Named[]} names
 * @property {Named[] | null} attached
 * @property {Named[]} [ipv6]
 * @property {Record<string, string[]>} networks The names of the networks of each address
 * @property {string[]} problems
 * @property {string | null} error
 * @property {Path[]} paths
 * @property {Record<string, string>} relayed
 */

/**
 * @typedef {object} Settings
 * @property {string} name
 * @property {boolean} encrypted
 * @property {string[]} trusted_subnets
 * @property {string | null} range
 * @property {Record<string, string[]>} networks The subnets of each network of Docker and podman
 * @property {{name: string, address: string, state: string, host: {nickname: string}}[]} reservations
 * @property {{prefix: string, source: string | null, active: {nickname: string} | null}[]} routes
 */

/**
 * Returns the URL of a request, with the token of this page
 * @param {string} path
 * @param {Record<string, string>} [parameters]
 */
export function url(path, parameters = {}) {
  const token = new URLSearchParams(location.search).get("token");
  return `${path}?${new URLSearchParams(token ? { ...parameters, token } : parameters)}`;
}

/** @param {string} id Id of an element of index.html */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Creates an element; text is never parsed as HTML
 * @param {string} name
 * @param {Record<string, string | number | boolean | null | EventListener>} attributes Functions are listeners
 * @param {...(Node | string | null | undefined)} children
 * @returns {Element}
 */
export function element(name, attributes = {}, ...children) {
  const svg = ["svg", "g", "line", "circle", "text", "path", "title"].includes(name);
  const created = svg ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === "function") created.addEventListener(key, value);
    else if (value !== false && value != null) created.setAttribute(key, value === true ? "" : `${value}`);
  }
  created.append(...children.filter((child) => child != null));
  return created;
}

/** @type {(count: number, noun: string) => string} */
export const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number | null | undefined} us */
export const time = (us) =>
  us == null ? "" : us < 10_000 ? `${(us / 1000).toFixed(2)} ms` : `${Math.round(us / 1000)} ms`;

/** @param {number} bytes Bytes per second */
export function rate(bytes) {
  const units = ["B/s", "KB/s", "MB/s", "GB/s"];
  const at = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${(bytes / 1000 ** at).toFixed(at ? 1 : 0)} ${units[at]}`;
}
