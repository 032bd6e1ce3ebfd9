// Package audit is the tamper-evident Merkle log of orders, results, enrolments and refusals.
//
// A leaf is an encoded [auditpb.Record], hashed as in RFC 6962, section 2.1.
// The store keeps each leaf with its hash, and the tree nodes of level [NodeLevel] and higher;
// lower nodes are computed from the leaf hashes. After each batch of appended leaves the log key
// signs a [Checkpoint], which is a note (golang.org/x/mod/sumdb/note):
//
//	LOGID                                   the log, which belongs to a store
//	SIZE                                    leaves, decimal
//	ROOT                                    base64 of the 32 bytes of the tree hash
//	epoch N                                 grows by one with each recovery from a backup
//	                                        (an empty line)
//	— LOGID/OVERLORD KEYHASH-AND-SIGNATURE  Ed25519
//
// A site may prune closed jobs with their results, and the content of all records below an index.
// A later record with [auditpb.Pruned] names the job ids or the index. A pruned leaf is empty but
// keeps its hash, so the tree does not change. Checkpoints below the index may be missing.
//
// A minion remembers the newest checkpoint it saw (see [Memory]) and logs the calls it ran (see
// [FileLog]). [Verify] checks a whole log and names the first bad record.
//
// The package uses no SQL and no sockets; only FileLog touches files.
package audit
