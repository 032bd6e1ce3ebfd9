// Package overlord is the daemon that holds the machines' sessions, carries out orders, grants
// certificates, keeps the store and the audit log, and serves the API. This package starts and stops it,
// opens its ports and joins its parts. The parts are the packages below; DESIGN.md lists them.
package overlord
