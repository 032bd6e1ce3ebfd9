//go:build system

package systemtest_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"dominion/internal/testing/fleettest/program"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const (
	secretMarker = "hunter2-marker"
	openMarker   = "open-to-everybody"
)

var base64Run = regexp.MustCompile(`[A-Za-z0-9+/]{16,}`)

// hasMarker also looks into base64, at any depth.
func hasMarker(text []byte, marker string) bool {
	if bytes.Contains(text, []byte(marker)) {
		return true
	}
	return slices.ContainsFunc(base64Run.FindAll(text, -1), func(run []byte) bool {
		plain, _ := base64.RawStdEncoding.AppendDecode(nil, run)
		return hasMarker(plain, marker)
	})
}

// secretSite is a tree in which ann has used a closed file in every way. bob may read everything.
type secretSite struct {
	*site
	low      *site
	ann, bob *user
	open     string // open is a directory that every user can enter.
}

func newSecretSite(t *testing.T) *secretSite {
	s, low := startSiteWithSub(t)
	f := &secretSite{site: s, low: low, ann: s.login("ann"), bob: s.login("bob"), open: makeSiteDir(t)}
	for _, at := range []*site{s, low} {
		at.write(policyFile, `
- {operators: "ann,root", methods: "@admin", targets: "*"}
- {operators: bob, methods: "copy.put,overlord.schedules,overlord.policy", read: "*", targets: "*"}`)
		at.root.do("reload")
	}
	return f
}

func (f *secretSite) put(name, content string, mode fs.FileMode) string {
	path := filepath.Join(f.open, name)
	noError(f.t, os.MkdirAll(filepath.Dir(path), 0o755))
	noError(f.t, os.WriteFile(path, []byte(content), mode))
	return path
}

// listCached returns the files in the caches of both overlords that have a marker.
func (f *secretSite) listCached(marker string) (found []string) {
	for _, s := range []*site{f.site, f.low} {
		files, _ := filepath.Glob(s.state + "/blobs/*")
		for _, file := range files {
			if content, _ := os.ReadFile(file); bytes.Contains(content, []byte(marker)) { // It may just have gone.
				found = append(found, file)
			}
		}
	}
	return found
}

func TestFleetSecretStaysWithItsAuthor(t *testing.T) {
	t.Parallel()
	f := newSecretSite(t)
	f.copySideBySide()
	f.useSecret("m01")
	f.useSecret("low-1")
	f.until("the caches have no secret", func() bool { return f.listCached(secretMarker) == nil })

	api := twoTeams{site: f.site}
	if routes := f.listRoutesWith(api.openAPI(f.ann, "ann"), secretMarker, false); len(routes) < 2 {
		t.Errorf("the author gets her secret only from %q; want from results and schedules", routes)
	}
	if routes := f.listRoutesWith(api.openAPI(f.bob, "bob"), openMarker, false); len(routes) == 0 {
		t.Error("bob does not even get the content of an open file")
	}
	f.tryCommands()
	below := &secretSite{site: f.low}
	bobBelow := (&twoTeams{site: f.low}).openAPI(f.bob, "bob")
	if below.listRoutesWith(bobBelow, openMarker, false) == nil || below.listRoutesWith(bobBelow, secretMarker, false) != nil {
		t.Error("at the site, want bob to get the open file, and not the secret")
	}
	if routes := f.listRoutesWith(api.openAPI(f.bob, "bob"), secretMarker, true); routes != nil {
		t.Errorf("bob gets the secret from %q", routes)
	}
}

