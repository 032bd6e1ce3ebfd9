package cli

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

// comparison joins the minions' records with the overlord's, by job and machine. What the
// logs say waits in a spool until both were read; then some of the jobs at a time are
// looked at.
type comparison struct {
	overlord string // whose records of the minions are compared
	settled  int64  // orders below this index were over before the minions were asked
	spool    *spool
	err      error // why the spool cannot be used any more
	logs     []*minionLog
	minions  map[string]*minionLog
	emptied  int64 // time in Unix milliseconds until which the overlord's log has only hashes; 0: it has all

	// Of the jobs that are looked at now.
	ran    map[call.JobID]map[string]*told
	orders map[call.JobID]*ordered

	compared    int
	older       int // not compared: their orders may be among those
	found       []difference
	more        int
	differences []string // in the order of the logs, once both are compared
}

// overlordLog stands in place of a machine's number; what is found at the end comes behind.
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

// told is what a minion signed about a job that it ran.
type told struct {
	rec     *audit.MinionRecord
	matched bool // by the overlord's log
}

// ordered is what the comparison needs of an order.
type ordered struct {
	index  int64
	method string
	digest [sha256.Size]byte
	at     int64 // Unix milliseconds
}

// hashPage is where the hashes of some neighbours in a machine's log are in the spool.
type hashPage struct {
	from, at int64
}

// newComparison makes one that has to be closed.
func newComparison(overlord string, settled int64) (*comparison, error) {
	s, err := newSpool()
	return &comparison{overlord: overlord, settled: settled, spool: s, minions: make(map[string]*minionLog)}, err
}

func (c *comparison) close() { _ = c.spool.close() } // nothing is kept

func (c *comparison) differ(at logPlace, format string, args ...any) {
	if c.found = append(c.found, difference{at, fmt.Sprintf(format, args...)}); len(c.found) >= 2*maxDifferences {
		c.first()
	}
}

// first keeps the differences that come first in the logs, and counts the others.
func (c *comparison) first() {
	slices.SortStableFunc(c.found, func(a, b difference) int {
		return cmp.Or(cmp.Compare(a.place.log, b.place.log), cmp.Compare(a.place.index, b.place.index))
	})
	if n := len(c.found); n > maxDifferences {
		c.more += n - maxDifferences
		clear(c.found[maxDifferences:])
		c.found = c.found[:maxDifferences]
	}
}

// didRun says that a method was started: a refusal needs no order.
func didRun(code call.Code) bool {
	switch code {
	case call.OK, call.Failed, call.Timeout, call.Cancelled, call.Unknown:
		return true
	}
	return false
}

// lost says that the machine went down while the method ran: it does not know
// the end, and its journal held neither operator nor arguments.
func lost(r *audit.MinionRecord) bool { return call.Code(r.GetCode()) == call.Unknown }

// keep puts a record aside until all that there is of its job can be looked at.
func (c *comparison) keep(r spooled) {
	if c.err == nil {
		c.err = c.spool.add(r)
	}
}

