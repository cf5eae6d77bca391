// Keep the status page up to date by fetching it periodically and replacing the parts that changed.
//
// The server renders the page's HTML. Both the server and this script insert untrusted data only
// as text, never as markup.

const PAUSE = 2_000; // The delay between requests, in milliseconds.
const WITHIN = 8_000; // The request timeout, in milliseconds.
const TYPING = 200; // The delay between the last keystroke and the search, in milliseconds.
const HOURS = 6; // The time span of the charts.
const HEIGHT = 120; // The height of a chart, in pixels.
const REDRAW = 60_000; // The node records a sample once a minute, so redraw the charts that often.

const at = (id) => document.getElementById(id);
const NODE = location.pathname.replace(/\/?$/, "/"); // The page's path, with a trailing slash.
// Browsers refuse to fetch a URL with a password in it, and the page's own URL may have one.
const address = (path) => location.origin + NODE + path;

// Loading the page

function read(url) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("GET", url);
    request.responseType = "document";
    request.timeout = WITHIN;
    request.onload = () => (request.status === 200 && request.response ? resolve(request.response) : reject());
    request.onerror = request.ontimeout = () => reject();
    request.send();
  });
}

function prepare(root) {
  for (const time of root.querySelectorAll("time:not([data-ago])")) {
    const moment = new Date(time.dateTime);
    const seconds = time.closest("#verdict") ? {} : { second: "2-digit" };
    const options = { hour: "2-digit", minute: "2-digit", ...seconds };
    const day = moment.toDateString() === new Date().toDateString() ? {} : { weekday: "short", day: "numeric", month: "short" };
    time.textContent = moment.toLocaleString(undefined, { ...day, ...options });
  }
  for (const element of root.querySelectorAll("[data-scripted]")) element.hidden = false;
  // Hide the search button, because this script searches as the user types.
  for (const button of root.querySelectorAll("form[role=search] button")) button.hidden = true;
}

// Updating the page
//
// `merge()` updates `old` to match `fresh`. It reuses the elements that are in both, so that they
// keep their focus, any text that the user typed, and their expanded or collapsed state.

const named = (node) => node.id || node.dataset?.name;

