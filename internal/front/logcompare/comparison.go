package logcompare

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/target"
)

// comparison joins the minions' records with the overlord's, by job and machine. It spools the records
// until all logs have been read, then compares a few jobs at a time.
type comparison struct {
	overlord string // only the minions' records about this overlord are compared
	settled  int64  // The records below this index were written before the minions were asked.
	spool    *spool
	err      error // set once the spool is unusable
	logs     []*minionLog
	minions  map[string]*minionLog
	emptied  int64 // the overlord's log has only hashes up to this time, in Unix milliseconds; 0: none
	excuses  excuses
	reverts  reverts

	// The jobs being compared.
	ran    map[call.JobID]map[string]*signedRun
	orders map[call.JobID]*orderSummary

	compared    int
	older       int            // records not compared because their orders may have been pruned
	earlier     map[string]int // These count the answers that an earlier machine of each name gave.
	lost        []LostJob      // These are the oldest of the calls that a restore explains.
	explained   int            // This counts all of those calls.
	found       []difference
	more        int
	differences []string // in log order; set by end
}

// These stand in for a machine's number, so that differences sort by machines, overlord, then the rest.
const (
	overlordLog = 1 << 30
	atTheEnd    = overlordLog + 1
)

// logPlace is where a difference was found.
type logPlace struct {
	log   int
	index int64
}

type difference struct {
	place logPlace
	text  string
}

// signedRun is a minion's signed record of a job that it ran.
type signedRun struct {
	rec      *audit.MinionRecord
	matched  bool  // the overlord's log has the order
	answered bool  // The overlord's log has the machine's own answer.
	verdict  int64 // This is the index of the overlord's first record of the call's end, or -1.
}

// LostJob is a call that a machine ran, and whose order or result a restore has lost.
type LostJob struct {
	Machine  string    `json:"machine"`
	Job      string    `json:"job"`
	Method   string    `json:"method"`
	Operator string    `json:"operator"`
	Time     time.Time `json:"time"` // This is when the call ended, by the machine's clock.
	Lost     string    `json:"lost"` // This is "order" or "result".
}

// orderSummary holds the fields of an order that the comparison needs.
type orderSummary struct {
	index  int64
	method string
	digest [sha256.Size]byte
	at     int64 // Unix milliseconds
}

// hashPage locates the hashes of one page of a machine's log in the spool.
type hashPage struct {
	from, at int64
}

// newComparison returns a comparison. The caller closes it.
func newComparison(overlord string, settled int64) (*comparison, error) {
	s, err := newSpool()
	return &comparison{
		overlord: overlord, settled: settled, spool: s,
		minions: make(map[string]*minionLog), earlier: make(map[string]int),
		reverts: reverts{bySize: make(map[int64][]*Revert)},
	}, err
}

func (c *comparison) close() { _ = c.spool.close() } // the spool is temporary

func (c *comparison) differ(at logPlace, format string, args ...any) {
	if c.found = append(c.found, difference{at, fmt.Sprintf(format, args...)}); len(c.found) >= 2*maxDifferences {
		c.trimDifferences()
	}
}

// trimDifferences keeps the first maxDifferences differences in log order, and counts the rest.
func (c *comparison) trimDifferences() {
	slices.SortStableFunc(c.found, func(a, b difference) int {
		return cmp.Or(cmp.Compare(a.place.log, b.place.log), cmp.Compare(a.place.index, b.place.index))
	})
	if n := len(c.found); n > maxDifferences {
		c.more += n - maxDifferences
		clear(c.found[maxDifferences:])
		c.found = c.found[:maxDifferences]
	}
}

// didRun reports whether the method was started. A refusal needs no matching order.
func didRun(code call.Code) bool {
	switch code {
	case call.OK, call.Failed, call.Timeout, call.Cancelled, call.Unknown:
		return true
	}
	return false
}

// outcomeUnknown reports whether the machine went down while the method ran. Such a record has no outcome, and the
// machine's journal held neither operator nor arguments.
func outcomeUnknown(r *audit.MinionRecord) bool { return call.Code(r.GetCode()) == call.Unknown }

// keep spools a record until all records of its job can be compared.
func (c *comparison) keep(r spooled) {
	if c.err == nil {
		c.err = c.spool.add(r)
	}
}