func (f *secretSite) useSecret(machine string) {
	text := "PASSWORD=" + secretMarker + "\n"
	at := func(name string) string { return filepath.Join(f.open, machine, name) }
	put := func(name, content string, mode fs.FileMode) string { return f.put(machine+"/"+name, content, mode) }
	key, large := put("key", text, 0o600), put("large", text+strings.Repeat("x\n", 200_000), 0o600)
	plain, motd := put("plain", text, 0o644), put("motd", openMarker, 0o644)
	put("old", "user=app\n"+text, 0o600)
	put("kept", "old\n", 0o600)
	inClosed := put("closed/file", text, 0o644)
	noError(f.t, os.Chmod(at("closed"), 0o700))
	call := func(line string) *command { return f.ann.do("call " + machine + " " + line) }
	copyTo := func(source, name, flags string) *command {
		return f.ann.do("copy " + source + " " + machine + ":" + at(name) + " " + flags)
	}

	copyTo(key, "copied", "")
	copyTo(large, "copied-large", "")
	copyTo(plain, "by-mode", "--mode 0640")
	copyTo(plain, "kept", "")
	copyTo(plain, "closed/new", "")
	copyTo(plain, "private", "--private")
	put("tree/extra", "", 0o644)
	copyTo(at("closed"), "tree", "--delete --max-delete 1 --yes-count 1")
	copyTo(motd, "old", "--dry-run").lacks(secretMarker).prints("no diff (not every user can read it; add --diff")
	copyTo(motd, "old", "--dry-run --diff").prints(secretMarker)
	copyTo(key, "new", "--dry-run").lacks(secretMarker)
	copyTo(key, "shown", "--diff").prints(secretMarker)

	call("file.write " + at("written") + " content=@" + key)
	call("file.write " + at("hidden") + " content=@" + plain + " --private")
	for _, name := range []string{"copied", "written", "hidden"} {
		if info, err := os.Stat(at(name)); err != nil || info.Mode() != 0o600 {
			f.t.Errorf("the new file %s is %v, %v; want the mode 0600", name, info.Mode(), err)
		}
	}
	call("file.write " + at("new") + " content=@" + key + " --dry-run").lacks(secretMarker).prints("diff=true")
	call("file.write " + motd + " content=@" + key + " --dry-run").lacks(secretMarker)
	call("file.append " + motd + " content=@" + key + " exact=true diff=true --dry-run").prints(secretMarker)
	call("file.append " + at("old") + " content=x exact=true --dry-run").lacks(secretMarker)
	call("file.append " + at("old") + " content=x exact=true diff=true --dry-run").prints(secretMarker)
	call("file.read " + motd).prints(openMarker)
	for _, path := range []string{key, inClosed} {
		call("file.read " + path).prints(secretMarker).lacks("dominion_closed")
		call("log.tail " + path).prints(secretMarker)
	}
	f.ann.do("run " + machine + " --private -- cat " + key).prints(secretMarker)
	f.ann.do("fetch " + machine + ":" + key + " " + at("fetched"))

	steps := put("steps.yaml", fmt.Sprintf("- {call: file.read, with: {path: %s}}\n- {copy: %s, to: %s, with: {diff: true}}\n",
		key, key, at("step")), 0o644)
	f.ann.do("steps " + steps + " " + machine).lacks("dominion_closed")

	drift := put("drift.yaml", fmt.Sprintf("- {copy: %s, to: %s, with: {diff: true}}\n", key, at("drift")), 0o644)
	f.ann.do("schedule set drift-" + machine + " " + machine + " --every 10s --drift --steps " + drift)
	f.ann.sees("events --open", "drift-"+machine)
	f.ann.do("schedule pause drift-" + machine)
	f.ann.do("schedule set private-" + machine + " " + machine + " --every 300d --private -- echo " + secretMarker)
	f.ann.do("schedule set input-" + machine + " " + machine + " --every 300d --stdin " + key + " -- wc")
	f.ann.do("schedule run private-" + machine).prints(secretMarker)
}

func (f *secretSite) listJobs() (ids []string) {
	var list struct{ Jobs []struct{ Job string } }
	noError(f.t, json.Unmarshal(f.root.do("job list --limit 500 -o json").out.Bytes(), &list))
	for _, j := range list.Jobs {
		ids = append(ids, j.Job)
	}
	if len(ids) < 20 || ids[0] == "" {
		f.t.Fatalf("the jobs are %q", ids)
	}
	return ids
}

// listRoutesWith asks every route about each job and schedule, and returns those whose answer has a marker.
func (f *secretSite) listRoutesWith(
	request func(verb, path, kind string, body []byte) string, marker string, mayChange bool,
) (routes []string) {
	jobs, procedures := f.listJobs(), listProcedures()
	isChange := func(p protoreflect.MethodDescriptor) bool {
		return !regexp.MustCompile(`^(Watch|LateResults|Jobs|List|Events|Preview|Verify)`).MatchString(string(p.Name()))
	}
	reads := slices.DeleteFunc(slices.Clone(procedures), isChange)
	if mayChange { // They come last, because they stop the schedules.
		reads = append(reads, procedures...)
	}

	for _, p := range reads {
		path := fmt.Sprintf("/%s/%s", p.Parent().FullName(), p.Name())
		subjects := []string{"", "*", "drift-m01", "private-m01", "input-m01", "drift-low-1"}
		if p.Input().Fields().ByName("job") != nil {
			subjects = append(subjects, jobs...)
		}
		for _, subject := range subjects {
			kind, body := encodeQuestion(p, subject)
			if hasMarker([]byte(request("POST", path, kind, body)), marker) {
				routes = append(routes, path)
				break
			}
		}
	}
	return routes
}

func encodeQuestion(p protoreflect.MethodDescriptor, subject string) (kind string, body []byte) {
	m := dynamicpb.NewMessage(p.Input())
	fillRequest(m, subject, subject, true)
	if steps := p.Input().Fields().ByName("steps"); steps != nil && steps.Kind() == protoreflect.BoolKind {
		m.Set(steps, protoreflect.ValueOf(true))
	}
	if body, _ = proto.Marshal(m); !p.IsStreamingServer() {
		return "application/proto", body
	}
	return "application/connect+proto", append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
}