// Remove a node, and return the one that followed it.
function drop(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

function merge(old, fresh) {
  if (old.isEqualNode(fresh) || old.dataset?.own !== undefined) return;
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const held = new Map([...old.children].filter(named).map((child) => [named(child), child]));
  const staying = new Set([...fresh.children].filter(named).map(named));
  let place = old.firstChild;
  for (const next of [...fresh.childNodes]) {
    const name = named(next);
    const same = name ? held.get(name) : place;
    if (!same || same.nodeName !== next.nodeName || named(same) !== name) {
      old.insertBefore(next, place);
    } else {
      // Moving an element would clear its focus and selection. So remove the outdated nodes that
      // precede it, which usually leaves it in the right place.
      while (place && place !== same && !staying.has(named(place))) place = drop(place);
      if (same === place) place = place.nextSibling; else old.insertBefore(same, place);
      if (same.nodeType === Node.ELEMENT_NODE) merge(same, next);
      else if (same.data !== next.data) same.data = next.data;
    }
  }
  while (place) place = drop(place);
}

let asked = 0;

async function look() {
  const number = asked += 1;
  try {
    const fresh = await read(location.origin + location.pathname + location.search);
    if (number !== asked) return; // Ignore this response, because a newer request has started.
    prepare(fresh);
    merge(document.body, fresh.body);
    document.title = fresh.title;
    reach(true);
  } catch {
    if (number === asked) reach(false);
  }
}

const STATES = { live: "Live", stale: "Out of date", gone: "Not reachable" };

function reach(answers) {
  const silent = !answers;
  const state = silent ? "gone" : document.body.hasAttribute("data-stale") ? "stale" : "live";
  if (at("live").dataset.state === state) return;
  at("live").dataset.state = state;
  at("live").textContent = STATES[state];
  document.body.toggleAttribute("data-gone", silent);
  at("banner").hidden = !silent;
  if (silent) at("banner").textContent = `This node has not responded since ${new Date().toLocaleTimeString()}. This page may be out of date. Retrying…`;
}

async function keepLooking() {
  if (!document.hidden) await look();
  setTimeout(keepLooking, PAUSE);
}

// Searching

let typing = 0;

function search(form) {
  const wanted = new URLSearchParams(location.search);
  for (const name of ["page", "after"]) wanted.delete(name);
  for (const [name, text] of new FormData(form)) {
    if (text && !(name === "status" && text === "all")) wanted.set(name, text); else wanted.delete(name);
  }
  history.replaceState(null, "", `${location.pathname}?${wanted}`);
  look();
}

document.addEventListener("input", ({ target }) => {
  if (target.form?.role !== "search" && target.form?.getAttribute("role") !== "search") return;
  clearTimeout(typing);
  typing = setTimeout(search, target.type === "text" ? TYPING : 0, target.form);
});

// Editing keys
//
// The page asks for the access token once, and keeps it until the tab is closed.

const TOKEN = "gossip-token";
const seen = new WeakMap(); // Maps each form to the key's version when the user started editing.

document.addEventListener("focusin", ({ target }) => {
  const form = target.closest?.("form.write");
  if (form && !seen.has(form)) seen.set(form, form.dataset.tag);
});

// Browsers normalize the path segments "." and "..", even if the dots are percent-encoded. For those
// keys, encode the preceding slash instead. The node decodes it.
const pathOf = (key) => `gossip/data${key === "." || key === ".." ? "%2F" : "/"}${encodeURIComponent(key)}`;

async function write(form, removes) {
  const tag = seen.get(form) ?? form.dataset.tag;
  const token = sessionStorage.getItem(TOKEN);
  const headers = { "Content-Type": "application/json" };
  if (token) headers.Authorization = `Bearer ${token}`;
  if (tag) headers["If-Match"] = `"${tag}"`; else headers["If-None-Match"] = "*";
  // Keep the `ttl` parameter in the form's URL, because a PUT without it would remove the expiry.
  const path = form.dataset.href ?? pathOf(form.elements.key.value);
  if (removes) return fetch(address(path.split("?")[0]), { method: "DELETE", headers });
  return fetch(address(path), { method: "PUT", headers, body: form.elements.value.value });
}

async function save(form, removes) {
  const said = form.querySelector(".said");
  said.textContent = "";
  let answer = await write(form, removes).catch(() => null);
  if (answer?.status === 401) {
    const token = await askForToken(said);
    sessionStorage.setItem(TOKEN, token);
    answer = await write(form, removes).catch(() => null);
    if (answer?.status === 401) sessionStorage.removeItem(TOKEN);
  }
  const told = await answer?.json().catch(() => null);
  if (answer?.ok) {
    await look(); // Fetch the new value and its version.
    seen.delete(form);
    form.reset(); // Otherwise, the field would keep the typed text even if the value changes later.
    said.textContent = removes ? "Deleted." : "Saved.";
  } else if (answer?.status === 412) {
    seen.delete(form);
    said.textContent = form.dataset.href
      ? "Nothing was saved, because somebody else changed this key. Its current value is shown above. Save again to replace that value with yours."
      : "Nothing was saved, because this key already exists. To change it, find it in the list.";
  } else {
    said.textContent = explain(told) ?? "The node does not respond, so your change may or may not have been saved. Check the key when the node is back.";
  }
  look();
}

// Return an error's message followed by its hint, or undefined if the node sent no error.
function explain(error) {
  return error?.hint ? `${error.message.replace(/\.$/, "")}. ${error.hint}` : error?.message;
}

function askForToken(said) {
  return new Promise((resolve) => {
    const label = document.createElement("label");
    const input = Object.assign(document.createElement("input"), { type: "password", autocomplete: "off" });
    label.append("Type a token from GOSSIP_API_TOKENS and press Enter: ", input);
    said.replaceChildren(label);
    input.focus();
    input.addEventListener("keydown", (event) => {
      if (event.key !== "Enter") return;
      event.preventDefault();
      said.textContent = "";
      resolve(input.value.trim());
    });
  });
}

document.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = event.target;
  if (!form.classList.contains("write")) return search(form);
  const removes = event.submitter?.name === "delete";
  if (!removes || confirm("Delete this key on all nodes?")) save(form, removes);
});

// Charts

const drawn = new Map();

async function draw() {
  if (!at("charts")) return;
  const answer = await fetch(address(`gossip/history?kind=sample&limit=${60 * HOURS}`)).catch(() => null);
  const records = answer?.ok ? (await answer.json()).history.reverse() : [];
  if (records.length < 2) return;
  const times = records.map((record) => Date.parse(record.at) / 1_000);
  const style = getComputedStyle(document.body);
  const [ink, line, accent] = ["--soft", "--line", "--accent"].map((name) => style.getPropertyValue(name));
  for (const row of document.querySelectorAll("[data-series]")) {
    const { series, unit } = row.dataset;
    const data = [times, records.map((record) => record.sample[series])];
    if (drawn.has(series)) {
      drawn.get(series).setData(data);
      continue;
    }
    const figure = document.createElement("figure");
    const axis = { stroke: ink, grid: { stroke: line, width: 1 }, ticks: { stroke: line }, font: "11px system-ui" };
    at("charts").append(figure);
    const options = {
      title: row.querySelector("th").textContent,
      width: figure.clientWidth,
      height: HEIGHT,
      legend: { show: false },
      cursor: { y: false },
      scales: { y: { range: (chart, least, most) => [0, most || 1] } },
      axes: [axis, { ...axis, size: 55 }],
      series: [{}, { label: unit, stroke: accent, width: 1.5, fill: `color-mix(in srgb, ${accent} 12%, transparent)` }],
    };
    drawn.set(series, new uPlot(options, data, figure));
  }
}

window.addEventListener("resize", () => {
  for (const chart of drawn.values()) chart.setSize({ width: chart.root.parentElement.clientWidth, height: HEIGHT });
});

prepare(document);
reach(true);
setTimeout(keepLooking, PAUSE);
window.addEventListener("load", draw);
function refresh() {
  if (document.hidden) return;
  look();
  draw();
}
setInterval(refresh, REDRAW);
document.addEventListener("visibilitychange", refresh);
