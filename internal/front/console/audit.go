package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

const recordsPerPage = 50

// readSearchForm returns the search of an address, which may be nil, and its flags.
func readSearchForm(q query) (*apipb.Search, []string, error) {
	get := func(key string) string { return strings.TrimSpace(q.Get(key)) }
	s := &apipb.Search{Machine: get("machine"), Method: get("method"), Operator: get("operator"), Text: get("q")}
	flags := appendFlags(nil, "--grep", s.Text, "--machine", s.Machine, "--method", s.Method, "--operator", s.Operator,
		"--since", get("since"))
	if len(flags) == 0 {
		return nil, nil, nil
	}
	if get("since") != "" {
		d, err := input.DurationWithUnit(get("since"))
		if err != nil {
			return nil, flags, call.Errorf(call.Invalid, "since: %v", err)
		}
		s.SinceMs = time.Now().Add(-d).UnixMilli()
	}
	return s, flags, nil
}

// listRecords passes records to take, until that returns false.
func (c *Console) listRecords(ctx context.Context, ask *apipb.AuditListRequest, take func(document.Record) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := c.conn.Audit.List(ctx, ask)
	if err != nil {
		cancel()
		return err
	}
	defer stream.Close() //nolint:errcheck // It was read as far as needed.
	defer cancel()       // Close would read a long stream to its end.
	for stream.Receive() {
		if !take(document.RecordOf(stream.Msg())) {
			return nil
		}
	}
	return stream.Err()
}

type auditPage struct {
	Query            query
	Records          []recordRow
	Older            string
	Problem, Command string
	Verification     *verification
}

type recordRow struct {
	document.Record
	Text string
	Job  string // It is set if the subject is a job.
}

func newRecordRow(d document.Record) recordRow {
	row := recordRow{Record: d, Text: ui.Shorten(strings.Join(ui.RecordWords(d), " "), 300)}
	if d.Removed > 0 {
		row.Text = "The content of " + phrase.Count(int(d.Removed), "record") + " was redacted; see the later record."
	}
	if _, err := call.ParseJobID(d.Subject); err == nil {
		row.Job, row.Subject = d.Subject, ui.ShortJobID(d.Subject)
	}
	return row
}

func (c *Console) showAudit(ctx context.Context, r *request) (view, error) {
	q := r.query
	search, flags, err := readSearchForm(q)
	ask := &apipb.AuditListRequest{
		Newest: true, Fold: true, Search: search, Action: strings.TrimSpace(q.Get("action")), Subject: q.Get("subject"),
	}
	flags = appendFlags(flags, "--action", ask.Action, "--subject", ask.Subject)
	d := auditPage{Query: q, Command: c.commandLine(append([]string{"audit", "list"}, flags...)...)}
	// The overlord cannot list backwards from an index, so a later page begins at the time of the one before.
	before, until := uint64(math.MaxUint64), int64(0)
	if n, _ := fmt.Sscanf(q.Get("page"), "%d-%d", &before, &until); n == 2 && until > 0 {
		ask.Search = cmp.Or(search, &apipb.Search{})
		ask.Search.UntilMs = until + time.Minute.Milliseconds() // Times are not strictly in order.
	} else {
		ask.Limit = recordsPerPage + 1
	}
	if err == nil {
		err = c.listRecords(ctx, ask, func(rec document.Record) bool {
			if rec.Index < before {
				d.Records = append(d.Records, newRecordRow(rec))
			}
			return len(d.Records) <= recordsPerPage
		})
	}
	if len(d.Records) > recordsPerPage {
		next, ms := d.Records[recordsPerPage], int64(0)
		if next.Time != nil {
			ms = next.Time.UnixMilli()
		}
		d.Records = d.Records[:recordsPerPage]
		if ms > 0 {
			d.Older = q.With("page", fmt.Sprintf("%d-%d", next.Index+1, ms))
		}
	}
	v := view{template: "audit", title: "Audit", section: "audit", every: slowPages}
	if code := call.CodeOf(err); code == call.Invalid || code == call.NotFound {
		d.Problem, err = describeError(err), nil
	}
	if d.Verification = c.verification.Load(); d.Verification != nil && !d.Verification.Done {
		v.every = tick
	}
	v.data = d
	return v, err
}

type recordPage struct {
	recordRow
	Fields  []fact
	Problem error // It says why there is no proof.
}

func (c *Console) showRecord(ctx context.Context, r *request) (view, error) {
	v := view{template: "record", title: "Record " + r.PathValue("index"), section: "audit", still: true}
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 62)
	if err != nil {
		return showNotFound(ctx, r)
	}
	var found []document.Record
	take := func(rec document.Record) bool { found = append(found, rec); return false }
	if err := c.listRecords(ctx, &apipb.AuditListRequest{From: index, Limit: 1}, take); err != nil {
		return v, err
	}
	if len(found) == 0 || found[0].Index != index {
		return v, call.Errorf(call.NotFound, "the audit log has no record %d", index)
	}
	var d recordPage
	for _, row := range ui.RecordTable(found[0])[1:] {
		f := fact{Name: row[0], Text: ui.Shorten(row[1], 20000)}
		if t, err := time.Parse(time.RFC3339Nano, f.Text); err == nil && f.Name != "detail" && f.Name != "comment" {
			f.Time = document.Time(t)
		}
		d.Fields = append(d.Fields, f)
	}
	d.Problem = order.ProveRecords(ctx, c.conn, c.opt.Checkpoints, found)
	d.recordRow = newRecordRow(found[0])
	v.data = d
	return v, nil
}

// verification is the state of audit verify. It does not change once it is stored.
type verification struct {
	Checked, Total int
	Done, OK       bool
	Text           string
	At             time.Time
}

// startVerification needs no confirmation, because it changes nothing.
func (c *Console) startVerification(context.Context, *request) (outcome, error) {
	old := c.verification.Load()
	if old != nil && !old.Done || !c.verification.CompareAndSwap(old, &verification{}) {
		return outcome{}, errors.New("a verification is already running")
	}
	c.spawn(func(ctx context.Context) {
		doc, _, err := order.VerifyLog(ctx, c.conn, c.opt.Checkpoints, func(checked, total uint64) {
			c.verification.Store(&verification{Checked: int(checked), Total: int(total)})
		})
		end := &verification{Done: true, OK: doc.OK, Text: doc.Verdict(), At: time.Now()}
		if err != nil {
			end.Text = describeError(err)
		}
		c.verification.Store(end)
	})
	return outcome{}, nil
}
