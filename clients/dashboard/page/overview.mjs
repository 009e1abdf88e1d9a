// Head of the page: facts of the network, warnings, and the time of the last update.

import { byId, element, plural } from "./common.mjs";

/** @import { Host, Settings } from "./common.mjs" */

/**
 * Returns the addresses of a host's containers; until it has listed them, those with a DNS name
 * @param {Host} host
 */
export const containersOf = (host) => host.attached ?? host.names;

/**
 * Returns all addresses and names of a host's containers, those of IPv6 last
 * @param {Host} host
 */
export const allAddressesOf = (host) => [...containersOf(host), ...host.names, ...(host.ipv6 ?? [])];

/**
 * Returns the findings that degrade no host: paths that fell back to the sleeve, and hosts without a current status
 * @param {Host[]} hosts
 */
export function warningsOf(hosts) {
  const names = new Map(hosts.filter((host) => !host.lost).map((host) => [host.id, host.name]));
  /** @type {Map<string, string>} */
  const warnings = new Map();
  for (const host of hosts) {
    if (host.error) warnings.set(host.id, `${host.name}: its status is not known: ${host.error}`);
    for (const { to, fallback, reason } of host.paths) {
      if (!fallback || !names.has(to) || warnings.has(`${to} ${host.id}`)) continue;
      warnings.set(`${host.id} ${to}`, `${host.name} – ${names.get(to)}: on the slower sleeve: ${reason}`);
    }
  }
  return [...warnings.values()];
}

/**
 * @param {Settings | null} settings
 * @param {Host[]} hosts Hosts that are not lost
 */
export function showOverview(settings, hosts) {
  const facts = {
    Mesh: settings?.name,
    Encryption: settings && encryption(settings),
    "Address range": settings && (settings.range ? use(settings.range, hosts) : "no allocation"),
    Networks: settings && networks(settings),
    Reservations: settings && reservations(settings),
    Routes: settings && routes(settings),
    Versions: versions(hosts),
  };
  const shown = Object.entries(facts).filter(([, text]) => text);
  const overview = byId("overview");
  // Unchanged text stays selected.
  if (overview.textContent === shown.flat().join("")) return;
  overview.replaceChildren(
    ...shown.map(([name, text]) => element("div", {}, element("dt", {}, name), element("dd", {}, text))),
  );
}

/** @param {number | null} age Time since the last answer of weaved, in milliseconds */
export function showUpdated(age) {
  if (age != null) byId("updated").textContent = `updated ${new Date(Date.now() - age).toLocaleTimeString()}`;
}

/** @param {Settings} settings */
function networks(settings) {
  return firstOf(Object.entries(settings.networks).map(([name, subnets]) => `${name} (${subnets.join(", ")})`));
}

/** @param {Settings} settings */
function reservations(settings) {
  const all = settings.reservations.map(({ name, address, state, host }) => {
    const place = state === "free" ? state : `${state} on ${host.nickname}`;
    return `${name} (${address.split("/")[0]}, ${place})`;
  });
  return firstOf(all);
}

/** @param {Settings} settings */
function routes(settings) {
  const all = settings.routes.map(({ prefix, source, active }) => {
    const router = active ? `through ${active.nickname}` : "no router";
    return source ? `${prefix} (as ${source}, ${router})` : `${prefix} (${router})`;
  });
  return firstOf(all);
}

/** @param {string[]} all */
function firstOf(all) {
  const most = 6;
  const more = all.length > most ? ` and ${all.length - most} more` : "";
  return all.slice(0, most).join(", ") + more;
}

/** @param {Settings} settings */
function encryption({ encrypted, trusted_subnets: trusted }) {
  if (!encrypted) return "off: no password";
  return trusted.length ? `on, except within ${trusted.join(", ")}` : "on";
}

/**
 * @param {string} range
 * @param {Host[]} hosts
 */
function use(range, hosts) {
  const [first, prefix] = range.split("/");
  const size = 2 ** (32 - Number(prefix));
  /** @param {string} address */
  const block = (address) => Math.floor(address.split(".").reduce((sum, byte) => sum * 256 + Number(byte), 0) / size);
  const wanted = block(first);
  const addresses = hosts.flatMap(containersOf).map(([, address]) => address);
  const used = new Set(addresses.filter((address) => block(address) === wanted)).size;
  // The first and the last address are never allocated.
  const usable = Math.max(1, size - 2);
  const percent = Math.floor((100 * used) / usable);
  const share = percent ? ` (${percent}%)` : "";
  const atLeast = hosts.some((host) => !host.attached) ? "at least " : "";
  return `${range}: ${atLeast}${used.toLocaleString("en")} of ${usable.toLocaleString("en")} in use${share}`;
}

/** @param {Host[]} hosts */
function versions(hosts) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { version } of hosts) if (version) counts.set(version, (counts.get(version) ?? 0) + 1);
  const texts = [...counts].map(([text, count]) => (counts.size > 1 ? `${text} (${plural(count, "host")})` : text));
  return texts.sort().join(", ");
}
