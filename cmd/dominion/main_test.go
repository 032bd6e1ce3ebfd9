package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/module"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // With the default, the collector takes a quarter of the CPU time, also in the commands.

	p := program()
	p.Root = os.Getenv("HOST_ROOT")
	run := func() { os.Exit(runProgram(context.Background(), p)) }

	programs := map[string]func(){"dominion": run}
	for _, n := range p.Names() {
		programs[n.Name] = run
	}
	testscript.Main(m, programs)
}

// The keys of what scripts keep in their environment.
type (
	testKey  struct{} // testing.TB
	fleetKey struct{} // *scriptFleet
)

type scriptFleet struct {
	*fleettest.Fleet
	minions map[string]*fleettest.Minion
	subs    map[string]*fleettest.Fleet
}

func TestScripts(t *testing.T) { runScripts(t, "testdata/script") }

func runScripts(t *testing.T, dir string) {
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		UpdateScripts:       os.Getenv("UPDATE_SCRIPTS") != "",
		Setup: func(env *testscript.Env) error {
			tb, ok := env.T().(testing.TB)
			if !ok {
				return errors.New("testscript gave no testing.TB")
			}
			env.Values[testKey{}] = tb
			env.Values[fleetKey{}] = &scriptFleet{minions: make(map[string]*fleettest.Minion), subs: make(map[string]*fleettest.Fleet)}
			env.Setenv("HOME", filepath.Join(env.WorkDir, "home"))
			env.Setenv("XDG_CONFIG_HOME", "")
			env.Setenv("HOST_ROOT", filepath.Join(env.WorkDir, "host")) // Default paths lead there.
			env.Setenv("GORACE", "atexit_sleep_ms=0")                   // otherwise each command ends a second late
			env.Setenv("DOMINION_STATE", filepath.Join(env.WorkDir, "nowhere"))
			lab, err := filepath.Abs("../../confd/testdata/config.data")
			if err != nil {
				return err
			}
			env.Setenv("LAB", lab)
			return os.MkdirAll(filepath.Join(env.WorkDir, "home"), 0o700)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":      cmdExits,
			"eventually": cmdEventually,
			"fleet":      cmdFleet,
			"site":       cmdSite,
			"watched":    cmdWatched,
			"boots":      cmdBoots,
			"bmc":        cmdBMC,
			"reports":    cmdReports,
			"enrol":      cmdEnrol,
			"leave":      cmdLeave,
			"await":      cmdAwait,
			"keep":       cmdKeep,
			"jobid":      cmdJobID,
			"sub":        cmdSub,
			"dies":       cmdDies,
			"returns":    cmdReturns,
			"database":   cmdDatabase,
			"port":       cmdPort,
			"serve":      cmdServe,
			"oldsite":    cmdOldSite,
			"face":       cmdFace,
		},
	})
}

// cmdExits runs "exits N COMMAND…" and wants exactly that exit code.
func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		ee, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		got = ee.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d; want %d", got, want)
	}
}

// cmdEventually runs "eventually COMMAND…", and repeats the command until it succeeds.
func cmdEventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: eventually COMMAND…")
	}
	wait.Until(ts.Value(testKey{}).(testing.TB), strings.Join(args, " ")+" succeeds", func() bool {
		return ts.Exec(args[0], args[1:]...) == nil
	})
}

// cmdKeep runs "keep VARIABLE FILE [FROM [TO]]": the file's text without line
// end, or those bytes of it, as a variable.
func cmdKeep(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 4 {
		ts.Fatalf("usage: keep VARIABLE FILE [FROM [TO]]")
	}
	text := strings.TrimSpace(ts.ReadFile(args[1]))
	for i, at := range slices.Backward(args[2:]) {
		n, err := strconv.Atoi(at)
		ts.Check(err)
		if i == 1 {
			text = text[:n]
		} else {
			text = text[n:]
		}
	}
	ts.Setenv(args[0], text)
}

// cmdPort runs "port VARIABLE": a UDP port that nobody has on 127.0.0.1 to 127.0.0.3.
func cmdPort(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: port VARIABLE")
	}
	for range 100 {
		port := 10000 + rand.IntN(20000)
		free := true
		for i := range byte(3) {
			conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, i+1), Port: port})
			if err != nil {
				free = false
				continue
			}
			ts.Check(conn.Close())
		}
		if free {
			ts.Setenv(args[0], strconv.Itoa(port))
			return
		}
	}
	ts.Fatalf("no free port")
}

// cmdServe runs "serve DIR VARIABLE": a web server with the files of a directory.
func cmdServe(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: serve DIR VARIABLE")
	}
	s := httptest.NewServer(http.FileServer(http.Dir(ts.MkAbs(args[0]))))
	ts.Defer(s.Close)
	ts.Setenv(args[1], s.URL)
}

