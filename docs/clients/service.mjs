// An example pricing service. docs/clients/nodejs.md explains how to run it.
import { EventSource } from "eventsource";

const { GOSSIP_URL = "http://localhost:3001", GOSSIP_TOKEN } = process.env;
const auth = GOSSIP_TOKEN ? { Authorization: `Bearer ${GOSSIP_TOKEN}` } : {};

async function call(method, path, body) {
  try {
    const response = await fetch(GOSSIP_URL + path, {
      method,
      headers: { ...auth, "Content-Type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(5000),
    });
    const result = await response.json();
    if (!response.ok) throw new Error(result.message);
  } catch (error) {
    console.error(`${method} ${path}: ${error.message}`);
  }
}

// Open an event stream, and reopen it if no event arrives for 15 seconds.
//
// `EventSource` reconnects by itself when a connection closes, but that isn't enough.
// It gives up after an HTTP error status, and it doesn't notice when an open connection
// stops delivering data. We therefore ask the node to send a `heartbeat` event whenever
// five seconds pass without any other event.
function follow(path, handlers) {
  const source = new EventSource(`${GOSSIP_URL}${path}&beats=true&heartbeat=5`, {
    fetch: (url, init) => fetch(url, { ...init, headers: { ...init.headers, ...auth } }),
  });
  const silence = setTimeout(() => {
    source.close();
    follow(path, handlers);
  }, 15000);
  source.onerror = (error) => console.error(`${path}: ${error.message ?? "closed"}`);
  const all = { heartbeat() {}, end: ({ message }) => console.error(message), ...handlers };
  for (const [name, handle] of Object.entries(all)) {
    source.addEventListener(name, (event) => {
      silence.refresh();
      handle(JSON.parse(event.data));
    });
  }
}

// Queries read `prices`, and events update `next`.
// After the `synced` event, both variables refer to the same map.
// A query therefore never sees a half-filled map.
let prices, next;
follow("/gossip/events?current=true&prefix=prices/&types=data_set,data_deleted", {
  hello({ resumed }) {
    // Unless it resumes the previous connection, the node sends all the existing keys.
    if (!resumed) next = new Map();
  },
  data_set: ({ key, value }) => next.set(key, value),
  data_deleted: ({ key }) => next.delete(key),
  synced() {
    prices = next;
    console.log(`synced ${prices.size} prices`);
  },
});

// Answer queries for prices. Unlike an ordinary message, a query has a `reply` field.
follow("/gossip/messages?prefix=price", {
  hello: () => console.log("listening"),
  message({ topic, value, from, reply }) {
    if (topic !== "price" || !reply || !prices) return;
    const price = prices.get(`prices/${value}`) ?? null;
    call("POST", "/gossip/messages", { topic: reply, value: price, to: from });
  },
});

// Once the prices are loaded, keep renewing the tag. If the service crashes, the tag
// expires.
setInterval(() => prices && call("PUT", "/gossip/tags/role?ttl=10", "pricing"), 2000);
