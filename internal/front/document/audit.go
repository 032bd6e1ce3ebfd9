package document

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/text/phrase"
)

// Record is the JSON form of an audit record. Leaf holds the hashed bytes; the other fields are decoded
// for readers.
type Record struct {
	Index    uint64       `json:"index"`
	Time     *time.Time   `json:"time,omitempty"`
	Actor    string       `json:"actor,omitempty"`
	Action   string       `json:"action,omitempty"`
	Subject  string       `json:"subject,omitempty"`
	Detail   string       `json:"detail,omitempty"`
	Digest   string       `json:"digest,omitempty"` // hex SHA-256
	Order    *Order       `json:"order,omitempty"`
	Results  *ResultGroup `json:"results,omitempty"`
	Problem  string       `json:"problem,omitempty"` // why the leaf cannot be read
	Pruned   *Pruned      `json:"pruned,omitempty"`  // set if this record logs the removal of others
	Removed  uint64       `json:"removed,omitempty"` // the number of records, starting at Index, whose content was removed
	Leaf     []byte       `json:"leaf"`
	LeafHash string       `json:"leaf_hash"`      // hex
	Line     string       `json:"line,omitempty"` // the order's readable line, secrets masked
	Comment  string       `json:"comment,omitempty"`
	Note     []byte       `json:"note,omitempty"`        // Line and Comment with their salt, which Digest covers
	Address  string       `json:"address,omitempty"`     // where an operator's order came from
	Redacted int64        `json:"redacted_by,omitempty"` // index of the record that removed them
	Proof    *Proof       `json:"proof,omitempty"`       // only on request
}

// Proof shows that a signed checkpoint covers a record. It has been checked.
type Proof struct {
	LogID  string   `json:"log_id"`
	Size   int64    `json:"size"`   // It counts the records of the checkpoint.
	Root   string   `json:"root"`   // It is in hex, as the hashes are.
	Hashes []string `json:"hashes"` // They lead from the record to the root.
}

// Pruned lists the content that was removed by age or size.
type Pruned struct {
	Jobs    []string   `json:"jobs,omitempty"`
	Records uint64     `json:"records,omitempty"` // records below this index lost their content
	Until   *time.Time `json:"until,omitempty"`   // time of the newest of them
}

// Order is what an operator signed.
type Order struct {
	Job        string     `json:"job"`
	Method     string     `json:"method"`
	Machines   int        `json:"machines"`
	Names      string     `json:"names"`
	Unknown    string     `json:"unknown,omitempty"`
	Reach      string     `json:"reach,omitempty"` // in a delegation, the part of Names that this overlord had to reach
	IssuedAt   time.Time  `json:"issued_at"`
	Expiry     time.Time  `json:"expiry"`
	ArgsDigest string     `json:"args_digest"`      // hex
	Starts     *time.Time `json:"starts,omitempty"` // of an order with --at
}

// ResultGroup is one group of equal results.
type ResultGroup struct {
	Job    string `json:"job"`
	Group  uint64 `json:"group"`
	Names  string `json:"names"`
	Status string `json:"status"`
	Reason string `json:"reason"`
	Output string `json:"output_sha256"` // hex, as the machines sent it
	Stored string `json:"stored_sha256"` // hex, as it is kept
	Code   string `json:"code,omitempty"`
}

// RecordOf decodes a record, and checks its readable line. A damaged record has a Problem.
func RecordOf(r *apipb.AuditRecord) Record {
	doc := Record{Index: r.GetIndex(), Leaf: r.GetBody(), LeafHash: hex.EncodeToString(r.GetLeafHash())}
	if len(r.GetBody()) == 0 {
		doc.Removed = max(r.GetFolded(), 1)
		return doc
	}
	rec, err := audit.Decode(r.GetBody())
	if err != nil {
		doc.Problem = err.Error()
		return doc
	}
	doc.Time, doc.Actor, doc.Action = TimeOfMs(rec.GetTimeMs()), rec.GetActor(), rec.GetAction()
	doc.Subject = rec.GetSubject()
	doc.Digest = hex.EncodeToString(rec.GetDigest())
	doc.Order, doc.Results = orderOf(rec.GetOrder()), resultGroupOf(rec.GetResults())
	doc.Detail, doc.Address = audit.SplitAddress(rec)
	doc.Pruned = prunedOf(rec.GetPruned())
	note := audit.Note(r.GetNote())
	switch by, redacted := note.Redacted(); {
	case len(note) == 0:
	case redacted:
		doc.Redacted = by
	case !bytes.Equal(note.Digest(), rec.GetDigest()):
		doc.Problem = "its recorded command line was altered"
	default:
		doc.Note = note
		doc.Line, doc.Comment = note.Text()
	}
	return doc
}

