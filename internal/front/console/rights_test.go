package console

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
)

// startLimitedConsoles returns the consoles of root, and of an operator who may only ping m01.
func startLimitedConsoles(t *testing.T) (root, eve *visitor) {
	t.Helper()
	f := fleettest.Start(t, newConfigWithoutHooks(t))
	const policy = "- {operators: eve, methods: test.ping, targets: m01}\n"
	if err := os.WriteFile(filepath.Join(f.State, "policy.yaml"), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	f.Down()
	f.Up()
	f.Enrol("m01", minion.Config{})
	f.Await(1)
	conn, err := client.Dial(t.Context(), overlordtest.LogIn(t, f, "eve", f.Address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return startConsole(t, Options{Conn: f.Conn}), startConsole(t, Options{Conn: conn})
}

// checkTexts fails unless a page has all wanted texts, and none of the others.
func checkTexts(t *testing.T, page string, wanted []string, unwanted ...string) {
	t.Helper()
	for _, text := range wanted {
		if !strings.Contains(page, text) {
			t.Errorf("the page lacks %q:\n%s", text, page)
		}
	}
	for _, text := range unwanted {
		if strings.Contains(page, text) {
			t.Errorf("the page has %q:\n%s", text, page)
		}
	}
}

func TestListsSayThatRightsMayHideEntries(t *testing.T) {
	t.Parallel()
	root, eve := startLimitedConsoles(t)
	setMonthlyPing(t, root.conn, "monthly", "m01")
	job, _ := root.post("/order", pingForm)

	const note = "Your rights may hide"
	for path, texts := range map[string][]string{
		"/":          {"No open events are visible to you.", "No jobs are visible to you.", "0 <small>visible to you"},
		"/events":    {"No open events are visible to you."},
		"/schedules": {"No schedules are visible to you."},
		"/jobs":      {"No matching jobs are visible to you."},
		"/machines":  nil, "/inventory": nil, "/changes": nil, "/map": nil,
	} {
		_, page := eve.get(path)
		checkTexts(t, page, append(texts, note), "all operators", "To create", "No problems found")
		_, page = root.get(path)
		checkTexts(t, page, nil, note, "visible to you")
	}
	_, page := eve.get(job)
	checkTexts(t, page, []string{`is visible to you; the jobs of other operators need the right "read: jobs"`})
}

func TestPreviewShowsTheRefusalOfThePolicy(t *testing.T) {
	t.Parallel()
	root, eve := startLimitedConsoles(t)
	before := countRecords(t, root.conn)
	const form = "target=m01&method=command.shell&arg.script=true"
	_, page := eve.post("/order", form)
	checkTexts(t, page, []string{"This order would be refused", "Denied on m01: ", "command.shell"})
	_, page = eve.post("/order", "target=m01&method=test.ping")
	checkTexts(t, page, []string{"Targets 1 machine"}, `id="denials"`)
	_, page = root.post("/order", form)
	checkTexts(t, page, []string{"Targets 1 machine"}, `id="denials"`)
	if after := countRecords(t, root.conn); after != before {
		t.Errorf("the previews have added %d audit records", after-before)
	}
}
