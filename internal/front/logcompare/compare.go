package logcompare

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// maxDifferences limits the differences that are listed. The rest are only counted.
const maxDifferences = 1000

// Report is the outcome of comparing the minions' own logs with the overlord's.
type Report struct {
	Minions     int      `json:"minions"`     // minions whose signed logs were read
	Silent      string   `json:"silent"`      // folded; minions that are not connected
	Records     int      `json:"records"`     // minion records compared
	Older       int      `json:"older"`       // minion records whose orders the overlord's log has pruned
	Differences []string `json:"differences"` // readable descriptions; at most 1000

	Explained int       `json:"explained"`        // This counts the calls that a recovered restore has lost.
	Lost      []LostJob `json:"explained_calls"`  // These are the oldest 1000 of them.
	Earlier   int       `json:"earlier"`          // This counts the answers of machines that were replaced since.
	Replaced  string    `json:"earlier_machines"` // These are their names, folded.
	Subs      string    `json:"sub_overlords"`    // The machines below these were not compared; folded.

	Reverts []*Revert `json:"reverts"`            // Reverts are the explanations of operators that cover a difference.
	Gaps    []string  `json:"machines_with_gaps"` // Gaps names the machines that may have been reverted.

	denials int // So many of the differences are only refusals to show a log.
}

// String lists the differences, one per line, followed by the counts.
func (d *Report) String() string {
	var b strings.Builder
	for _, l := range d.Lost {
		b.WriteString(ui.EscapeLine(fmt.Sprintf("explained: %s ran %s by operator %s in job %s; a restore lost the %s",
			l.Machine, l.Method, l.Operator, l.Job, l.Lost)) + "\n")
	}
	for _, r := range d.Reverts {
		b.WriteString(ui.EscapeLine(r.String()) + "\n")
	}
	for _, l := range d.Differences {
		b.WriteString(ui.EscapeLine(l) + "\n")
	}
	fmt.Fprintf(&b, "%d records of %s compared", d.Records, phrase.Plural(d.Minions, "machine"))
	if d.Older > 0 {
		fmt.Fprintf(&b, "; %d are older than the overlord's oldest retained record", d.Older)
	}
	if d.Explained > 0 {
		fmt.Fprintf(&b, "; %d explained by a restore", d.Explained)
	}
	if d.Earlier > 0 {
		fmt.Fprintf(&b, "; %s from an earlier machine named %s",
			phrase.Plural(d.Earlier, "result"), ui.EscapeLine(d.Replaced))
	}
	if d.Silent != "" {
		b.WriteString("; not connected, so not compared: " + ui.EscapeLine(d.Silent))
	}
	b.WriteByte('\n')
	if d.Subs != "" {
		fmt.Fprintf(&b, "the machines below %s were not compared; for each of these sub-overlords run: "+
			"dominion audit verify --fleet --overlord ADDRESS\n", ui.EscapeLine(d.Subs))
	}
	return b.String()
}

// Compare reads the whole log, computes its root, and compares it with the minions' signed logs.
// before is the checkpoint verified earlier. Later answers may be missing from the minions' logs as read.
func Compare(ctx context.Context, conn *client.Conn, before audit.Checkpoint) (*Report, error) {
	cmp, left, err := compareLogs(ctx, conn, before, "", time.Time{})
	if err != nil {
		return nil, err
	}

	doc := &Report{
		Minions: len(cmp.logs), Silent: target.Fold(left.silent), Records: cmp.compared, Older: cmp.older,
		Differences: append([]string{}, cmp.differences...), Explained: cmp.explained,
		Lost: append([]LostJob{}, cmp.lost...), Replaced: target.Fold(slices.Sorted(maps.Keys(cmp.earlier))),
		Reverts: []*Revert{}, Gaps: []string{}, Subs: target.Fold(left.subs),
	}

	for _, l := range cmp.logs {
		if l.denied {
			doc.denials++
		}
		if l.hasGap {
			doc.Gaps = append(doc.Gaps, l.name)
		}
		used := slices.DeleteFunc(l.reverts, func(r *Revert) bool { return r.Answers == 0 })
		doc.Reverts = append(doc.Reverts, used...)
	}

	for _, n := range cmp.earlier {
		doc.Earlier += n
	}
	return doc, nil
}

// compareLogs returns the finished comparison, and what it has left out. only and since are for FindGap.
func compareLogs(
	ctx context.Context, conn *client.Conn, before audit.Checkpoint, only string, since time.Time,
) (_ *comparison, left omissions, _ error) {
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return nil, left, err
	}
	cmp, err := newComparison(status.GetName(), before.Size)
	if err != nil {
		return nil, left, err
	}
	defer cmp.close()
	logs, left, err := readMinionLogs(ctx, conn, only, cmp.page)
	if err != nil {
		return nil, left, err
	}
	dir, err := client.ContextsDir()
	if err != nil {
		return nil, left, err
	}
	// Fetch a new head, which covers every order that the minions have reported.
	head, _, err := conn.AuditHead(ctx, dir)
	if err != nil {
		return nil, left, err
	}
	if cmp.excuses.root, err = conn.Root(); err != nil {
		return nil, left, err
	}
	cmp.excuses.logID = head.LogID
	for _, l := range logs {
		cmp.minion(l)
	}

	take := func(index int64, r *audit.Record) {
		if r.GetTimeMs() < since.UnixMilli() {
			cmp.reverts.first = index + 1
		}
		cmp.record(index, r)
	}
	if err := readLog(ctx, conn, head, take, cmp.checkRoot); err != nil {
		return nil, left, err
	}
	return cmp, left, cmp.end()
}

