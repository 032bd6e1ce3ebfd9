// Package funcd is the Func face of a minion: XML-RPC over HTTP and mutual TLS, for the programs of sites
// that ran Func. docs/migrate/func.md is for their users.
//
// The parts, from the inside out:
//
//   - access lists in Func's format say which certificate may call what (acl.go, acldir.go, glob.go);
//   - modules either have Func's names and shapes (shape.go, package modules) or come from the minion's
//     table and take their fields by position (native.go); catalogue.go and system.go list both;
//   - signed orders reach the former through one extra module (orders.go);
//   - a dispatcher authorises, records and runs one call (dispatch.go), guarded by facts (facts.go), in
//     the background (jobs.go), or as part of a multicall (system.go);
//   - a Server wraps it in HTTP (server.go).
//
// The caller is identified by the request's connection and passed on as a value. The only state between
// calls is the jobs, each of which belongs to one identity.
package funcd