// page spools a page of a machine's log.
func (c *comparison) page(l *minionLog, from int64, leaves [][]byte, records []*audit.MinionRecord) {
	hashes := make([]byte, 0, len(leaves)*len(audit.Hash{}))
	for i, r := range records {
		h := audit.LeafHash(leaves[i])
		hashes = append(hashes, h[:]...)
		if r.GetOverlord() == c.overlord && len(r.GetJob()) == len(call.JobID{}) && didRun(call.Code(r.GetCode())) {
			c.keep(spooled{call.JobID(r.GetJob()), l.number, from + int64(i), leaves[i]})
			l.addRevert(call.JobID(r.GetJob()), r)
		}
	}
	if c.err != nil || len(hashes) == 0 {
		return
	}
	var at int64
	if at, c.err = c.spool.write(hashes); c.err == nil {
		l.hashes = append(l.hashes, hashPage{from, at})
	}
}

// minion adds a machine's log after all its pages have been read.
func (c *comparison) minion(l *minionLog) {
	if l.problem != "" {
		c.differ(logPlace{l.number, -1}, "%s: %s", l.name, l.problem)
	}
	c.logs = append(c.logs, l)
	c.minions[l.name] = l
	for _, r := range l.reverts {
		c.reverts.bySize[r.covers.Size] = append(c.reverts.bySize[r.covers.Size], r)
	}
}

// addMinionRun notes a machine's signed record of a job.
func (c *comparison) addMinionRun(s spooled) error {
	r, err := audit.DecodeMinion(s.leaf)
	if err != nil || s.log < 0 || s.log >= len(c.logs) {
		return errors.Join(errSpool, err)
	}
	name := c.logs[s.log].name
	if c.ran[s.job] == nil {
		c.ran[s.job] = make(map[string]*signedRun)
	}
	if before := c.ran[s.job][name]; before != nil {
		if !outcomeUnknown(before.rec) && !outcomeUnknown(r) { // a crash may record a loss twice
			c.differ(logPlace{s.log, s.index}, "%s ran job %s twice", name, s.job)
		}
		return nil
	}
	c.ran[s.job][name] = &signedRun{rec: r, verdict: -1}
	c.compared++
	return nil
}

// record adds one record of the overlord's log. The machines' logs must have been added first.
func (c *comparison) record(index int64, r *audit.Record) {
	at := logPlace{overlordLog, index}
	c.emptied = max(c.emptied, r.GetPruned().GetUntilMs())
	c.excuses.addRecord(index, r)
	var job call.JobID
	var part *audit.Record // the fields to compare with the rest of the job
	switch p := r.GetResults(); {
	case r.GetOrder() != nil:
		o, err := call.ParseOrder(r.GetOrder().GetOrder())
		if err != nil {
			c.differ(at, "record %d contains an order that cannot be read: %v", index, err)
			return
		}
		job, part = o.Job, &audit.Record{Order: &auditpb.Order{Order: r.GetOrder().GetOrder()}}
	case r.GetMinionLeaf() != nil:
		c.compareFuncCall(index, r)
		return
	case p == nil || len(p.GetJob()) != len(call.JobID{}):
		return
	default:
		if _, err := target.Expand(p.GetNames()); err != nil {
			c.differ(at, "record %d contains results whose machine names cannot be read: %v", index, err)
			return
		}
		job, part = call.JobID(p.GetJob()), &audit.Record{Results: &auditpb.Results{Names: p.GetNames(), Code: p.GetCode(), OutputSha256: p.GetOutputSha256()}}
	}
	part.TimeMs = r.GetTimeMs()
	leaf, err := audit.Encode(part)
	c.err = errors.Join(c.err, err)
	c.keep(spooled{job, overlordLog, index, leaf})
}