// page takes a page of a machine's log.
func (c *comparison) page(l *minionLog, from int64, leaves [][]byte, records []*audit.MinionRecord) {
	hashes := make([]byte, 0, len(leaves)*len(audit.Hash{}))
	for i, r := range records {
		h := audit.LeafHash(leaves[i])
		hashes = append(hashes, h[:]...)
		if r.GetOverlord() == c.overlord && len(r.GetJob()) == len(call.JobID{}) && didRun(call.Code(r.GetCode())) {
			c.keep(spooled{call.JobID(r.GetJob()), l.number, from + int64(i), leaves[i]})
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

// minion takes the log of one machine, whose pages have come.
func (c *comparison) minion(l *minionLog) {
	if l.problem != "" {
		c.differ(logPlace{l.number, -1}, "%s: %s", l.name, l.problem)
	}
	c.logs = append(c.logs, l)
	c.minions[l.name] = l
}

// ranHere looks at what a machine signed of a job.
func (c *comparison) ranHere(s spooled) error {
	r, err := audit.DecodeMinion(s.leaf)
	if err != nil || s.log < 0 || s.log >= len(c.logs) {
		return errors.Join(errSpool, err)
	}
	name := c.logs[s.log].name
	if c.ran[s.job] == nil {
		c.ran[s.job] = make(map[string]*told)
	}
	if before := c.ran[s.job][name]; before != nil {
		if !lost(before.rec) && !lost(r) { // a crash may double the record of a loss
			c.differ(logPlace{s.log, s.index}, "%s ran job %s twice", name, s.job)
		}
		return nil
	}
	c.ran[s.job][name] = &told{rec: r}
	c.compared++
	return nil
}

// record takes one record of the overlord's log, once those of the machines have come.
func (c *comparison) record(index int64, r *audit.Record) {
	at := logPlace{overlordLog, index}
	c.emptied = max(c.emptied, r.GetPruned().GetUntilMs())
	var job call.JobID
	var part *audit.Record // what has to be looked at with the rest of the job
	switch p := r.GetResults(); {
	case r.GetOrder() != nil:
		o, err := call.ParseOrder(r.GetOrder().GetOrder())
		if err != nil {
			c.differ(at, "record %d holds an order that cannot be read: %v", index, err)
			return
		}
		job, part = o.Job, &audit.Record{Order: &auditpb.Order{Order: r.GetOrder().GetOrder()}}
	case r.GetMinionLeaf() != nil:
		c.face(index, r)
		return
	case p == nil || len(p.GetJob()) != len(call.JobID{}):
		return
	default:
		if _, err := target.Expand(p.GetNames()); err != nil {
			c.differ(at, "record %d holds results of machines that cannot be read: %v", index, err)
			return
		}
		if code := call.Code(p.GetCode()); code != call.OK && code != call.Failed {
			return // see result
		}
		job, part = call.JobID(p.GetJob()), &audit.Record{Results: &auditpb.Results{Names: p.GetNames(), Code: p.GetCode(), OutputSha256: p.GetOutputSha256()}}
	}
	leaf, err := audit.Encode(part)
	c.err = errors.Join(c.err, err)
	c.keep(spooled{job, overlordLog, index, leaf})
}

// recorded looks at what the overlord's log has of a job.
func (c *comparison) recorded(s spooled) error {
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
		c.orders[o.Job] = &ordered{index: s.index, method: o.Method, digest: o.ArgsDigest, at: o.IssuedAt.UnixMilli()}
		for name, t := range c.ran[o.Job] {
			t.matched = true
			if t.rec.GetMethod() != o.Method || !lost(t.rec) && string(t.rec.GetArgsDigest()) != string(o.ArgsDigest[:]) {
				c.differ(at, "%s ran %s in job %s, and the overlord's log has another order there: %s", name, t.rec.GetMethod(), o.Job, o.Method)
			}
		}
		return nil
	}
	p := r.GetResults()
	names, err := target.Expand(p.GetNames())
	for _, n := range names {
		c.result(at, s.job, n, call.Code(p.GetCode()), digestOf(p.GetOutputSha256()))
	}
	return err
}

// face compares what the overlord has of a call on a machine's Func face with the
// machine's own log, as far as that is still the same and has the record.
func (c *comparison) face(index int64, r *audit.Record) {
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
		c.differ(logPlace{overlordLog, index}, "%s: record %d has a call on its func face, and its own log has something else in that place (%d)", name, index, r.GetMinionIndex())
	}
}

// hashOf returns the hash of a record of a machine's log that was read.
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

// result compares one machine's result as the overlord recorded it. Only what
// the machine must have said itself is compared: that an answer got lost, or
// that a call was given up, the overlord decides alone.
func (c *comparison) result(at logPlace, job call.JobID, name string, code call.Code, output string) {
	l := c.minions[name]
	if l == nil || l.problem != "" {
		return
	}
	t := c.ran[job][name]
	if t == nil {
		o := c.orders[job]
		since, some := l.since()
		if o != nil && o.index < c.settled && (l.first == 0 || some && o.at > since.UnixMilli()) {
			c.differ(at, "%s: the overlord records its answer to job %s (%s), and its own log does not have that job", name, job, o.method)
		}
		return
	}
	switch said := call.Code(t.rec.GetCode()); {
	case lost(t.rec): // it may have answered before
	case said != code:
		c.differ(at, "%s ended job %s with %q, and the overlord records %q", name, job, said, code)
	case digestOf(t.rec.GetOutputSha256()) != output:
		c.differ(at, "%s answered job %s with another result than the overlord records", name, job)
	}
}

// digestOf returns a digest as text; that of nothing, and none, are the same.
func digestOf(b []byte) string {
	nothing := sha256.Sum256(nil)
	if string(b) == string(nothing[:]) {
		return ""
	}
	return hex.EncodeToString(b)
}

// forgotten reports whether the order of a job may be older than what the overlord's log
// keeps. The machine's own clock counts as well: an id can be made up.
func (c *comparison) forgotten(job call.JobID, r *audit.MinionRecord) bool {
	until := time.UnixMilli(c.emptied).Add(call.Tolerance)
	return c.emptied > 0 && job.Time().Before(until) && time.UnixMilli(r.GetTimeMs()).Before(until.Add(call.MaxLife))
}

// end compares what the logs say, when all has come.
func (c *comparison) end() error {
	c.begin()
	err := c.err
	if err == nil {
		err = c.spool.groups(func(s spooled) error {
			if s.log == overlordLog {
				return c.recorded(s)
			}
			return c.ranHere(s)
		}, func() { c.unordered(); c.begin() }, 0)
	}
	c.first()
	for _, d := range c.found {
		c.differences = append(c.differences, d.text)
	}
	if c.more > 0 {
		c.differences = append(c.differences, fmt.Sprintf("and %d more", c.more))
	}
	return err
}

// begin forgets the jobs that were looked at.
func (c *comparison) begin() {
	c.ran, c.orders = make(map[call.JobID]map[string]*told), make(map[call.JobID]*ordered)
}

// unordered names what minions ran and the overlord's log does not know.
func (c *comparison) unordered() {
	for job, machines := range c.ran {
		for name, t := range machines {
			switch {
			case t.matched:
			case c.forgotten(job, t.rec):
				c.older++
				c.compared--
			default:
				c.differ(logPlace{atTheEnd, t.rec.GetTimeMs()}, "%s ran %s by operator %s in job %s, and the overlord's log has no such order",
					name, t.rec.GetMethod(), cmp.Or(t.rec.GetOperator(), "unknown"), job)
			}
		}
	}
}
