// An example of typed requests. docs/clients/nodejs.md explains how to generate `gossip.d.ts`.
//
// The code uses top-level `await`, so set `"type": "module"` in your `package.json`. Then compile
// and run the program:
//
//     npx tsc --strict --module nodenext --target es2022 client.ts
//     node client.js
//
// With the pricing service running, the program prints the price, the role of each matching node,
// and the number of messages that it sent:
//
//     3 [ 'pricing' ] 1
import createClient from "openapi-fetch";
import type { components, paths } from "./gossip.js";

const node = createClient<paths>({ baseUrl: "http://localhost:3001" });

const read = await node.GET("/gossip/data/{key}", { params: { path: { key: "prices/tea" } } });
const members = await node.GET("/gossip/peers", { params: { query: { tag: ["role=pricing"] } } });
const send = await node.POST("/gossip/messages", { body: { topic: "news", value: 1 } });
console.log(read.data?.data, members.data?.peers.map((peer) => peer.tags.role), send.data?.sent);

// `components["schemas"]` has a type for each kind of event stream: `ChangeEvents`,
// `MessageEvents` and `ReplyEvents`. Queries are described under the path `/gossip/messages/`, with
// a trailing slash, so use that path to send one.
type Changes = components["schemas"]["ChangeEvents"];
export const onSet = ({ key, version }: Changes["data_set"]) => console.log(key, version);
