// Keep the status page up to date by fetching it periodically and replacing the parts that changed.
//
// The server renders the page's HTML. Both the server and this script insert untrusted data only
// as text, never as markup.

const PAUSE = 2_000; // The delay between requests, in milliseconds.
const WITHIN = 8_000; // The request timeout, in milliseconds.
const WRITE_WITHIN = 30_000; // The timeout of a write, in milliseconds.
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
    request.onload = () => (request.status === 200 && request.response ? resolve(request.response) : reject(request.status));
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
const LOCAL = ["open", "disabled", "readonly", "data-draft"]; // The server doesn't know these attributes.

// Remove a node, and return the one that followed it.
function drop(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

function merge(old, fresh) {
  if (old.isEqualNode(fresh) || fresh.dataset?.own !== undefined) return;
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !LOCAL.includes(name)) old.removeAttribute(name);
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

const rowIn = (page, key) => [...page.querySelectorAll(".entry")].find((row) => named(row) === key);

// Add the rows that have unsaved edits to `fresh`, so that `merge()` doesn't remove them.
async function keepDrafts(fresh) {
  const list = fresh.getElementById("entries");
  for (const form of document.querySelectorAll(".entry [data-draft]")) {
    const row = form.closest(".entry");
    const key = named(row);
    if (rowIn(fresh, key)) continue;
    const found = rowIn(await read(address(`?view=keys&flat=1&prefix=${encodeURIComponent(key)}`)), key);
    const kept = found ?? row.cloneNode();
    if (found) {
      found.dataset.kept = "elsewhere";
    } else {
      kept.dataset.own = "";
      if (row.dataset.kept !== "missing") say(form.querySelector(".said"));
      row.dataset.kept = "missing";
      Object.assign(form.dataset, { tag: "", href: form.dataset.href.split("?")[0] });
    }
    list.insertBefore(kept, [...list.children].find((other) => named(other) > key) ?? null);
  }
}

let asked = 0;
let shown = 0;
let answered = new Date();
let title = document.title;

// Update the page, and return whether that worked.
async function look() {
  const number = asked += 1;
  try {
    const fresh = await read(location.origin + location.pathname + location.search);
    await keepDrafts(fresh);
    if (number < shown) return true; // The page already shows a newer response.
    [shown, answered, title] = [number, new Date(), fresh.title];
    prepare(fresh);
    merge(document.body, fresh.body);
    reviewConfirmations();
    reach();
    return true;
  } catch (status) {
    if (number > shown) reach(status === 401 || status === 403 ? "denied" : "gone");
    return number < shown;
  }
}

function reach(state = document.body.hasAttribute("data-stale") ? "stale" : "live") {
  const since = answered.toLocaleTimeString();
  const [label, alert = ""] = {
    live: ["Live"],
    stale: ["Out of date"],
    still: [`As of ${since}`],
    gone: ["Not reachable", `This node has not responded since ${since}. This page may be out of date. Retrying…`],
    denied: ["Access denied", `This node has denied access since its last update at ${since}. Reload the page to log in again.`],
  }[state];
  if (alert) document.title = `${label} · ${at("node-name").textContent} · gossipnode`;
  else document.title = state === "still" ? `${label} · ${title}` : title;
  if (at("live").dataset.state === state) return;
  at("live").dataset.state = state;
  at("live").textContent = label;
  document.body.toggleAttribute("data-gone", Boolean(alert));
  Object.assign(at("banner"), { hidden: !alert, textContent: alert });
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
// The page asks for the access token, and keeps it until the node rejects it, the user clicks
// "Forget token" or the tab is closed.
// A form with unsaved text has the attribute `data-draft`: the version that the text is based on.

const TOKEN = "gossip-token";
const NOT_REFRESHED = " The page couldn't be refreshed, so it may show an older value.";

// The version at which each form was first focused. A user may not notice a later update.
const focused = new WeakMap();
// The action that each form's message offers to repeat for any version: "Save" or "Delete".
const offered = new WeakMap();
// The forms with a failed write that the node may have applied anyway.
const uncertain = new WeakSet();
// The elements that confirm a write, each with a function that returns whether that is still true.
const confirmations = new Map();

function say(place, text = "") {
  confirmations.delete(place);
  offered.delete(place.closest("form"));
  place.textContent = text;
}

function confirmWrite(form, removes, key, version, note) {
  const row = form.closest(".entry");
  const place = removes || row?.dataset.kept ? at("outcome") : form.querySelector(".said");
  say(place, (place.id ? `${removes ? "Deleted" : "Saved"} ${key}.` : "Saved.") + note);
  const tag = () => rowIn(document, key)?.querySelector("form").dataset.tag;
  const shouldBeListed = !removes && !row?.dataset.kept && tag();
  confirmations.set(place, () => (tag() ? tag().startsWith(`${version}-`) : !shouldBeListed));
}

function reviewConfirmations() {
  for (const [place, isTrue] of confirmations) {
    if (!isTrue()) say(place, place.closest(".entry") ? "This key has changed since you saved it." : "");
    else if (place.textContent.endsWith(NOT_REFRESHED)) place.textContent = place.textContent.replace(NOT_REFRESHED, "");
  }
}

function keepToken(token) {
  if (token) sessionStorage.setItem(TOKEN, token); else sessionStorage.removeItem(TOKEN);
  at("forget-token").hidden = !token;
}

if (at("forget-token")) keepToken(sessionStorage.getItem(TOKEN));
at("forget-token")?.addEventListener("click", () => keepToken(""));

window.addEventListener("beforeunload", (event) => {
  if (document.querySelector("[data-draft]")) event.preventDefault();
});

document.addEventListener("focusin", ({ target: { form } }) => {
  if (form?.matches(".write") && !focused.has(form)) focused.set(form, form.dataset.tag);
});

document.addEventListener("input", ({ target: { form, name } }) => {
  if (!form?.matches(".write") || name === "token") return;
  form.dataset.draft ??= focused.get(form) ?? form.dataset.tag;
  say(form.querySelector(".said"));
  say(at("outcome"));
});

document.addEventListener("reset", ({ target: form }) => {
  delete form.dataset.draft;
  focused.delete(form);
  uncertain.delete(form);
  say(form.querySelector(".said"));
});

// Browsers normalize the path segments "." and "..", even if the dots are percent-encoded. For those
// keys, encode the preceding slash instead. The node decodes it.
const pathOf = (key) => `gossip/data${key === "." || key === ".." ? "%2F" : "/"}${encodeURIComponent(key)}`;

function write(form, removes, tag, token) {
  // With `Gossip-Page`, the node rejects a token with 403. A 401 would end the browser's login.
  const headers = { "Content-Type": "application/json", "Gossip-Page": "status" };
  if (token) headers.Authorization = `Bearer ${token}`;
  if (tag) headers["If-Match"] = tag === "*" ? tag : `"${tag}"`; else headers["If-None-Match"] = "*";
  const options = { headers, signal: AbortSignal.timeout(WRITE_WITHIN) };
  // Keep the `ttl` parameter in the form's URL, because a PUT without it would remove the expiry.
  const path = form.dataset.href ?? pathOf(form.elements.key.value);
  if (removes) return fetch(address(path.split("?")[0]), { method: "DELETE", ...options });
  return fetch(address(path), { method: "PUT", body: form.elements.value.value, ...options });
}

function lock(form, locked) {
  for (const field of form.elements) field[field.matches("button") ? "disabled" : "readOnly"] = locked;
}

async function save(form, removes, tag) {
  const said = form.querySelector(".said");
  const token = form.elements.token?.value.trim() ?? sessionStorage.getItem(TOKEN) ?? "";
  const ask = (why) => askForToken(said, token ? `That token wasn't accepted. ${why}` : "", () => save(form, removes, tag));
  if (!token && !form.elements.token && at("view").hasAttribute("data-needs-token")) return ask();
  if (/[^ -~]/.test(token)) return ask("It contains a character that isn't ASCII, such as a curly quote.");
  say(said);
  say(at("outcome"));
  lock(form, true);
  const key = form.elements.key?.value ?? named(form.closest(".entry"));
  const answer = await write(form, removes, tag, token).catch(() => null);
  const told = await answer?.json().catch(() => null);
  if (answer?.ok && removes) form.reset();
  // Fetch the current value and its version. If that fails, ignore responses to earlier requests too.
  const isBehind = (answer?.ok || answer?.status === 412) && !(await look());
  if (isBehind) shown = asked;
  lock(form, false);
  // Locking a button takes its focus away. After a refusal, a second Enter must not overwrite anything.
  if (document.activeElement === document.body || form.contains(document.activeElement)) {
    const field = answer?.ok ? form.querySelector("button") : form.elements.value;
    // A large value has neither of those, unless an unsaved edit remains, so focus the value itself.
    const isHidden = "large" in form.dataset && (answer?.ok || !("draft" in form.dataset));
    (isHidden ? form.closest(".entry").querySelector("pre") : field).focus({ preventScroll: true });
  }
  if (answer?.status === 401 || told?.reason === "unauthenticated" || (token && told?.reason === "forbidden")) {
    return ask(plain(told?.message ?? ""));
  }
  keepToken(token);
  if (answer?.ok) {
    form.reset(); // Otherwise, the field would keep the typed text even if the value changes later.
    if (isBehind) uncertain.add(form); // The form still has the version from before this write.
    confirmWrite(form, removes, key, told?.version, isBehind ? NOT_REFRESHED : "");
  } else if (answer?.status === 412) {
    // If the user edits the text first, the next attempt may replace only the version shown now.
    focused.delete(form);
    if ("draft" in form.dataset) form.dataset.draft = form.dataset.tag;
    const action = removes ? "Delete" : "Save";
    say(said, conflict(form, action, uncertain.delete(form), isBehind));
    if (form.dataset.tag && !isBehind) offered.set(form, action);
  } else {
    if (told?.effect !== "none") uncertain.add(form);
    const why = explain(told) ?? "The node didn't respond, so your change may or may not have been saved. Check the key's value.";
    // Say when this happened, because the message stays after the node has recovered.
    say(said, answer?.status < 500 ? why : `Attempt at ${new Date().toLocaleTimeString()}: ${why}`);
  }
}

function conflict({ dataset: { href, tag } }, action, mayBeOwn, isBehind) {
  const refused = `Nothing was ${action === "Delete" ? "deleted" : "saved"}${mayBeOwn ? " this time" : ""}, because`;
  const cause = mayBeOwn ? ", probably as a result of your earlier attempt" : "";
  if (!href) return `${refused} this key already exists${cause}. To change it, find it in the list.`;
  if (isBehind) return `${refused} this key has changed${cause}. The page couldn't load its current value, so try again later.`;
  if (!tag) return `${refused} this key no longer exists. Save again to create it, without an expiry.`;
  const change = mayBeOwn ? `this key has changed${cause}` : "somebody else changed this key";
  return `${refused} ${change}. Its current value is shown above. ${action} again to go ahead, even if the value changes once more.`;
}

// Return an error's message followed by its hint, or undefined if the node sent no error.
function explain(error) {
  return error?.message && plain(error.hint ? `${error.message.replace(/\.$/, "")}. ${error.hint}` : error.message);
}

// Remove the backticks around a command or a name, but not those inside a quoted key.
const plain = (text) => text.replace(/(?<=^|[ (])`([^`]+)`/g, "$1");

function askForToken(said, why, retry) {
  keepToken("");
  const label = document.createElement("label");
  const input = Object.assign(document.createElement("input"), { type: "password", name: "token", autocomplete: "off" });
  label.append("Type a token that can write this key, and press Enter: ", input);
  say(said, why);
  said.append(label);
  input.focus();
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    retry();
  });
}

// The second half of a double click must not count as a second try after a conflict.
document.addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.matches(".write button")) event.preventDefault();
});

document.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = event.target;
  if (!form.classList.contains("write")) return search(form);
  const removes = event.submitter?.name === "delete";
  // A second try accepts any version, because a busy key changes before the user can click again.
  const repeats = offered.get(form) === (removes ? "Delete" : "Save");
  const tag = repeats ? "*" : form.dataset.draft ?? focused.get(form) ?? form.dataset.tag;
  if (!removes || confirm(`Delete ${named(form.closest(".entry"))} on all nodes?`)) save(form, removes, tag);
});

// Charts

const drawn = new Map();
// uPlot calls these functions whenever it draws, so the colors follow the color scheme.
const [ink, line, accent] = ["--soft", "--line", "--accent"].map((name) => () => getComputedStyle(document.body).getPropertyValue(name));

async function draw() {
  if (!at("charts")) return;
  const answer = await fetch(address(`gossip/history?kind=sample&limit=${60 * HOURS}`)).catch(() => null);
  const records = answer?.ok ? (await answer.json()).history.reverse() : [];
  if (records.length < 2) return;
  const times = records.map((record) => Date.parse(record.at) / 1_000);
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
      series: [{}, { label: unit, stroke: accent, width: 1.5, fill: () => `color-mix(in srgb, ${accent()} 12%, transparent)` }],
    };
    drawn.set(series, new uPlot(options, data, figure));
  }
}

function redraw() {
  for (const chart of drawn.values()) chart.setSize({ width: chart.root.parentElement.clientWidth, height: HEIGHT });
}
if (at("charts")) new ResizeObserver(redraw).observe(at("charts"));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);

prepare(document);
reach();
setTimeout(keepLooking, PAUSE);
window.addEventListener("load", draw);
function refresh() {
  if (document.hidden) return;
  look();
  draw();
}
setInterval(refresh, REDRAW);
document.addEventListener("visibilitychange", () => {
  if (at("banner").hidden) reach("still"); // A hidden tab isn't updated, so it must not say "Live".
  refresh();
});
