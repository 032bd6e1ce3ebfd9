package console

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
	"dominion/internal/work/job"
)

// pastJob is a closed job on m01 and m02, with the code of each.
type pastJob struct {
	comment  string
	isRun    bool
	m01, m02 call.Code
}

// addPastJobs writes jobs into the store of a fleet, the oldest first.
func addPastJobs(t *testing.T, f *fleettest.Fleet, jobs []pastJob) {
	f.Down()
	dir, err := pki.OpenDir(f.State)
	if err != nil {
		t.Fatal(err)
	}
	key, err := dir.LoadOrCreateLogKey("log.key")
	checkpoint := func() ([]byte, error) { return os.ReadFile(filepath.Join(f.State, "checkpoint")) }
	db, openErr := store.Open(t.Context(), filepath.Join(f.State, "store.db"),
		store.Options{Overlord: "overlord", LogKey: key, Outside: checkpoint})
	if err := errors.Join(err, openErr, dir.Close()); err != nil {
		t.Fatal(err)
	}
	storetest.Update(t, db, func(tx *store.Tx) (err error) {
		for i, past := range jobs {
			err = cmp.Or(err, past.add(t, tx, time.Now().Add(time.Duration(i-len(jobs))*5*time.Minute)))
		}
		return err
	})
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	f.Up()
	f.Await(2)
}

func (p pastJob) add(t *testing.T, tx *store.Tx, at time.Time) (err error) {
	j := storetest.Job(at)
	if p.isRun {
		j.ID[6] = j.ID[6]&0x0f | 0x80
	}
	order := call.Order{Job: j.ID, Method: j.Method, IssuedAt: at, NotBefore: at, Expiry: at.Add(time.Hour), Count: 2}
	j.Order, j.Names, j.Target = order.Marshal(), "m[01-02]", "m*"
	j.Record, err = tx.AuditNoted(&auditpb.Record{
		Actor: "operator/alice", Action: "order", Subject: j.ID.String(),
		Order: &auditpb.Order{Order: j.Order, Names: j.Names},
	}, audit.NewNote(j.Method, p.comment))
	groups := []job.Group{
		{Number: 0, Folded: "m01", Count: 1, Code: p.m01, Status: call.StatusOf(p.m01)},
		{Number: 1, Folded: "m02", Count: 1, Code: p.m02, Status: call.StatusOf(p.m02)},
	}
	counts := call.Counts{Targeted: 2}
	for _, g := range groups {
		counts.Add(g.Status, 1)
	}
	ctx := t.Context()
	return errors.Join(err, tx.AddJob(ctx, j), tx.AddResults(ctx, j.ID, groups), tx.CloseJob(ctx, j.ID, at, counts, ""))
}

// wantJobRows checks the state and a text of each job on a page.
func (v *visitor) wantJobRows(path string, want ...[2]string) {
	v.t.Helper()
	_, page := v.get(path)
	if machine, isMachine := strings.CutPrefix(path, "/machines/"); isMachine {
		page = v.readUpdate(machine)
	}
	rows := regexp.MustCompile(`(?s)<li id="(?:job-|folded-runs).*?</li>`).FindAllString(page, -1)
	fits := func(row string, want [2]string) bool {
		return strings.Contains(row, `class="state `+want[0]+`"`) && strings.Contains(row, want[1])
	}
	if !slices.EqualFunc(rows, want, fits) {
		v.t.Errorf("%s has the jobs\n%s\nwant %q", path, strings.Join(rows, "\n"), want)
	}
}

func TestTimelineFoldsOnlySuccessfulRuns(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	runs := slices.Repeat([]pastJob{{comment: "schedule base", isRun: true}}, 250)
	addPastJobs(t, f, slices.Concat(
		[]pastJob{{comment: "old command", m02: call.Failed}}, runs,
		[]pastJob{{comment: "schedule base", isRun: true, m01: call.Failed}}, runs,
	))
	v := startConsole(t, Options{Conn: f.Conn})

	v.wantJobRows("/machines/m01",
		[2]string{"ok", ">500 successful scheduled runs"}, [2]string{"failed", "schedule base"},
		[2]string{"ok", "1 ok, 1 failed · alice · old command"})
	v.wantJobRows("/machines/m02",
		[2]string{"ok", ">501 successful scheduled runs"}, [2]string{"failed", "old command"})
	v.wantJobRows("/jobs?q=old", [2]string{"failed", "1 ok, 1 failed"})
	if strings.Contains(v.readUpdate("m01"), "--hide-ok-runs") {
		t.Error("the timeline has all jobs, but refers to older ones")
	}
}

func TestTimelineSaysWhereItStopsReading(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	addPastJobs(t, f, slices.Repeat([]pastJob{{comment: "schedule base", isRun: true}}, 1010))
	v := startConsole(t, Options{Conn: f.Conn})
	if _, page := v.get("/machines/m01"); !strings.Contains(page, ">100 successful scheduled runs") {
		t.Error("loading the page reads more than one page of jobs")
	}

	// An update gives the order for the graphs, which may be one of the 1,000 jobs.
	if page := v.readUpdate("m01"); !regexp.MustCompile(`>(999|1,000) successful scheduled runs`).MatchString(page) {
		t.Errorf("an update has not read 1,000 jobs:\n%s", page)
	}
	v.wantJobRows("/machines/m01", [2]string{"ok", "dominion job list m01 --hide-ok-runs"})
}
