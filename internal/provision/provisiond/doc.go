// Package provisiond is the client on a provisioned node. It asks an overlord for this node's script in a
// state, runs the script if it arrived complete, and reports the result.
//
//	provisiond [options] SERVER[,SERVER...] STATE [ARG...]
//
// The protocol is provision/1, HTTPS on the overlord's port 51235. The client trusts a server with an
// overlord's certificate directly under the pinned root. In state init it ignores validity dates, as
// enrolment does, because a booting machine's clock may be wrong. The node presents its boot nonce in
// init, and its minion's certificate in every other state.
//
//	POST /provision/v1/script   JSON {hwaddr, state, args, nonce}   the script
//	POST /provision/v1/join     JSON {hwaddr, nonce}                token, pin, overlords, name; in init
//	POST /provision/v1/result   JSON {hwaddr, state, nonce, digest, exit, took_ms, detail}
//	GET  /provision/v1/files/   with Range                          files, for getfile
//
// No line of a script runs unless the reply has status 200 and matches its Content-Length and the SHA-256
// in its Digest header ("sha-256=BASE64").
//
// The kernel's command line holds:
//
//	dominion.pin=sha256:…     the root's pin
//	dominion.server=A[,B]     the overlords; the SERVER "-" means these
//	dominion.nonce=TEXT       of this boot, for state init
//	dominion.mac=MAC          of the interface that booted
//
// A shell reads the script from its standard input. It has provisiond's working directory and environment,
// plus:
//
//	PATH              begins with a directory that holds getfile and vnfs-unpack
//	DOMINION_SESSION  what getfile needs to know, a file of mode 0600
//	DOMINION_JOIN     in init: a file of mode 0600 for the minion that enrols
//
// These files are removed when the script ends. DOMINION_JOIN has these lines, which a shell can read with
// "." and systemd as an EnvironmentFile:
//
//	DOMINION_NAME=n0001
//	DOMINION_PIN=sha256:…
//	DOMINION_OVERLORDS=192.0.2.1:51235
//	DOMINION_TOKEN=…
//	DOMINION_ROSTER=sha256:…   only if the fleet has a roster
//
// The exit status follows the old provisiond, not dominion. It is the script's own, or 128 plus the signal
// that killed its shell. It is 255 if no server sent a complete script, and 1 for wrong usage or if no
// SERVER can be resolved.
package provisiond
