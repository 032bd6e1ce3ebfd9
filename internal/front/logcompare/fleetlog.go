package logcompare

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/ui"
	"dominion/internal/minion"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/target"
)

const (
	logPage  = 1000    // records requested from one machine at a time
	maxLog   = 1 << 20 // records read per machine, so that no machine can keep us reading for ever
	logBatch = 200     // machines per order, so that their pages fit into a job's stored output
)

// minionLog is the state of reading one machine's own signed log.
type minionLog struct {
	name    string
	id      string           // of the log
	key     *ecdsa.PublicKey // of the machine's certificate
	tree    audit.Tree       // of the records read
	started bool             // a page has been read
	first   int64            // index of the oldest record that the machine keeps
	next    int64            // index of the next record to read
	done    bool
	problem string // why the log could not be read to its end
	denied  bool   // The machine has refused to show it.
	number  int    // position among the compared logs
	records int64  // records read
	oldest  int64  // time of the oldest record, in Unix milliseconds
	hashes  []hashPage
	sink    pageSink

	reverts   []*Revert
	funcCalls []forgotten // funcCalls wait until the explanations are verified.
	hasGap    bool        // hasGap means that it lacks answers which nobody has explained.
}

// pageSink receives a page of a machine's log, encoded and decoded. from is the first record's index.
type pageSink func(l *minionLog, from int64, leaves [][]byte, records []*audit.MinionRecord)

// readMinionLogs reads the log of every connected machine and passes each page to sink. It checks each log
// against the machine's key, and the machine's certificate against the root. If only is set, it reads that machine.
func readMinionLogs(
	ctx context.Context, conn *client.Conn, only string, sink pageSink,
) (logs []*minionLog, left omissions, err error) {
	root, err := conn.Root()
	if err != nil {
		return nil, left, err
	}
	trust, err := pki.NewTrust(root)
	if err != nil {
		return nil, left, err
	}
	resp, err := conn.Fleet.Minions(ctx, &apipb.MinionsRequest{Certs: true})
	if err != nil {
		return nil, left, err
	}
	for _, m := range resp.GetMinions() {
		if only != "" && m.GetName() != only {
			continue
		}
		if m.GetOverlord() {
			left.subs = append(left.subs, m.GetName())
		}
		if !m.GetConnected() {
			left.silent = append(left.silent, m.GetName())
			continue
		}
		l := &minionLog{name: m.GetName(), number: len(logs), sink: sink}
		if l.key, err = minionKey(trust, m); err != nil {
			l.problem, l.done = err.Error(), true
		}
		logs = append(logs, l)
	}
	for batch := range slices.Chunk(logs, logBatch) {
		if err := readBatch(ctx, conn, batch); err != nil {
			return nil, left, err
		}
	}
	return logs, left, nil
}

// omissions has the machines that a comparison does not cover.
type omissions struct {
	silent []string // silent has the machines that are offline.
	subs   []string // subs has the sub-overlords, whose machines are left out.
}

// minionKey verifies a machine's certificate and returns its key.
func minionKey(trust *pki.Trust, m *apipb.Minion) (*ecdsa.PublicKey, error) {
	var chain []*x509.Certificate
	for _, der := range m.GetChain() {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("its certificate cannot be read: %w", err)
		}
		chain = append(chain, c)
	}
	v, err := trust.Verify(chain, time.Now())
	if err != nil {
		return nil, fmt.Errorf("its certificate does not verify: %w", err)
	}
	key, ok := v.Leaf.PublicKey.(*ecdsa.PublicKey)
	want := pki.Identity{Role: pki.Minion, Name: m.GetName()}
	if m.GetOverlord() { // a sub-overlord's agent uses the overlord certificate
		want.Role = pki.Overlord
	}
	if v.Identity != want || !ok {
		return nil, fmt.Errorf("the certificate that the overlord presented for it belongs to %s", v.Identity)
	}
	return key, nil
}