// compareRecord compares an order or a result in the overlord's log with the machines' records.
func (c *comparison) compareRecord(s spooled) error {
	r, err := audit.Decode(s.leaf)
	if err != nil {
		return errors.Join(errSpool, err)
	}
	at := logPlace{overlordLog, s.index}
	if p := r.GetOrder(); p != nil {
		o, err := call.ParseOrder(p.GetOrder())
		if err != nil {
			return errors.Join(errSpool, err)
		}
		c.orders[o.Job] = &orderSummary{index: s.index, method: o.Method, digest: o.ArgsDigest, at: o.IssuedAt.UnixMilli()}
		for name, t := range c.ran[o.Job] {
			t.matched = true
			if t.rec.GetMethod() != o.Method || !outcomeUnknown(t.rec) && string(t.rec.GetArgsDigest()) != string(o.ArgsDigest[:]) {
				c.differ(at, "%s ran %s in job %s, but the overlord's log has a different order for that job: %s",
					name, t.rec.GetMethod(), o.Job, o.Method)
			}
		}
		return nil
	}
	p := r.GetResults()
	names, err := target.Expand(p.GetNames())
	for _, n := range names {
		c.result(at, r.GetTimeMs(), s.job, n, call.Code(p.GetCode()), digestOf(p.GetOutputSha256()))
	}
	return err
}

// compareFuncCall compares the overlord's record of a call on a machine's Func face with the machine's own record. It
// does nothing if the machine's log has been replaced or lacks that index.
func (c *comparison) compareFuncCall(index int64, r *audit.Record) {
	if c.err != nil {
		return
	}
	name := strings.TrimPrefix(r.GetActor(), "minion/")
	l := c.minions[name]
	if l == nil || l.problem != "" || l.id != r.GetMinionLog() || r.GetMinionIndex() < l.first || r.GetMinionIndex()-l.first >= l.records {
		return
	}
	c.compared++
	own, err := c.hashOf(l, r.GetMinionIndex())
	c.err = errors.Join(c.err, err)
	if own != audit.LeafHash(r.GetMinionLeaf()) {
		const text = "%s: record %d shows a call to the machine's Func interface, but the machine's own log has a " +
			"different record at index %d"
		f := forgotten{index, r.GetTimeMs(), fmt.Sprintf(text, name, index, r.GetMinionIndex())}
		if len(l.funcCalls) < maxLog {
			l.funcCalls = append(l.funcCalls, f)
		} else {
			c.more++
		}
	}
}

// hashOf returns the spooled hash of a record in a machine's log.
func (c *comparison) hashOf(l *minionLog, index int64) (h audit.Hash, err error) {
	i, there := slices.BinarySearchFunc(l.hashes, index, func(p hashPage, index int64) int { return cmp.Compare(p.from, index) })
	if !there {
		i--
	}
	if i < 0 {
		return h, errSpool
	}
	_, err = c.spool.file.ReadAt(h[:], l.hashes[i].at+(index-l.hashes[i].from)*int64(len(h)))
	return h, err
}

// result compares the overlord's record of a result with the machine's own. Only outcomes that the machine
// reports are compared: the overlord alone decides that an answer is lost or a call given up.
func (c *comparison) result(at logPlace, timeMs int64, job call.JobID, name string, code call.Code, output string) {
	l := c.minions[name]
	if l == nil || l.problem != "" {
		return
	}
	t := c.ran[job][name]
	if t != nil {
		t.answered = t.answered || code == call.Code(t.rec.GetCode())
		if t.verdict < 0 {
			t.verdict = at.index
		}
	}
	if code != call.OK && code != call.Failed {
		return
	}
	o, index := c.orders[job], at.index
	if o != nil {
		index = o.index // a redaction writes results again, long after their order
	}
	if (t == nil || !t.answered || digestOf(t.rec.GetOutputSha256()) != output) &&
		c.excuses.beforeKey(l, index, c.emptied > 0) {
		c.earlier[name]++
		return
	}
	if t == nil {
		since, some := l.since()
		switch {
		case o == nil || at.index >= c.settled || l.first > 0 && (!some || o.at <= since.UnixMilli()):
		case c.excuses.beforeNewHost(l, index, time.UnixMilli(o.at)):
			c.earlier[name]++
		default:
			const text = "%s: the overlord recorded a result for job %s (%s), but the machine's own log does not " +
				"have that job"
			c.addForgotten(l, forgotten{at.index, timeMs, fmt.Sprintf(text, name, job, o.method)})
		}
		return
	}
	t.answered = true

	var text string
	switch said := call.Code(t.rec.GetCode()); {
	case outcomeUnknown(t.rec): // it may have answered before
	case said != code:
		text = fmt.Sprintf("%s finished job %s with %q, but the overlord recorded %q", name, job, said, code)
	case digestOf(t.rec.GetOutputSha256()) != output:
		text = fmt.Sprintf("%s finished job %s with a different result than the overlord recorded", name, job)
	}

	switch {
	case text == "":
	case t.rec.GetTimeMs() > timeMs, c.excuses.isScheduled(job, name, t.rec): // It may have run again after a revert.
		c.addForgotten(l, forgotten{at.index, timeMs, text})
	default:
		c.differ(at, "%s", text)
	}
}

