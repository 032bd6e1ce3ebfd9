package minion

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/modules/site"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/module"
)

// siteProgram is a module in shell whose one method says a text.
func siteProgram(name, says string) string {
	return fmt.Sprintf(`#!/bin/sh
[ "$1" = call ] && { echo '{"says": "%s"}'; exit; }
echo '{"name": "%s", "doc": "A test.", "methods": [{"name": "say", "doc": "Says it.", "effect": "read",
  "output": [{"name": "says", "type": "string", "doc": "what it says"}]}]}'
`, says, name)
}

func writeModule(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path+"~", []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+"~", path); err != nil {
		t.Fatal(err)
	}
}

func modulesDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "modules.d")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// offers is what an overlord is told of.
type offers struct {
	mu     sync.Mutex
	hello  []byte
	told   [][]byte
	refuse error // what the next one gets
}

func (f *offers) listen(o *Overlord) {
	o.Hello = func(theirs, _ *fleetpb.Hello) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.hello = theirs.Offer
	}
	o.Serve = func(method string, args []byte) ([]byte, error) {
		if method != session.MethodOffer {
			return []byte("{}"), nil
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if err := f.refuse; err != nil {
			f.refuse = nil
			return nil, err
		}
		var in session.OfferArgs
		if err := json.Unmarshal(args, &in); err != nil {
			return nil, err
		}
		f.told = append(f.told, in.Digest)
		return []byte("{}"), nil
	}
}

func (f *offers) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.told)
}

// last reports whether the overlord was told of that digest last.
func (f *offers) last(digest []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.told) > 0 && bytes.Equal(f.told[len(f.told)-1], digest)
}

// offerAt asks a machine for what it offers, and holds it against the digest.
func offerAt(p *Peer, digest []byte) module.Offer {
	p.Overlord.T.Helper()
	var r session.OfferResult
	if err := json.Unmarshal(Must[[]byte](p.Overlord.T)(p.Own(session.MethodOffer, nil)), &r); err != nil {
		p.Overlord.T.Fatal(err)
	}
	if sum := sha256.Sum256(r.Offer); string(sum[:]) != string(digest) {
		p.Overlord.T.Errorf("the offer does not have the digest that was told")
	}
	offer := Must[module.Offer](p.Overlord.T)(module.ParseOffer(r.Offer))
	offer.Disabled = slices.DeleteFunc(offer.Disabled, func(d module.Disabled) bool { return slices.Contains([]string{"check", "package", "service"}, d.Name) }) // what this machine lacks
	return offer
}

func TestSiteModules(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f)
	var told offers
	told.listen(o)
	o.ListenWith(NewOffice(f))
	dir := modulesDir(t)
	writeModule(t, dir, "first", siteProgram("first", "one"))
	writeModule(t, dir, "broken", "#!/bin/sh\necho no python >&2\nexit 1\n")
	reload := make(chan os.Signal, 1)
	start(t, Config{
		Name: "web1", State: filepath.Join(t.TempDir(), "state"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert),
		ModulesDir: dir, ModulesPush: true, Reload: reload,
	})
	p := o.Peer()
	offer := offerAt(p, told.hello)
	if len(offer.Methods) != 1 || offer.Methods[0].Name != "first.say" || len(offer.Disabled) != 1 || offer.Disabled[0].Name != "broken" {
		t.Errorf("offer %+v", offer)
	}
	says := func(method, want string) {
		t.Helper()
		r := p.Do(f.Call(t, Draft{Method: method}))
		WantCode(t, r, call.OK)
		if string(r.Output) != want {
			t.Errorf("%s: %s; want %s", method, r.Output, want)
		}
	}
	says("first.say", `{"says":"one"}`)
	// One that comes later is there without a restart; an overlord that is busy hears of it again.
	told.mu.Lock()
	told.refuse = call.Errorf(call.Busy, "too much")
	told.mu.Unlock()
	writeModule(t, dir, "second", siteProgram("second", "two"))
	wait.Until(t, "the overlord is told", func() bool { return told.count() == 1 })
	if offer := offerAt(p, told.told[0]); len(offer.Methods) != 2 {
		t.Errorf("offer %+v", offer)
	}
	says("second.say", `{"says":"two"}`)
	// SIGHUP has those that are disabled tried again: what they need may be there now.
	writeModule(t, dir, "broken", "#!/bin/sh\n. "+filepath.Dir(dir)+"/lib\n")
	wait.Until(t, "its reason is another", func() bool { return told.count() == 2 })
	if err := os.WriteFile(filepath.Join(filepath.Dir(dir), "lib"), []byte(siteProgram("broken", "three")), 0o600); err != nil {
		t.Fatal(err)
	}
	reload <- os.Interrupt
	wait.Until(t, "the overlord is told", func() bool { return told.count() == 3 })
	says("broken.say", `{"says":"three"}`)
	// An order installs one; when it is answered it can be called.
	text := siteProgram("pushed", "four")
	args := Must[[]byte](t)(json.Marshal(map[string]string{"name": "pushed", "content": text, "digest": site.DigestOf([]byte(text))}))
	WantCode(t, p.Do(f.Call(t, Draft{Method: "module.install", Args: string(args)})), call.OK)
	if told.count() != 4 {
		t.Errorf("the overlord was told %d times; want 4", told.count())
	}
	says("pushed.say", `{"says":"four"}`)
	WantCode(t, p.Do(f.Call(t, Draft{Method: "module.remove", Args: `{"name":"pushed"}`})), call.OK)
	WantCode(t, p.Do(f.Call(t, Draft{Method: "pushed.say"})), call.NotFound)
}

// TestSiteModulesHang: a module that hangs does not keep the agent from its overlord.
func TestSiteModulesHang(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f)
	var told offers
	told.listen(o)
	o.ListenWith(NewOffice(f))
	dir := modulesDir(t)
	writeModule(t, dir, "hangs", "#!/bin/sh\nsleep 1000\n")
	writeModule(t, dir, "works", siteProgram("works", "yes"))
	start(t, Config{Name: "web1", State: filepath.Join(t.TempDir(), "state"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert), ModulesDir: dir})
	p := o.Peer()
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	var digest [sha256.Size]byte
	wait.Until(t, "the overlord is told", func() bool { // of what built-in modules lack here, maybe, and then of all
		var r session.OfferResult
		if err := json.Unmarshal(Must[[]byte](t)(p.Own(session.MethodOffer, nil)), &r); err != nil {
			t.Fatal(err)
		}
		digest = sha256.Sum256(r.Offer)
		return strings.Contains(string(r.Offer), "works.say") && told.last(digest[:])
	})
	if offer := offerAt(p, digest[:]); len(offer.Methods) != 1 || len(offer.Disabled) != 1 || !strings.Contains(offer.Disabled[0].Reason, "did not finish within 5s") {
		t.Errorf("offer %+v", offer)
	}
	WantCode(t, p.Do(f.Call(t, Draft{Method: "works.say"})), call.OK)
	WantCode(t, p.Do(f.Call(t, Draft{Method: "module.remove", Args: `{"name":"works"}`})), call.Denied)
}

func TestModulesConfig(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		cfg  Config
		want string
	}{
		{Config{ModulesDir: "modules.d"}, `modules_dir: "modules.d" is not an absolute path`},
		{Config{ModulesMemory: -1}, "modules_memory_mb: -1 is not between"},
	} {
		test.cfg.Name, test.cfg.Overlords = "web1", []string{"dc1"}
		test.cfg.Root = t.TempDir()
		if err := test.cfg.Check(); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v; want %q", err, test.want)
		}
	}
}
