// Calls the tools of an MCP server through an official client. Usage: node assistant.mjs NODE_MODULES CLIENT CONFIG
//
// CLIENT is sdk, client, or client-auto, which negotiates the newest revision. CONFIG is the JSON of dominion mcp setup.
// The first line of output has the revision and the tools. Each line of input is a tool call, and gets a line.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [modules, kind, config] = process.argv.slice(2);
const load = createRequire(`${modules}/`);
const isFirstSDK = kind === "sdk";
const { Client } = load(isFirstSDK ? "@modelcontextprotocol/sdk/client/index.js" : "@modelcontextprotocol/client");
const { StdioClientTransport } = load(
  isFirstSDK ? "@modelcontextprotocol/sdk/client/stdio.js" : "@modelcontextprotocol/client/stdio",
);

const options = kind === "client-auto" ? { versionNegotiation: { mode: "auto" } } : {};
const client = new Client({ name: "test", version: "1" }, options);
const transport = new StdioClientTransport(JSON.parse(config).mcpServers.dominion);
let revision;
if (isFirstSDK) {
  transport.setProtocolVersion = (version) => (revision = version);
}
await client.connect(transport);
revision ??= client.getNegotiatedProtocolVersion();

const { tools } = await client.listTools();
console.log(JSON.stringify({ revision, tools }));
for await (const line of createInterface({ input: process.stdin })) {
  const { id, params } = JSON.parse(line);
  console.log(JSON.stringify({ id, result: await client.callTool(params) }));
}
await client.close();
