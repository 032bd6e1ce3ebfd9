package cli

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/target"
)

// maxDifferences is how many are listed; more are only counted.
const maxDifferences = 1000

// fleetDoc is how the minions' own logs compare with the overlord's.
type fleetDoc struct {
	Minions     int      `json:"minions"`     // whose signed logs were read
	Silent      string   `json:"silent"`      // folded; those that are not connected
	Records     int      `json:"records"`     // of the minions, compared
	Older       int      `json:"older"`       // of the minions, about orders whose content the overlord's log does not keep any more
	Differences []string `json:"differences"` // what does not fit, for people; at most 1000
}

// String shows the differences, one on a line, then the account.
func (d *fleetDoc) String() string {
	var b strings.Builder
	for _, l := range d.Differences {
		b.WriteString(EscapeLine(l) + "\n")
	}
	fmt.Fprintf(&b, "%d records of %s compared", d.Records, Plural(d.Minions, "minion"))
	if d.Older > 0 {
		fmt.Fprintf(&b, "; %d are older than what the overlord's log keeps", d.Older)
	}
	if d.Silent != "" {
		b.WriteString("; not connected, so not compared: " + EscapeLine(d.Silent))
	}
	b.WriteByte('\n')
	return b.String()
}

// verifyFleet reads the whole log, computes its root, and holds what the
// minions signed against it. before is the head that was checked first: jobs
// ordered later may not be in every minion's log yet.
func (a *App) verifyFleet(ctx context.Context, conn *client.Conn, before audit.Checkpoint) (*fleetDoc, error) {
	status, err := conn.Fleet.Status(ctx, connect.NewRequest(&apipb.StatusRequest{}))
	if err != nil {
		return nil, err
	}
	cmp, err := newComparison(status.Msg.GetName(), before.Size)
	if err != nil {
		return nil, err
	}
	defer cmp.close()
	logs, silent, err := readMinionLogs(ctx, conn, cmp.page)
	if err != nil {
		return nil, err
	}
	dir, err := client.ContextsDir()
	if err != nil {
		return nil, err
	}
	// The head again: everything the minions told was ordered before it.
	head, _, err := conn.AuditHead(ctx, dir)
	if err != nil {
		return nil, err
	}
	for _, l := range logs {
		cmp.minion(l)
	}
	if err := readLog(ctx, conn, head, cmp.record); err != nil {
		return nil, err
	}
	if err := cmp.end(); err != nil {
		return nil, err
	}
	return &fleetDoc{Minions: len(logs), Silent: target.Fold(silent), Records: cmp.compared, Older: cmp.older, Differences: append([]string{}, cmp.differences...)}, nil
}

// readLog reads the records under a checkpoint and checks that they are those
// that it signs.
func readLog(ctx context.Context, conn *client.Conn, head audit.Checkpoint, take func(index int64, r *audit.Record)) error {
	ctx, cancel := context.WithCancel(ctx) // ends the stream with us
	defer cancel()
	stream, err := conn.Audit.List(ctx, connect.NewRequest(&apipb.AuditListRequest{Limit: uint64(head.Size)}))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // it was read to its end, or is given up
	var (
		tree    audit.Tree
		hashes  []audit.Hash
		emptied int64 // one more than the index of the last record without content
		below   int64 // where such records end, as later ones say
	)
	for tree.Size() < head.Size && stream.Receive() {
		m := stream.Msg()
		index := tree.Size()
		if m.GetIndex() != uint64(index) {
			return ExitWith(ExitFailed, fmt.Sprintf("the overlord's log does not hold: record %d is missing", index))
		}
		if h := m.GetLeafHash(); len(m.GetBody()) == 0 && len(h) == len(audit.Hash{}) {
			hashes, emptied = tree.Append(hashes[:0], audit.Hash(h)), index+1
			continue
		}
		r, err := audit.Decode(m.GetBody())
		if err != nil {
			return ExitWith(ExitFailed, fmt.Sprintf("record %d does not hold: %v", index, err))
		}
		below = max(below, int64(min(r.GetPruned().GetRecords(), uint64(index))))
		hashes = tree.Append(hashes[:0], audit.LeafHash(m.GetBody()))
		take(index, r)
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("read the audit log: %w", err)
	}
	if tree.Size() != head.Size || tree.Root() != head.Root {
		return ExitWith(ExitFailed, fmt.Sprintf(
			"the overlord's log does not hold: its %d records are not the %d that its checkpoint signs", tree.Size(), head.Size))
	}
	if emptied > below {
		// What goes while we read is explained by a record after head, which is not verified yet.
		if d, err := removal(ctx, conn, uint64(emptied-1)); err != nil {
			return err
		} else if d != nil && d.Index >= uint64(head.Size) {
			return call.Errorf(call.Busy, "the content of old records was removed meanwhile; verify again")
		}
		return ExitWith(ExitFailed, fmt.Sprintf("record %d does not hold: its content was removed, and no record says so", emptied-1))
	}
	return nil
}