// cmdJobID runs "jobid VARIABLE": the job of the JSON line in stdout.
func cmdJobID(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: jobid VARIABLE")
	}
	var row struct{ Job string }
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &row))
	ts.Setenv(args[0], row.Job)
}

// cmdFleet runs "fleet [guard=N] NAME…": an overlord that signs the names given
// at once, and a minion for each. Its configuration is overlord.yaml, if the script has such a file; its hooks are in hooks.d. DOMINION_STATE, ADDR and PIN then lead to it.
func cmdFleet(ts *testscript.TestScript, neg bool, names []string) {
	if neg {
		ts.Fatalf("unsupported: ! fleet")
	}
	var cfg settings.Config
	if path := ts.MkAbs("overlord.yaml"); fleettest.Exists(path) {
		var err error
		cfg, err = settings.LoadConfig(path)
		ts.Check(err)
	}
	if dir := ts.MkAbs("hooks.d"); fleettest.Exists(dir) {
		cfg.Hooks.Dir = dir
	}
	if len(names) > 0 && strings.HasPrefix(names[0], "guard=") {
		n, err := strconv.Atoi(names[0][len("guard="):])
		ts.Check(err)
		cfg.Guard, names = n, names[1:]
	}
	if len(names) > 0 {
		cfg.Autosign = []settings.AutosignRule{{Names: strings.Join(names, ",")}}
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	f.Fleet = fleettest.Start(ts.Value(testKey{}).(testing.TB), cfg)
	for _, n := range names {
		f.minions[n] = f.Enrol(n, minionConfig(ts, n))
	}
	f.Await(len(names))
	ts.Setenv("DOMINION_STATE", f.State)
	ts.Setenv("ADDR", f.Address)
	ts.Setenv("PIN", f.Pin)
}

// minionConfig is that of NAME.yaml, if the script has such a file.
func minionConfig(ts *testscript.TestScript, name string) minion.Config {
	cfg, err := minion.LoadConfig(ts.MkAbs(name + ".yaml"))
	if !errors.Is(err, fs.ErrNotExist) {
		ts.Check(err)
	}
	return cfg
}

// cmdSub runs "sub NAME MINION…": an overlord below the fleet's, with minions.
func cmdSub(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: sub NAME MINION…")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	resp, err := f.Conn.Admin.CreateToken(f.T.Context(), &apipb.CreateTokenRequest{Name: args[0], Role: "overlord"})
	ts.Check(err)
	sub := fleettest.Start(f.T, settings.Config{
		State: filepath.Join(f.T.TempDir(), args[0]), Name: args[0], Parent: f.Address, Pin: f.Pin, Token: resp.Token,
		Autosign: []settings.AutosignRule{{Names: "*"}},
	})
	f.subs[args[0]] = sub
	for _, name := range args[1:] {
		sub.Enrol(name, minion.Config{})
	}
	sub.Await(len(args) - 1)
	f.Until(args[0]+" is connected", func() bool { return f.minion(args[0]).GetConnected() })
	f.Until("the top knows its machines", func() bool {
		all := &apipb.ResolveRequest{Target: strings.Join(args, ","), Delegate: true}
		found, err := f.Conn.Fleet.Resolve(f.T.Context(), all)
		return err == nil && found.UnknownCount == 0
	})
}

// cmdDies runs "dies [NAME]": the sub-overlord ends, or the fleet's overlord.
func cmdDies(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 1 {
		ts.Fatalf("usage: dies [NAME]")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	if len(args) == 0 {
		f.Down()
		return
	}
	f.subs[args[0]].Down()
	f.Until(args[0]+" is gone", func() bool { return !f.minion(args[0]).GetConnected() })
}

// cmdReturns runs "returns [URL]": the fleet's overlord is started again, with its
// store in that database.
func cmdReturns(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 1 {
		ts.Fatalf("usage: returns [URL]")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	f.SetStore(strings.Join(args, ""))
	f.Up()
	f.Await(len(f.minions))
}

// cmdDatabase runs "database VARIABLE": the URL of an empty database of a PostgreSQL server.
func cmdDatabase(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: database VARIABLE")
	}
	ts.Setenv(args[0], pgtest.New(ts.Value(testKey{}).(testing.TB)).Database())
}

// cmdEnrol runs "enrol NAME [TOKENFILE]": a minion more, which may have to wait
// for its signature. "await NAME" waits until it is connected.
func cmdEnrol(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: enrol NAME [TOKENFILE]")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	cfg := minionConfig(ts, args[0])
	cfg.State = ts.MkAbs("state-" + args[0])
	if len(args) == 2 {
		cfg.TokenFile = ts.MkAbs(args[1])
	}
	f.minions[args[0]] = f.Enrol(args[0], cfg)
}

// cmdLeave runs "leave NAME": the minion ends.
func cmdLeave(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: leave NAME")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	ts.Check(f.minions[args[0]].Stop())
	f.Until(args[0]+" is gone", func() bool { return !f.minion(args[0]).GetConnected() })
}

// cmdAwait runs "await pending|connected NAME", "await results JOB NAME" (the
// machine's result is stored), "await jobs N" (so many run), "await method NAME" (the overlord knows it), "await FILE", or "await output FILE" (it is not empty).
func cmdAwait(ts *testscript.TestScript, neg bool, args []string) {
	f := ts.Value(fleetKey{}).(*scriptFleet)
	switch {
	case neg:
		ts.Fatalf("unsupported: ! await")
	case len(args) == 1:
		wait.Until(ts.Value(testKey{}).(testing.TB), args[0]+" is there", func() bool { return fleettest.Exists(ts.MkAbs(args[0])) })
	case len(args) == 2 && args[0] == "connected":
		f.Until(args[1]+" is connected", func() bool { return f.minion(args[1]).GetConnected() })
	case len(args) == 2 && args[0] == "jobs":
		f.Until(args[1]+" jobs run", func() bool { return f.running() == args[1] })
	case len(args) == 2 && args[0] == "method":
		f.Until("some machine has "+args[1], func() bool {
			all, err := f.Conn.Catalogue(f.T.Context(), args[1])
			return err == nil && slices.ContainsFunc(all.Schemas, func(s module.Schema) bool { return s.Name == args[1] })
		})
	case len(args) == 2 && args[0] == "output":
		wait.Until(ts.Value(testKey{}).(testing.TB), "there is something in "+args[1], func() bool {
			info, err := os.Stat(ts.MkAbs(args[1]))
			return err == nil && info.Size() > 0
		})
	case len(args) == 3 && args[0] == "results":
		id, err := call.ParseJobID(args[1])
		ts.Check(err)
		f.Until(args[2]+" has answered", func() bool { return f.answered(id, args[2]) })
	case len(args) == 3 && args[0] == "records":
		f.Until("the audit log has "+args[1]+" records of "+args[2], func() bool { return strconv.Itoa(f.records(args[2])) == args[1] })
	case len(args) == 2 && args[0] == "pending":
		f.Until(args[1]+" has asked", func() bool {
			resp, err := f.Conn.Admin.Certs(f.T.Context(), &apipb.CertsRequest{PendingOnly: true, Name: args[1]})
			return err == nil && len(resp.GetPending()) > 0
		})
	default:
		ts.Fatalf("usage: await FILE | await output FILE | await pending|connected|method NAME | await results JOB NAME | await records N ACTION")
	}
}

// records counts those of an action on the audit log.
func (f *scriptFleet) records(action string) int {
	stream, err := f.Conn.Audit.List(f.T.Context(), &apipb.AuditListRequest{Action: action})
	if err != nil {
		f.T.Fatal(err)
	}
	defer stream.Close()
	n := 0
	for stream.Receive() {
		if len(stream.Msg().GetLeafHash()) > 0 { // otherwise it is a sign of life
			n++
		}
	}
	return n
}

// answered reports whether a machine's result of a job is there.
func (f *scriptFleet) answered(id call.JobID, name string) bool {
	job, err := f.Conn.Watch(f.T.Context(), id, client.WatchOptions{Now: true})
	if err != nil {
		f.T.Fatal(err)
	}
	defer job.Close() // only read from
	for _, err := range job.Events() {
		if err != nil {
			f.T.Fatal(err)
		}
	}
	return !slices.Contains(job.Awaited(), name)
}

// minion returns what the overlord knows of a machine; nil: nothing.
func (f *scriptFleet) minion(name string) *apipb.Minion {
	resp, err := f.Conn.Fleet.Minions(f.T.Context(), &apipb.MinionsRequest{Target: name})
	if err != nil || len(resp.GetMinions()) != 1 {
		return nil
	}
	return resp.GetMinions()[0]
}

// Every command says what it does, shows an example, and checks its words.
func TestEveryCommandIsDescribed(t *testing.T) {
	a := cli.NewApp(program(), os.Stdin, os.Stdout, os.Stderr, os.Getenv)
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" || c.Example == "" || c.Args == nil {
			t.Errorf("%s: short %q, example %q, checks its words: %v", c.CommandPath(), c.Short, c.Example, c.Args != nil)
		}
		if c.HasSubCommands() && c.RunE == nil {
			t.Errorf("%s does not say what is missing", c.CommandPath())
		}
		for _, k := range c.Commands() {
			walk(k)
		}
	}
	walk(a.Root())
}
