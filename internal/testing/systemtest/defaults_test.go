//go:build system

package systemtest_test

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

// addUnconfiguredTree gives a running overlord the machine web1, and a site with web2. It returns when the
// overlord knows both.
func (s *site) addUnconfiguredTree() {
	s.t.Helper()
	_, token := s.token("east.sub", "--role", "overlord", "--name", "east")
	east, flags := s.below("east", "--token-file", token, "--config", s.write("east.yaml", ""))
	east.up(flags...)

	for name, at := range map[string]*site{"web1": s, "web2": east} {
		_, token := at.token(name+".token", "--name", name)
		at.minion(name, "--token-file", token)
	}
	s.until("web1 and web2 answer", func() bool {
		return s.root.try("call web1,web2 test.ping --delegate").cmd.ProcessState.Success()
	})
}

func startUnconfiguredTree(t *testing.T) *site {
	t.Helper()
	s := newSite(t, program.Today(t))
	s.up("--config", s.write("empty.yaml", ""))
	s.addUnconfiguredTree()
	return s
}

// wantSafeDefaults checks the tree of addUnconfiguredTree. dominion runs the command.
func (s *site) wantSafeDefaults(dominion func(words ...string) *command) {
	s.t.Helper()
	dominion("run", "web*", "--", "true").exits(0).prints("web[1,2] (2): done")

	made := filepath.Join(s.dir, "made")
	dominion("run", "web*", "-x", "wbe2", "--", "touch", made).exits(2).tells("did you mean web2?", "--force")
	if fleettest.Exists(made) {
		s.t.Error("the refused order has run")
	}
}

func TestFleetCommandHasSafeDefaults(t *testing.T) {
	t.Parallel()
	s := startUnconfiguredTree(t)
	s.wantSafeDefaults(s.root.run)
}

func TestFleetPythonHasSafeDefaults(t *testing.T) {
	t.Parallel()
	s := startUnconfiguredTree(t)
	python := s.python(filepath.Join(program.Source(t), "clients/python"))
	run := func(script string) *command { return python.run("-c", "from dominion import Client; "+script) }
	made := filepath.Join(s.dir, "made")
	mistaken := `.call("web*", "file.mkdir", {"path": "` + made + `"}, exclude="wbe2").results()`

	run(`print(list(Client().call("web*", "test.ping").results()))`).exits(0).prints("['web1', 'web2']").tellsNothing()
	run(`print(sorted(Client().machines("web*")))`).exits(0).prints("['web1', 'web2']").tellsNothing()
	run(`Client().set_schedule("s", "web*", [{"run": "true"}], every=3600, dry_run=True)`).exits(1).tells("drift=True")

	run("Client()"+mistaken).exits(1).tells("did you mean web2?", "nothing was changed")
	if fleettest.Exists(made) {
		t.Error("the refused order has run")
	}
	run("Client(force=True)" + mistaken).exits(0)
	if !fleettest.Exists(made) {
		t.Error("the forced order has not run")
	}
}

// This test is not parallel, because it sets a variable.
func TestFleetGoHasSafeDefaults(t *testing.T) {
	s := startUnconfiguredTree(t)
	t.Setenv("DOMINION_STATE", s.state)
	made := filepath.Join(s.dir, "made")
	order := func(opt client.Options, method string, args any) (answered string, err error) {
		c, err := client.New(t.Context(), "web*", opt)
		noError(t, err)
		defer c.Close()

		job, err := c.Call(t.Context(), method, args)
		if err != nil {
			return "", err
		}
		results, err := job.ByMachine()
		maps.DeleteFunc(results, func(_ string, r call.Result) bool { return r.Code != call.OK })
		return strings.Join(slices.Sorted(maps.Keys(results)), " "), err
	}

	if got, err := order(client.Options{}, "test.ping", nil); got != "web1 web2" || err != nil {
		t.Errorf("zero options reach %q, %v; want web1 and web2", got, err)
	}
	if got, err := order(client.Options{Direct: true}, "test.ping", nil); got != "web1" || err != nil {
		t.Errorf("Direct reaches %q, %v; want web1", got, err)
	}

	touch := map[string]any{"argv": []string{"touch", made}}
	_, err := order(client.Options{Exclude: "wbe2"}, "command.run", touch)
	if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), "did you mean web2?") {
		t.Errorf("a mistyped exclusion gives %v; want a refusal that names it", err)
	}
	if fleettest.Exists(made) {
		t.Error("the refused order has run")
	}
	got, err := order(client.Options{Exclude: "wbe2", Force: true}, "command.run", touch)
	if got != "web1 web2" || err != nil {
		t.Errorf("Force reaches %q, %v; want web1 and web2", got, err)
	}
}
