// Package assistant serves the Model Context Protocol. Its tools read the fleet and propose orders, which people
// approve; see docs/daily/assistant.md.
//
// The package is no security boundary: an assistant with a shell can use the login without it. The policy and the
// roster are the boundary, and the server only refuses to work with a login that they do not limit enough. It checks
// that for each tool call, on a new connection, so it remembers nothing that could become outdated.
package assistant
