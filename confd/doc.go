// Package confd is a client and server for Ganeti's confd protocol, which serves facts about a cluster.
// A request and a reply are each one signed UDP datagram, and a client trusts an answer once enough
// candidates agree on it. It is compatible with Ganeti 3.0 in both directions, byte for byte where that
// matters. Other programs may import it; it needs only the standard library.
//
// A datagram is the four bytes of Magic and a JSON object:
//
//	member  type    in a request                    in a reply
//	msg     string  the inner message, as JSON      the same
//	salt    string  the sender's Unix time          the request's rsalt
//	hmac    string  HMAC-SHA1 over salt and msg, 40 hexadecimal digits
//
// The inner message of a request:
//
//	member    type                     meaning
//	protocol  number                   1; not checked
//	type      integer                  what is asked for: a Type
//	query     absent, null, string     its argument; the members of an object
//	          or object                are "0" link, "1" address, "2" list of
//	                                   addresses, "3" list of fields
//	rsalt     string                   comes back as the reply's salt
//
// The inner message of a reply:
//
//	member    type     meaning
//	protocol  integer  1; not checked
//	status    integer  0 good, 1 error
//	answer    any      of an error: a number or a text
//	serial    integer  version of the data; 0 for pings and errors
//
// The HMAC key is the whole content of a file. Anyone with it can query and forge answers. A request can
// be replayed within MaxSkew. docs/protocol/confd.md has the exchange, the answers and the limits.
//
// Client corresponds to Ganeti's ConfdClient, and Client.Query builds on it to wait for a quorum. Server
// answers from a Cluster, which ParseConfig builds from a config.data.
package confd