func prunedOf(p *auditpb.Pruned) *Pruned {
	if p == nil {
		return nil
	}
	d := &Pruned{Records: p.GetRecords(), Until: TimeOfMs(p.GetUntilMs())}
	for id := range slices.Chunk(p.GetJobs(), len(call.JobID{})) {
		d.Jobs = append(d.Jobs, JobText(id))
	}
	return d
}

func orderOf(p *auditpb.Order) *Order {
	if p == nil {
		return nil
	}
	d := &Order{Names: p.GetNames(), Unknown: p.GetUnknown(), Reach: p.GetReach()}
	o, err := call.ParseOrder(p.GetOrder())
	if err != nil {
		d.Method = err.Error()
		return d
	}
	d.Job, d.Method, d.Machines, d.ArgsDigest = o.Job.String(), o.Method, o.Count, hex.EncodeToString(o.ArgsDigest[:])
	d.IssuedAt, d.Expiry = o.IssuedAt.UTC(), o.Expiry.UTC()
	if o.Timed() {
		d.Starts = Time(o.NotBefore)
	}
	return d
}

func resultGroupOf(p *auditpb.Results) *ResultGroup {
	if p == nil {
		return nil
	}
	return &ResultGroup{
		Job: JobText(p.GetJob()), Group: p.GetGroup(), Names: p.GetNames(), Status: call.Status(p.GetStatus()).String(),
		Reason: phrase.Reason(call.Code(p.GetCode()), p.GetDetail()), Output: hex.EncodeToString(p.GetOutputSha256()), Stored: hex.EncodeToString(p.GetStoredSha256()),
		Code: NameCode(call.Code(p.GetCode())),
	}
}

// JobText returns a job's id as text, or hex digits if b is no id.
func JobText(b []byte) string {
	var id call.JobID
	if copy(id[:], b) != len(id) || len(b) != len(id) {
		return hex.EncodeToString(b)
	}
	return id.String()
}

// Redaction is the outcome of audit redact.
type Redaction struct {
	Record      uint64   `json:"redacted"`
	Details     uint64   `json:"details"`
	OutputBytes uint64   `json:"output_bytes"`
	Files       uint64   `json:"files"`
	Open        bool     `json:"open"`
	NotReached  []string `json:"not_reached"`
}

// Verification is the JSON outcome of audit verify.
type Verification struct {
	OK      bool   `json:"ok"`
	Records uint64 `json:"records"`              // checked
	Pruned  uint64 `json:"pruned,omitempty"`     // records that have only their hash left
	LogID   string `json:"log_id,omitempty"`     // of the checkpoint
	Epoch   uint64 `json:"epoch"`                // grows with each recovery
	Size    int64  `json:"size"`                 // of the checkpoint
	Root    string `json:"root,omitempty"`       // hex
	Before  int64  `json:"seen_before"`          // size of the last checkpoint seen here, or 0
	Index   *int64 `json:"index,omitempty"`      // of the first bad record
	Problem string `json:"problem,omitempty"`    // what is wrong with it
	Head    string `json:"head_error,omitempty"` // why the checkpoint was refused
}

// Verdict returns the outcome as a sentence.
func (d Verification) Verdict() string {
	switch {
	case d.Index != nil:
		return fmt.Sprintf("record %d does not verify: %s", *d.Index, d.Problem)
	case d.Problem != "":
		return "the audit log does not verify: " + d.Problem
	case d.Head != "":
		return "the overlord's checkpoint was rejected: " + d.Head
	}
	seen, pruned := "seen for the first time", ""
	if d.Before > 0 {
		seen = fmt.Sprintf("continues the %d records seen before", d.Before)
	}
	if d.Pruned > 0 {
		pruned = fmt.Sprintf(", %d of them only as hashes", d.Pruned)
	}
	return fmt.Sprintf("%d records verified%s; checkpoint of log %s, epoch %d, %d records, %s",
		d.Records, pruned, d.LogID, d.Epoch, d.Size, seen)
}
