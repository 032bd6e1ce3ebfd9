package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

const recordsPerPage = 50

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
	searchNotes
	Query        query
	Records      []recordRow
	Older        string
	Verification *verification
}

type recordRow struct {
	document.Record
	Text string
	Job  string // It is set if the subject is a job.
}

// rewordResults gives the results of a record the words that a job's page has for them.
func rewordResults(d document.Record) *document.ResultGroup {
	rec, _ := audit.Decode(d.Leaf) // The record has results, so it was decoded before.
	raw, g := rec.GetResults(), *d.Results
	code := call.Code(raw.GetCode())
	status, reason := phrase.ForPeople.Result(call.Status(raw.GetStatus()), code, raw.GetDetail())
	g.Status, g.Reason = phrase.ForPeople.State(status), reason
	if phrase.IsOffline(code, raw.GetDetail()) { // The reason begins with the status.
		g.Status, g.Reason = reason, ""
	}
	return &g
}

func newRecordRow(d document.Record) recordRow {
	if d.Results != nil {
		d.Results = rewordResults(d)
	}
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
	d := &auditPage{Query: r.query, Verification: c.verification.Load()}
	v := view{template: "audit", title: "Audit", section: "audit", data: d, every: slowPages}
	if d.Verification != nil && !d.Verification.Done {
		v.every = tick
	}
	err := d.takeProblem(c.searchRecords(ctx, d))
	if err == nil {
		d.Sites, err = c.listSites(ctx, r)
	}
	return v, err
}

// listRecordRequests returns a request for each reading of a search, and its flags. The error of a text that fits
// several jobs comes with the other readings.
func (c *Console) listRecordRequests(ctx context.Context, q query) (asks []*apipb.AuditListRequest, flags [][]string, _ error) {
	add := func(r searchReading, subject string) {
		ask := &apipb.AuditListRequest{
			Newest: true, Fold: true, Search: r.search, Action: strings.TrimSpace(q.Get("action")), Subject: subject,
		}
		asks = append(asks, ask)
		flags = append(flags, appendFlags(r.flags, "--action", ask.Action, "--subject", ask.Subject))
	}
	readings, err := listReadings(q)
	if err != nil {
		return nil, nil, err
	}

	named, idErr := c.findJobOfText(ctx, q)
	if id, err := call.ParseJobID(strings.TrimSpace(q.Get("q"))); err == nil { // The log outlasts the job.
		add(searchReading{}, id.String())
	} else if named != nil {
		add(searchReading{}, named.ID.String())
	}
	for _, r := range readings {
		add(r, q.Get("subject"))
	}
	return asks, flags, idErr
}

// searchRecords fills a page with the records that any reading of its search finds.
func (c *Console) searchRecords(ctx context.Context, d *auditPage) error {
	asks, flags, problem := c.listRecordRequests(ctx, d.Query)
	for i, ask := range asks {
		found, err := c.readRecordPage(ctx, ask, d.Query.Get("page"))
		if err != nil {
			return err
		}
		d.Records = append(d.Records, found...)
		d.addCommand(c.commandLine(append([]string{"audit", "list"}, flags[i]...)...), len(found) > 0, i == len(asks)-1)
	}
	if len(d.Records) == 0 {
		return problem
	}

	slices.SortFunc(d.Records, func(a, b recordRow) int { return cmp.Compare(b.Index, a.Index) })
	d.Records = slices.CompactFunc(d.Records, func(a, b recordRow) bool { return a.Index == b.Index })
	if len(d.Records) > recordsPerPage {
		next := d.Records[recordsPerPage]
		d.Records = d.Records[:recordsPerPage]
		if next.Time != nil {
			d.Older = d.Query.With("page", fmt.Sprintf("%d-%d", next.Index+1, next.Time.UnixMilli()))
		}
	}
	return nil
}

// readRecordPage returns the records of a page, and the next one.
func (c *Console) readRecordPage(ctx context.Context, ask *apipb.AuditListRequest, page string) (rows []recordRow, _ error) {
	// The overlord cannot list backwards from an index, so a later page begins at the time of the one before.
	before, until := uint64(math.MaxUint64), int64(0)
	if n, _ := fmt.Sscanf(page, "%d-%d", &before, &until); n == 2 && until > 0 {
		ask.Search = cmp.Or(ask.Search, &apipb.Search{})
		ask.Search.UntilMs = until + time.Minute.Milliseconds() // Times are not strictly in order.
	} else {
		ask.Limit = recordsPerPage + 1
	}
	err := c.listRecords(ctx, ask, func(rec document.Record) bool {
		if rec.Index < before {
			rows = append(rows, newRecordRow(rec))
		}
		return len(rows) <= recordsPerPage
	})
	return rows, err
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
