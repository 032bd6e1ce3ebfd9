//go:build system

package contracttest

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/work/builtin"
	"dominion/module"
)

func TestFleetContract(t *testing.T) {
	t.Run("boot", checkBootAfterFstabAdd)
	tables := listTables()
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMachine(t, tables[name])
			for _, r := range chooseRows(m.table.rows) {
				t.Run(r.methodName()+" "+r.name, func(t *testing.T) { checkRow(t, m, r) })
			}
		})
	}
}

// chooseRows returns all rows at night, and otherwise the guards and the first row of each method.
func chooseRows(rows []row) (chosen []row) {
	seen := make(map[string]bool)
	for _, r := range rows {
		if night.On() || r.guard || !seen[r.methodName()] {
			chosen = append(chosen, r)
		}
		seen[r.methodName()] = true
	}
	return chosen
}

// A trial is one run of a row.
type trial struct {
	row
	t       *testing.T
	machine machine
	schema  module.Schema
}

func checkRow(t *testing.T, m machine, r row) {
	schema, _ := builtin.Find(r.methodName()) // TestRowsAreComplete checks the name.
	tr := trial{row: r, t: t, machine: m, schema: schema}

	m.mustRun(t, "reset", m.table.reset+"\nfind /opt/row -mindepth 1 -delete")
	defer m.mustRun(t, "undo", r.undo)
	m.mustRun(t, "given", r.given)
	tr.checkStartingState()
	kept := tr.readKept()

	if hasField(schema.Fields, "dry_run") {
		tr.checkDryRun()
		tr.wantSame("the dry run", kept, tr.readKept())
	}

	tr.checkCall()
	tr.wantSame("the call", kept, tr.readKept())

	if r.want == changed {
		tr.wantAnswer("the second call", tr.sendWithoutEffect("the second call"), unchanged)
		tr.wantSame("the second call", kept, tr.readKept())
	}
}

func hasField(fields []module.Field, name string) bool {
	return slices.ContainsFunc(fields, func(f module.Field) bool { return f.Name == name })
}

// checkStartingState proves that the witness can tell the outcome.
func (tr trial) checkStartingState() {
	if !tr.want.succeeds() {
		return
	}

	out := tr.machine.run(tr.t, tr.witness)
	if agrees := out.status == 0; agrees != (tr.want == unchanged) {
		tr.t.Fatalf("the row is wrong: before the call, the witness exits with %d\n%s", out.status, out)
	}
}

func (tr trial) checkDryRun() {
	out := tr.sendWithoutEffect("the dry run", "--dry-run")
	if tr.want != refusedLate && tr.want != failed {
		tr.wantAnswer("the dry run", out, tr.want)
	}

	if (tr.want == changed || tr.want == action) && tr.machine.run(tr.t, tr.witness).status == 0 {
		tr.t.Fatal("the witness agrees after the dry run")
	}
}

func (tr trial) checkCall() {
	var out output
	switch tr.want {
	case unchanged, refused, refusedLate:
		out = tr.sendWithoutEffect("the call")
	default:
		out = tr.send()
	}

	tr.wantAnswer("the call", out, tr.want)
	if !strings.Contains(out.String(), tr.says) {
		tr.t.Errorf("the call does not say %q:\n%s", tr.says, out)
	}
	tr.machine.mustRun(tr.t, "after "+out.String()+"the witness", "ANSWER=$1\n"+tr.witness, out.stdout)
}

func (tr trial) send(flags ...string) output {
	line := cmp.Or(tr.line, `dominion call "$@" m1 `+tr.call)
	return tr.machine.run(tr.t, line, append(flags, "--output=jsonl", "--yes-count=1")...)
}

// sendWithoutEffect sends the order, which must leave the machine as it is.
func (tr trial) sendWithoutEffect(what string, flags ...string) output {
	before := tr.readState()
	out := tr.send(flags...)
	tr.wantSame(what, before, tr.readState())
	return out
}

func (tr trial) readState() string {
	return tr.machine.mustRun(tr.t, "state", "print_state\n"+tr.machine.table.state)
}

func (tr trial) readKept() string {
	return tr.machine.mustRun(tr.t, "keeps", tr.machine.table.keeps+"\n"+tr.keeps)
}

func (tr trial) wantSame(what, before, after string) {
	if diff := gocmp.Diff(strings.Split(before, "\n"), strings.Split(after, "\n")); diff != "" {
		tr.t.Errorf("%s has changed what must stay (-before +after):\n%s", what, diff)
	}
}

// wantAnswer checks the exit status and, if the method has it, the key changed.
func (tr trial) wantAnswer(what string, out output, want outcome) {
	if (out.status == 0) != want.succeeds() {
		tr.t.Errorf("%s exits with %d:\n%s", what, out.status, out)
		return
	}
	if !want.succeeds() || !hasField(tr.schema.Output, "changed") {
		return
	}

	var answer struct{ Result struct{ Changed bool } }
	if err := json.Unmarshal([]byte(out.stdout), &answer); err != nil {
		tr.t.Fatalf("%s: %v:\n%s", what, err, out)
	}
	if answer.Result.Changed == (want == unchanged) {
		tr.t.Errorf("%s says changed: %t:\n%s", what, answer.Result.Changed, out)
	}
}