// emptyRecords tracks the records without content. Pruning empties long runs of them, and a redaction single ones.
type emptyRecords struct {
	runs      [][2]int64 // These hold the first and the last index of each run.
	explained []int64    // A redaction accounts for these.
}

func (e *emptyRecords) add(index int64) {
	if n := len(e.runs); n > 0 && e.runs[n-1][1] == index-1 {
		e.runs[n-1][1] = index
	} else {
		e.runs = append(e.runs, [2]int64{index, index})
	}
}

// lastUnexplained returns the last empty record that no redaction accounts for, or -1.
func (e *emptyRecords) lastUnexplained() int64 {
	slices.Sort(e.explained)
	for _, run := range slices.Backward(e.runs) {
		for index := run[1]; index >= run[0]; index-- {
			if _, found := slices.BinarySearch(e.explained, index); !found {
				return index
			}
		}
	}
	return -1
}

// readLog reads the records that a checkpoint covers, and verifies them against its root. grown gets the tree after
// each record, also after one without content.
func readLog(
	ctx context.Context, conn *client.Conn, head audit.Checkpoint,
	take func(index int64, r *audit.Record), grown func(*audit.Tree),
) error {
	ctx, cancel := context.WithCancel(ctx) // ends the stream on return
	defer cancel()
	stream, err := conn.Audit.List(ctx, &apipb.AuditListRequest{Limit: uint64(head.Size)})
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	var (
		tree   audit.Tree
		hashes []audit.Hash
		empty  emptyRecords
		below  int64 // later records account for removed content below this index
	)
	for tree.Size() < head.Size && stream.Receive() {
		m := stream.Msg()
		index := tree.Size()
		if m.GetIndex() != uint64(index) {
			return fmt.Errorf("the overlord's log does not verify: record %d is missing", index)
		}
		if h := m.GetLeafHash(); len(m.GetBody()) == 0 && len(h) == len(audit.Hash{}) {
			hashes = tree.Append(hashes[:0], audit.Hash(h))
			empty.add(index)
			grown(&tree)
			continue
		}
		r, err := audit.Decode(m.GetBody())
		if err != nil {
			return fmt.Errorf("record %d does not verify: %v", index, err)
		}
		if redacted, _, ok := audit.RedactedRecord(r); ok {
			empty.explained = append(empty.explained, redacted)
		}
		below = max(below, int64(min(r.GetPruned().GetRecords(), uint64(index))))
		hashes = tree.Append(hashes[:0], audit.LeafHash(m.GetBody()))
		take(index, r)
		grown(&tree)
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("read the audit log: %w", err)
	}
	if tree.Size() != head.Size || tree.Root() != head.Root {
		return fmt.Errorf(
			"the overlord's log does not verify: its %d records do not match the %d records of its signed checkpoint",
			tree.Size(), head.Size)
	}
	if emptied := empty.lastUnexplained() + 1; emptied > below {
		// Content removed during the read is logged after head, in a record that is not verified yet.
		if d, err := FindRemoval(ctx, conn, uint64(emptied-1)); err != nil {
			return err
		} else if d != nil && d.Index >= uint64(head.Size) {
			return call.Errorf(call.Busy, "the content of old records was removed during the verification; run it "+
				"again")
		}
		return fmt.Errorf("record %d does not verify: its content was removed, but the removal was not recorded",
			emptied-1)
	}
	return nil
}

// CountRefusals returns how many machines refused to show their logs, or 0 if there are other differences too.
func (d *Report) CountRefusals() int {
	if d.denials != len(d.Differences) || d.denials >= maxDifferences {
		return 0
	}
	return d.denials
}

// FindRemoval finds the record that logs the removal of another record's content, or returns nil.
func FindRemoval(ctx context.Context, conn *client.Conn, index uint64) (*document.Record, error) {
	redaction := &apipb.AuditListRequest{From: index + 1, Action: audit.ActionRedact, Subject: strconv.FormatUint(index, 10)}
	if d, err := firstRecord(ctx, conn, redaction, func(d document.Record) bool { return d.Detail != "" }); d != nil || err != nil {
		return d, err
	}
	pruning := &apipb.AuditListRequest{From: index + 1, Action: audit.ActionPrunedRecords}
	return firstRecord(ctx, conn, pruning, func(d document.Record) bool { return d.Pruned != nil && d.Pruned.Records > index })
}

// firstRecord returns the first listed record that fits, or nil.
func firstRecord(ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest, fits func(document.Record) bool) (*document.Record, error) {
	ctx, cancel := context.WithCancel(ctx) // ends the stream on return
	defer cancel()
	stream, err := conn.Audit.List(ctx, req)
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // it was read as far as needed
	for stream.Receive() {
		if d := document.RecordOf(stream.Msg()); fits(d) {
			return &d, nil
		}
	}
	if err := stream.Err(); err != nil {
		return nil, fmt.Errorf("read the audit log: %w", err)
	}
	return nil, nil
}