// digestOf returns a digest in hex. The digest of empty output counts as no digest.
func digestOf(b []byte) string {
	nothing := sha256.Sum256(nil)
	if string(b) == string(nothing[:]) {
		return ""
	}
	return hex.EncodeToString(b)
}

// orderPruned reports whether a job's order may have been pruned from the overlord's log. It checks the
// machine's own timestamp too, because a job id can be forged.
func (c *comparison) orderPruned(job call.JobID, r *audit.MinionRecord) bool {
	until := time.UnixMilli(c.emptied).Add(call.Tolerance)
	return c.emptied > 0 && job.Time().Before(until) && time.UnixMilli(r.GetTimeMs()).Before(until.Add(call.MaxLife))
}

// end compares the spooled records once all logs have been added.
func (c *comparison) end() error {
	for _, l := range c.logs {
		for _, f := range l.funcCalls {
			c.addForgotten(l, f)
		}
	}

	c.begin()
	err := c.err
	if err == nil {
		err = c.spool.groups(func(s spooled) error {
			if s.log == overlordLog {
				return c.compareRecord(s)
			}
			return c.addMinionRun(s)
		}, func() { c.unordered(); c.begin() }, 0)
	}
	c.trimDifferences()
	c.trimLost()
	for _, d := range c.found {
		c.differences = append(c.differences, d.text)
	}
	if c.more > 0 {
		c.differences = append(c.differences, fmt.Sprintf("and %d more", c.more))
	}
	return err
}

// begin resets the state for the next group of jobs.
func (c *comparison) begin() {
	c.ran, c.orders = make(map[call.JobID]map[string]*signedRun), make(map[call.JobID]*orderSummary)
}

// explain notes a call whose order or result was lost in a restore.
func (c *comparison) explain(machine string, job call.JobID, r *audit.MinionRecord, lost string) {
	c.explained++
	c.lost = append(c.lost, LostJob{
		Machine: machine, Job: job.String(), Method: r.GetMethod(), Operator: cmp.Or(r.GetOperator(), "unknown"),
		Time: time.UnixMilli(r.GetTimeMs()).UTC(), Lost: lost,
	})
	if len(c.lost) >= 2*maxDifferences {
		c.trimLost()
	}
}

// trimLost keeps the oldest maxDifferences of the explained calls.
func (c *comparison) trimLost() {
	slices.SortFunc(c.lost, func(a, b LostJob) int {
		return cmp.Or(strings.Compare(a.Job, b.Job), strings.Compare(a.Machine, b.Machine))
	})
	c.lost = c.lost[:min(len(c.lost), maxDifferences)]
}

// unordered reports the jobs that minions ran but that have no order in the overlord's log, and notes those that a
// restore explains.
func (c *comparison) unordered() {
	for job, machines := range c.ran {
		for name, t := range machines {
			switch {
			case t.matched:
				if !t.answered && call.Code(t.rec.GetCode()) != call.Cancelled &&
					c.excuses.lostResult(c.orders[job].index, t.verdict, t.rec) {
					c.explain(name, job, t.rec, "result")
				}
			case c.excuses.lostOrder(job, t.rec):
				c.explain(name, job, t.rec, "order")
			case c.excuses.isScheduled(job, name, t.rec): // Its job comes when the other machines have reported.
			case c.orderPruned(job, t.rec):
				c.older++
				c.compared--
			default:
				c.differ(logPlace{atTheEnd, t.rec.GetTimeMs()}, "%s ran %s by operator %s in job %s, but the "+
					"overlord's log has no such order",
					name, t.rec.GetMethod(), cmp.Or(t.rec.GetOperator(), "unknown"), job)
			}
		}
	}
}