// readBatch reads pages until each machine's log is complete or has failed.
func readBatch(ctx context.Context, conn *client.Conn, batch []*minionLog) error {
	for {
		byNext := make(map[int64][]*minionLog)
		for _, l := range batch {
			if !l.done {
				byNext[l.next] = append(byNext[l.next], l)
			}
		}
		if len(byNext) == 0 {
			return nil
		}
		for from, logs := range byNext {
			if err := readPages(ctx, conn, from, logs); err != nil {
				return err
			}
		}
	}
}

// readPages requests the same page from several machines.
func readPages(ctx context.Context, conn *client.Conn, from int64, logs []*minionLog) error {
	byName := make(map[string]*minionLog, len(logs))
	names := make([]string, 0, len(logs))
	for _, l := range logs {
		byName[l.name] = l
		names = append(names, l.name)
	}
	c, err := conn.Target(target.Fold(names), client.Options{Direct: true})
	if err != nil {
		return err
	}
	job, err := c.Call(ctx, "agent.log", map[string]any{"from": from, "limit": logPage})
	if err != nil {
		return fmt.Errorf("read the machines' logs: %w", err)
	}
	defer job.Close()
	for r, err := range job.Results() {
		if err != nil {
			return fmt.Errorf("read the machines' logs: %w", err)
		}
		l := byName[r.Machine]
		if l == nil {
			return call.Errorf(call.Internal, "unexpected response from %q, which was not queried", r.Machine)
		}
		delete(byName, r.Machine)
		if err := l.take(r); err != nil {
			l.done, l.problem, l.denied = true, err.Error(), r.Code == call.Denied
		}
	}
	return nil
}

// take verifies one page and adds it to the log.
func (l *minionLog) take(r call.Result) error {
	if r.Code != call.OK {
		return fmt.Errorf("its log could not be retrieved: %s", ui.EscapeLine(phrase.Reason(r.Code, r.Detail)))
	}
	var out minion.LogOut
	if err := json.Unmarshal(r.Output, &out); err != nil || r.Cut > 0 {
		return fmt.Errorf("its log cannot be read (%d bytes were truncated): %v", r.Cut, err)
	}
	signed, err := out.SignedHead()
	if err != nil {
		return err
	}
	head, err := signed.Open(l.key)
	if err != nil {
		return fmt.Errorf("its log is not signed by its key: %w", err)
	}
	l.id = head.LogID
	page, err := out.Page()
	if err != nil {
		return err
	}
	if l.started && page.From != l.next {
		return fmt.Errorf("its log lost records while it was read: record %d follows %d", page.From, l.next)
	}
	if err := page.Check(&l.tree); err != nil {
		return fmt.Errorf("its log does not verify: %w", err)
	}
	if !l.started {
		l.started, l.first = true, page.From
	}
	if err := l.keep(page.From, page.Leaves); err != nil {
		return err
	}
	l.next = l.tree.Size()
	switch {
	case l.next == head.Size && l.tree.Root() != head.Root:
		return fmt.Errorf("its log does not verify: the root hash of its %d records differs from the signed hash",
			head.Size)
	case l.next > head.Size, l.next < head.Size && len(page.Leaves) == 0:
		return fmt.Errorf("its log does not verify: it has %d records, but its signed checkpoint covers %d",
			l.next, head.Size)
	}
	l.done = l.next == head.Size
	if !l.done && l.records >= maxLog {
		return fmt.Errorf("its log has more than %d records; the rest was not compared", maxLog)
	}
	return nil
}

// keep decodes the records of a page and passes them to the sink.
func (l *minionLog) keep(from int64, leaves [][]byte) error {
	records := make([]*audit.MinionRecord, 0, len(leaves))
	defer func() { l.sink(l, from, leaves[:len(records)], records) }()
	for i, leaf := range leaves {
		r, err := audit.DecodeMinion(leaf)
		if err != nil {
			return fmt.Errorf("record %d of its log: %w", from+int64(i), err)
		}
		if l.records == 0 || r.GetTimeMs() < l.oldest {
			l.oldest = r.GetTimeMs()
		}
		l.records++
		records = append(records, r)
	}
	return nil
}

// since returns the time of the oldest record, or false if the log is empty. The log cannot vouch for
// anything earlier.
func (l *minionLog) since() (time.Time, bool) {
	return time.UnixMilli(l.oldest), l.records > 0
}
