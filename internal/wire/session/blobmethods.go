package session

// MethodBlob asks an overlord for the bytes of a file by digest. The minion's side sends BlobArgs. The
// answer is a stream named BlobStream, then a result without output. See Session.Pull.
const MethodBlob = "session.blob"

// BlobStream is the name of that stream.
const BlobStream = "blob"

// BlobArgs names a file and the offset from which to send it.
type BlobArgs struct {
	Digest string `json:"digest"`           // "sha256:…"
	Offset int64  `json:"offset,omitempty"` // bytes
	// Job is the order that names the digest; empty for a file from MethodProvisionFile.
	Job string `json:"job,omitempty"` // call.JobID.String
	// More has the digests of further files, whose bytes follow in the same stream.
	More []string `json:"more,omitempty"`
}

// MethodProvisionFile asks the parent overlord, by path, for a file that is served to nodes. A
// sub-overlord sends ProvisionFileArgs and gets ProvisionFileResult or call.NotFound. For some time
// afterwards it can fetch the bytes with MethodBlob.
const MethodProvisionFile = "session.provisionfile"

// MaxProvisionPath is the maximum length of such a path in bytes.
const MaxProvisionPath = 4096

// ProvisionFileArgs asks for a file below the directory of files.
type ProvisionFileArgs struct {
	Path string `json:"path"`           // slash-separated, relative
	Hops int    `json:"hops,omitempty"` // overlords that have passed it on; at most call.MaxHops
}

// ProvisionFileResult describes a file.
type ProvisionFileResult struct {
	Digest  string `json:"digest"`             // "sha256:…"
	Size    int64  `json:"size"`               // bytes
	MtimeMs int64  `json:"mtime_ms,omitempty"` // Unix time; 0: not known
}
