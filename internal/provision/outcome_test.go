package provision

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/provision/wire"
)

const (
	macC  = "52:54:00:00:00:0C"
	alice = "operator/alice"
	home  = "192.0.2.1" // the address of httptest's requests
)

// newNodeBench has the node n1 with two cards.
func newNodeBench(t *testing.T) *bench {
	b := newBench(t, nil)
	if _, err := b.Add(t.Context(), alice, Spec{HWAddr: macA + "," + macB, Name: "n1", Enabled: true}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bench) set(name string, c Change) {
	b.t.Helper()
	if _, err := b.Set(b.t.Context(), alice, []string{name}, c); err != nil {
		b.t.Fatal(err)
	}
}

// send sends a request of a boot, and returns the HTTP status.
func (b *bench) send(boot BootScript, what string, req wire.Request) int {
	req.HWAddr, req.Nonce, req.State = []string{boot.HWAddr}, boot.Nonce, StateInit
	text, _ := json.Marshal(req)
	w := httptest.NewRecorder()
	b.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodPost, wire.Path+what, bytes.NewReader(text)))
	return w.Code
}

func (b *bench) putFile(name string, size int) {
	name = filepath.Join(b.cfg.Statedir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(name, make([]byte, size), 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// play boots n1 and does what the words say.
func (b *bench) play(words string) (boot BootScript) {
	b.t.Helper()
	b.pass(nonceEvery)
	boot = b.claim(macA, home)
	for word := range strings.FieldsSeq(words) {
		status := http.StatusOK
		switch word {
		case "kernel": // and the initramfs
			b.progress.reach("n1", b.node("n1").Addr, StageStarting)
		case "script":
			status = max(b.send(boot, "script", wire.Request{}), b.send(boot, "join", wire.Request{}))
		case "only-script":
			status = b.send(boot, "script", wire.Request{})
		case "exit0":
			status = b.send(boot, "result", wire.Request{})
		case "exit1":
			status = b.send(boot, "result", wire.Request{Exit: 1})
		case "enrol":
			nonce := b.m.nonces["n1"]
			nonce.Used = b.now
			b.m.nonces["n1"] = nonce
		case "connect":
			b.pass(time.Second)
			b.connected = b.now
		case "hold":
			b.set("n1", Change{Boot: new(BootHold)})
			b.set("n1", Change{Boot: new(BootProvision)})
		case "go-back":
			b.set("n1", Change{VNFS: new("old")})
		case "hour":
			b.pass(NonceLife)
		default:
			status = b.send(boot, "report", wire.Request{Outcome: word, Detail: "no disk ; shell"})
		}
		if status > http.StatusNoContent {
			b.t.Fatalf("%s: status %d, with %+v", word, status, boot)
		}
	}
	return boot
}

func TestWhatFollowsABoot(t *testing.T) {
	const fails = "script exit1"
	for name, x := range map[string]struct {
		boots []string
		want  Boot
		why   string
	}{
		"diskless":                     {[]string{"script exit0", "script exit0", "script exit0", "script exit0"}, BootProvision, ""},
		"installed":                    {[]string{"script installed finished exit0"}, BootLocal, ""},
		"the script restarts":          {[]string{"script installed"}, BootLocal, ""},
		"reported twice":               {[]string{"script installed installed exit0 exit0"}, BootLocal, ""},
		"it fails after it installed":  {[]string{"script installed exit1"}, BootProvision, ""},
		"power lost in the middle":     {[]string{"script"}, BootProvision, ""},
		"installed at the third try":   {[]string{fails, fails, "script installed"}, BootLocal, ""},
		"three failures":               {[]string{fails, fails, fails}, BootHold, "3 failed boots: the script ended with status 1. To try again, run: dominion node retry n1"},
		"the script's own reason":      {[]string{fails, fails, "script failed exit1 failed"}, BootHold, ": no disk , shell."},
		"one failure, reported thrice": {[]string{"script exit1 exit1 exit1"}, BootProvision, ""},
		"a success in between":         {[]string{fails, fails, "script exit0", fails, fails}, BootProvision, ""},
		"no system after the script":   {[]string{"script exit0 failed", "script exit0 failed", "script exit0 failed"}, BootHold, "no disk"},
		"never a result":               {[]string{"script", "script", "script"}, BootHold, "before its script reported"},
		"no driver":                    {[]string{"kernel", "kernel", "kernel"}, BootHold, "before it asked for its script"},
		"only curl":                    {[]string{"", "", "", ""}, BootProvision, ""},
		"curl between failures":        {[]string{fails, "", fails, "", fails}, BootHold, "3 failed"},
		"kexec after the report":       {[]string{"script finished", "script finished", "script finished"}, BootProvision, ""},
		"kexec into a minion":          {[]string{fails, fails, "script enrol", fails}, BootProvision, ""},
		"kexec for an hour":            {[]string{"script", "script", "script hour", "script"}, BootProvision, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newNodeBench(t)
			for _, words := range x.boots {
				b.play(words)
			}
			for range 2 {
				if got := b.play(""); got.Boot != x.want || !strings.Contains(got.Why, x.why) || (got.Nonce != "") != (x.want == BootProvision) {
					t.Errorf("it boots as %+v; want %s, %q", got, x.want, x.why)
				}
			}
			if _, open := b.m.alarms["n1"]; open != (x.want == BootHold) {
				t.Errorf("the open events are %q", b.m.alarms)
			}
			b.set("n1", Change{Boot: new(BootProvision)})
			b.play(fails)
			if got := b.play(""); got.Nonce == "" || len(b.m.alarms) > 0 {
				t.Errorf("after boot=provision and one failure, it boots as %+v, with the events %q", got, b.m.alarms)
			}
		})
	}
}

func TestBootFailsIfItsAgentNoLongerEnrols(t *testing.T) {
	const good, crash = "script exit0 enrol connect", "script exit0"
	for name, c := range map[string]struct {
		boots        []string
		wantFailures int
	}{
		"one crash":                   {boots: []string{good, crash}, wantFailures: 1},
		"three crashes":               {boots: []string{good, crash, crash, crash}, wantFailures: MaxFailures},
		"crashes after a hold":        {boots: []string{good + " hold", crash, crash}, wantFailures: 2},
		"a good boot in between":      {boots: []string{good, crash, crash, good, crash}, wantFailures: 1},
		"the old capsule is set late": {boots: []string{good, crash, crash, crash + " go-back"}, wantFailures: 1},
		"good boots":                  {boots: []string{good, good, good}},
		"it never had an agent":       {boots: []string{crash, crash, crash}},
		"it ran for an hour":          {boots: []string{good, crash + " hour"}},
		"its agent keeps its key":     {boots: []string{good, crash + " connect"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newNodeBench(t)
			for _, words := range c.boots {
				b.play(words)
			}
			next := b.play("")
			if n := b.node("n1"); n.Failures != c.wantFailures || (next.Boot == BootHold) != n.Stopped() {
				t.Errorf("it has %d failures, and boots as %+v; want %d", n.Failures, next, c.wantFailures)
			}
		})
	}
}

func TestInstalledNode(t *testing.T) {
	b := newNodeBench(t)
	boot := b.play("script installed")
	if status := b.send(boot, "script", wire.Request{}); status != http.StatusForbidden {
		t.Errorf("its nonce still opens the script: %d", status)
	}
	b.set("n1", Change{Description: new("rack 4")})
	if len(b.m.nonces) != 1 {
		t.Error("a description has withdrawn the join token that is on its disk")
	}
	b.set("n1", Change{Boot: new(BootProvision)})
	if status := b.send(boot, "report", wire.Request{Outcome: wire.Installed}); status != http.StatusForbidden || b.node("n1").Boot != BootProvision {
		t.Errorf("a late report undoes the operator's change: %d", status)
	}
	b.play("script installed")
	for _, x := range []struct {
		by   string
		want Boot
	}{{macA + "," + macC, BootLocal}, {macB, BootProvision}} {
		if n, err := b.Replace(t.Context(), alice, macA, x.by); err != nil || n.Boot != x.want {
			t.Errorf("replaced by %s, it boots %s, %v; want %s", x.by, n.Boot, err, x.want)
		}
	}
}

func TestDisabledNodeIsNotStopped(t *testing.T) {
	b := newNodeBench(t)
	b.set("n1", Change{Enabled: new(false)})
	for range MaxFailures + 1 {
		b.play("only-script failed exit1")
	}
	if n := b.node("n1"); n.Failures != 0 {
		t.Errorf("it has %d failures", n.Failures)
	}
}

func TestDisabledNodeGetsNoTokenAndNoFile(t *testing.T) {
	b := newNodeBench(t)
	boot := b.play("only-script")
	askForFile := func() int {
		r := httptest.NewRequest(http.MethodGet, wire.Path+"files/vnfs/v/none", nil)
		r.Header.Set("Authorization", wire.Authorization(boot.HWAddr, boot.Nonce))
		w := httptest.NewRecorder()
		b.Handler().ServeHTTP(w, r)
		return w.Code
	}

	b.set("n1", Change{Enabled: new(false)})
	if join, file := b.send(boot, "join", wire.Request{}), askForFile(); join != 403 || file != 403 {
		t.Errorf("a disabled node gets the status %d for a token, and %d for a file; want 403 twice", join, file)
	}
	b.set("n1", Change{Enabled: new(true)})
	if join, file := b.send(boot, "join", wire.Request{}), askForFile(); join != 200 || file != 404 {
		t.Errorf("an enabled node gets the status %d for a token, and %d for a missing file; want 200 and 404", join, file)
	}
}

func TestRemovalClosesTheEvent(t *testing.T) {
	b := newNodeBench(t)
	for range MaxFailures {
		b.play("script exit1")
	}
	open := len(b.m.alarms)
	if _, err := b.Delete(t.Context(), alice, []string{"n1"}); err != nil || open != 1 || len(b.m.alarms) != 0 || len(b.Boots()) != 0 {
		t.Errorf("%v; %d events were open, and now %q; boots: %v", err, open, b.m.alarms, b.Boots())
	}
}

func TestEitherCardBoots(t *testing.T) {
	b := newNodeBench(t)
	b.claim(macA, home)
	second := b.claim(macB, home)
	if second.Node != "n1" || b.send(second, "script", wire.Request{}) != http.StatusOK || len(b.m.nodes) != 1 {
		t.Fatalf("the second card boots as %+v", second)
	}
	if got := b.claim(macA, home); got.Why != holdTooSoon {
		t.Errorf("the cards take turns without a pause: %+v", got)
	}
	b.send(second, "result", wire.Request{Exit: 1})
	b.pass(nonceEvery)
	if got := b.claim(macA, "192.0.2.2"); got.Nonce == "" {
		t.Errorf("after a failure, the other card boots as %+v", got)
	}
	if got := b.claim(macB, home); got.Why != holdClaimed+macB {
		t.Errorf("during a boot, another address boots as %+v", got)
	}
}

func TestParseMACs(t *testing.T) {
	both := macA + " " + macB
	for list, want := range map[string]string{
		macA + "," + macB: both, macA + ", " + macB + ",": both, both: both, "52 54 00 00 00 0a,5254.0000.000b": both, macA + ",52-54-00-00-00-0a": macA,
		"": "", ",": "", macA + ",x": "", "52 54 00": "",
	} {
		if got, err := ParseMACs(list); strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("ParseMACs(%q) = %q, %v; want %q", list, got, err, want)
		}
	}
}