func (f *secretSite) tryCommands() {
	hidden := 0
	for _, job := range f.listJobs() {
		results := f.bob.run("job", "results", job, "-o", "json").lacks(secretMarker)
		if strings.Contains(results.out.String(), "only ann and root on the overlord's host may see this result") {
			hidden++
			f.root.run("job", "results", job, "-o", "json").lacks("may see this result")
		}
	}
	if hidden < 20 {
		f.t.Errorf("only %d jobs tell bob why he sees no result", hidden)
	}
	steps := f.put("fails.yaml", "- {call: file.read, with: {path: "+f.open+"/key}}\n- {run: [false]}\n", 0o644)
	f.ann.ends(3, "steps "+steps+" m01")
	f.bob.ends(1, "job rerun "+f.newest()+" --from-failed --steps "+steps).tells("only ann can see which step")

	f.bob.do("audit list --limit 5000 -o json").lacks(secretMarker)
	f.bob.do("events -o json").lacks(secretMarker)
	f.bob.run("schedule", "sign", "drift-m01").exits(1).tells("only ann and root")
}

func TestFleetDigestOpensNoFileOfAColleague(t *testing.T) {
	t.Parallel()
	f := newSecretSite(t)
	noise := make([]byte, 3<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)

	for _, machine := range []string{"m01", "low-1"} {
		for name, content := range map[string]string{"small": openMarker, "large": openMarker + string(noise)} {
			source := f.put(machine+name, machine+content, 0o644)
			f.ann.do("copy " + source + " " + machine + ":" + source + ".ann")
			line := regexp.MustCompile(`manifest=\S+ manifest_size=\d+`).FindString(f.bob.do("job list --limit 1 -o json").word())

			stolen := source + ".bob"
			f.bob.ends(3, "call "+machine+" copy.put path="+stolen+" "+line).tells("no longer on the overlord")
			if _, err := os.Stat(stolen); err == nil {
				t.Errorf("bob has copied ann's %s file to %s by its digest", name, machine)
			}
			f.bob.do("copy " + source + " " + machine + ":" + stolen)
		}
	}

	// The author's own file is uploaded once, even across a restart.
	source := f.open + "/m01large"
	f.overlord.stop()
	f.up()
	f.await(2)
	var sent atomic.Int64
	token, elsewhere := f.write("again.token", f.root.do("operator add ann").word()), f.user("ann2")
	elsewhere.do("login ann --overlord "+countUploads(t, f.address, &sent)+" --pin "+f.pin+" --token-file", token)
	elsewhere.do("copy " + source + " m01:" + source + ".again")
	if n := sent.Load(); n == 0 || n > 50_000 {
		t.Errorf("a second copy of 3 MiB sends %d bytes to the overlord", n)
	}
}

// countUploads returns the address of a proxy that counts the bytes towards an overlord.
func countUploads(t *testing.T, overlord string, sent *atomic.Int64) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { listener.Close() })
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial("tcp", overlord)
		if err != nil {
			return
		}
		defer far.Close()
		go io.Copy(near, far)
		for buf := make([]byte, 32<<10); err == nil; {
			var n int
			n, err = near.Read(buf)
			sent.Add(int64(n))
			far.Write(buf[:n])
		}
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			go forward(near)
		}
	}()
	return listener.Addr().String()
}

// copySideBySide gives the end of one copy the chance to take the file from another.
func (f *secretSite) copySideBySide() {
	key := f.put("key", secretMarker, 0o600)
	for round := range 5 {
		var copies []*command
		for i := range 6 {
			copies = append(copies, f.ann.start("copy", key, fmt.Sprintf("m01:%s.%d.%d", key, round, i)))
		}
		for _, c := range copies {
			c.exits(0)
		}
	}
}

func TestFleetUpgradeKeepsOnlyTheCachedFilesOfOpenJobs(t *testing.T) {
	t.Parallel()
	f := &secretSite{site: startSite(t, program.LastRelease(t), 1)}
	f.low, f.open = f.site, f.dir
	away := f.minion("m02")
	f.await(2)
	away.stop()
	f.await(1)

	waiting := strings.Repeat(openMarker, 50_000)
	f.root.do("copy " + f.put("key", secretMarker, 0o600) + " m01:" + f.dir + "/key.copy")
	f.root.do("copy --async --wait-for 1h " + f.put("large", waiting, 0o644) + " m02:" + f.dir + "/arrives")

	f.overlord.stop()
	f.binary = program.Today(t)
	f.up()
	if found := f.listCached(secretMarker); found != nil {
		t.Errorf("the cache still has the secret in %q", found)
	}
	f.minion("m02")
	f.until("the waiting copy arrives", func() bool {
		content, _ := os.ReadFile(f.dir + "/arrives")
		return string(content) == waiting
	})
}
