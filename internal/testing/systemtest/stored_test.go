//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/mod/semver"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/text/release"
)

// The tests TestFleetUpgradeKeeps… open data that the releases have written. See testdata/stored/README.md.
const storedData = "testdata/stored"

// With these variables, tools/store-release.sh has the tests write the data of a release, in place of checking it.
const (
	newReleaseVariable = "DOMINION_STORE_RELEASE"
	newProgramVariable = "DOMINION_STORE_PROGRAM"
)

// Signed orders, logins and archives contain paths and addresses. So each test has namespaces in which these are the
// same as when the data was written.
const (
	storedRoot     = "/run/fleet"
	storedProgram  = "/run/bin/dominion"
	storedDatabase = "fleet"
	topAddress     = "127.0.0.1:51235"
	lowAddress     = "127.0.0.1:51236"
	webAddress     = "127.0.0.1:8080"
)

// isolatedVariable tells a test binary that it runs in those namespaces.
const isolatedVariable = "DOMINION_TEST_ISOLATED"

// prepareHost is a script that hides this host's identity, and installs the program $0.
const prepareHost = `
ip link set lo up
echo host >/proc/sys/kernel/hostname
mount -t sysfs sysfs /sys
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -m 755 /run/bin ` + storedRoot + `
touch ` + storedProgram + `
mount --bind "$0" ` + storedProgram + `
echo 0123456789abcdef0123456789abcdef >/run/machine-id
[ ! -e /etc/machine-id ] || mount --bind /run/machine-id /etc/machine-id
[ ! -e /etc/dominion ] || mount -t tmpfs tmpfs /etc/dominion
exec "$@"`

// storedCase is a kind of stored data.
type storedCase struct {
	name  string             // name begins the names of its files.
	since string             // since is the first release that has such data.
	fill  func(*storedFleet) // fill runs once, with the program of a release.
	check func(*storedFleet) // check runs today's program on the data. It begins with all daemons stopped.
}

// run runs a subtest for each release and store.
func (c storedCase) run(t *testing.T) {
	t.Parallel()
	needPrograms(t, "unshare", "ip", "tar", "xz", "sqlite3")
	for _, release := range listStoredReleases(t) {
		if isBefore(release, c.since) {
			continue
		}
		for _, store := range []string{"sqlite", "postgres"} {
			t.Run(release+"/"+store, func(t *testing.T) {
				t.Parallel()
				c.runOne(t, release, store)
			})
		}
	}
}

func (c storedCase) runOne(t *testing.T, release, store string) {
	newProgram := os.Getenv(newProgramVariable)
	isIsolated := os.Getenv(isolatedVariable) != ""
	file := filepath.Join(storedData, release, c.name+"-"+store+".tar.xz")
	switch {
	case !isIsolated && newProgram != "":
		runIsolated(t, newProgram)
	case !isIsolated:
		runIsolated(t, program.Clock(t))
	case newProgram != "":
		f := newStoredFleet(t, release, store)
		c.fill(f)
		f.save(file)
	default:
		c.check(openStoredFleet(t, release, store, file))
	}
}

func listStoredReleases(t *testing.T) (releases []string) {
	if release := os.Getenv(newReleaseVariable); release != "" {
		return []string{release}
	}

	entries, err := os.ReadDir(storedData)
	noError(t, err)
	for _, entry := range entries {
		if entry.IsDir() {
			releases = append(releases, entry.Name())
		}
	}
	return releases
}

func isBefore(release, other string) bool { return semver.Compare("v"+release, "v"+other) < 0 }

// runIsolated runs the test again in new namespaces, with a program at storedProgram.
func runIsolated(t *testing.T, binary string) {
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: only root can make the namespaces of this test")
	}

	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "--uts", "sh", "-ec", prepareHost, binary,
		os.Args[0], "-test.v", "-test.timeout=20m", "-test.run="+pattern)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("%s", ownLines.ReplaceAll(out, nil))
	}
}

// ownLines matches the lines in which a test binary reports its progress.
var ownLines = regexp.MustCompile(`(?m)^ *(=== |--- |FAIL$|PASS$).*\n`)

// storedFleet is a top overlord, and the sub-overlord low for the cases that start it.
type storedFleet struct {
	*site
	low      *site
	release  string
	postgres *pgtest.Server // postgres is nil if the top's store is SQLite.
	clock    *clock.Clock   // clock is nil while a release writes the data.
	agents   map[string]*daemon
	notes    storedNotes

	clockOffset time.Duration // clockOffset is how far the programs' clock was set from the real one.
}

// storedNotes is what a case's fill hands to its check.
type storedNotes struct {
	Time   time.Time         // Time is when the release stopped.
	Words  map[string]string // Words has the ids of jobs and requests, and the like.
	Values []string          // Values is what the release printed: see site.values.
}

func newStoredFleet(t *testing.T, release, store string, env ...string) *storedFleet {
	f := &storedFleet{
		site:    newStoredSite(t, "top", topAddress, env),
		low:     newStoredSite(t, "low", lowAddress, env),
		release: release,
		agents:  make(map[string]*daemon),
		notes:   storedNotes{Words: make(map[string]string)},
	}
	f.flags = append(f.flags, "--autosign", "m*,db1,web1")
	if store == "postgres" {
		f.postgres = pgtest.New(t, "port = 5432")
		f.postgres.Port = "5432"
		f.postgres.SQL("postgres", "CREATE DATABASE "+storedDatabase)
		f.flags = append(f.flags, "--store", f.postgres.URL(storedDatabase))
	}
	return f
}

func newStoredSite(t *testing.T, name, address string, env []string) *site {
	dir := filepath.Join(storedRoot, name)
	s := &site{t: t, binary: storedProgram, dir: dir, address: address, env: env, started: newProcessTable()}
	s.state = filepath.Join(dir, "overlord")
	s.config = filepath.Join(dir, "agent.yaml")
	s.flags = []string{"--config", filepath.Join(dir, "overlord.yaml")}
	s.root = s.user("root", "DOMINION_STATE="+s.state)
	return s
}

// startTop starts the release's top overlord, with some lines of overlord.yaml.
func (f *storedFleet) startTop(keys string) {
	f.configure(f.site, keys)
	f.up()
}

// startLow enrols the release's sub-overlord.
func (f *storedFleet) startLow(keys string) {
	f.configure(f.low, keys)
	_, token := f.token("low.token", "--role", "overlord", "--name", "low")
	f.attachLow("--token-file", token)
	f.low.up()
	f.awaitLow()
}

func (f *storedFleet) attachLow(flags ...string) {
	f.low.unnamed = true
	f.low.flags = slices.Concat(f.low.flags, flags,
		[]string{"--name", "low", "--parent", topAddress, "--pin", f.pin, "--autosign", "low-*"})
}

func (f *storedFleet) awaitLow() {
	f.until("low is connected", func() bool { return f.machine("low").GetConnected() })
}

// configure writes a site's configuration. Its agents take no inventory of this host.
func (f *storedFleet) configure(s *site, keys string) {
	var agentKeys string
	if !isBefore(f.release, "0.2.0") {
		noError(f.t, os.Mkdir(filepath.Join(s.dir, "hooks"), 0o700))
		keys += "hooks: {dir: " + filepath.Join(s.dir, "hooks") + "}\n"
	}
	if !isBefore(f.release, "0.3.0") {
		agentKeys = "inventory: off\n"
	}
	if s == f.low {
		keys += agentKeys
	}
	if f.release == "0.6.0" { // Its setup wrote this line at every level.
		keys += "one_fleet: true\n"
	}
	s.write("overlord.yaml", keys)
	s.write("agent.yaml", agentKeys)
}

// startAgent starts the agent of a machine at a site.
func (f *storedFleet) startAgent(at *site, name string, flags ...string) *daemon {
	f.agents[name] = at.minion(name, flags...)
	return f.agents[name]
}

// serveWeb receives alerts. For refuse, see inbox.NewWeb.
func (f *storedFleet) serveWeb(refuse func(http.ResponseWriter, *http.Request, string) bool) *inbox.Web {
	listener, err := net.Listen("tcp", webAddress)
	noError(f.t, err)
	return inbox.NewWebOn(f.t, listener, refuse)
}

func (f *storedFleet) awaitNoAlertWaits(flags ...string) {
	f.until("no alert waits", func() bool {
		return !regexp.MustCompile(`"waiting": ?[1-9]`).MatchString(f.root.do("hook list -o json", flags...).word())
	})
}

// remember keeps a word for recall.
func (f *storedFleet) remember(key, word string) string {
	f.notes.Words[key] = word
	return word
}

func (f *storedFleet) recall(key string) string {
	f.t.Helper()
	if f.notes.Words[key] == "" {
		f.t.Fatalf("the data of %s has no word %q", f.release, key)
	}
	return f.notes.Words[key]
}

// save stops the daemons, and packs all that they have written.
func (f *storedFleet) save(file string) {
	daemons := []*daemon{f.overlord, f.low.overlord}
	for _, agent := range f.agents {
		daemons = append(daemons, agent)
	}
	for _, d := range daemons {
		if d != nil && !d.hasEnded() {
			d.stop()
		}
	}

	if f.postgres != nil {
		noError(f.t, os.WriteFile(storedRoot+"/postgres.dump", readFile(f.t, f.postgres.Dump(storedDatabase)), 0o644))
	}
	f.notes.Time = time.Now()
	notes, err := json.MarshalIndent(f.notes, "", " ")
	noError(f.t, err)
	noError(f.t, os.WriteFile(storedRoot+"/notes.json", notes, 0o600))

	if !f.t.Failed() {
		noError(f.t, os.MkdirAll(filepath.Dir(file), 0o755))
		runTar(f.t, "-cJf", file, "--sort=name", "--no-wildcards-match-slash", "--exclude=./*/*.log", ".")
	}
}

// openStoredFleet unpacks a file. The programs' clock continues from the time at which it was written, because
// certificates, leases and orders expire.
func openStoredFleet(t *testing.T, release, store, file string) *storedFleet {
	runTar(t, "-xpJf", file)
	c := clock.New(t, 1)
	f := newStoredFleet(t, release, store, c.Env())
	f.clock = c
	noError(t, json.Unmarshal(readFile(t, storedRoot+"/notes.json"), &f.notes))
	if f.postgres != nil {
		f.postgres.Restore(storedDatabase, storedRoot+"/postgres.dump")
	}
	f.clockOffset = time.Until(f.notes.Time)
	c.Wrong(f.clockOffset)
	return f
}

func runTar(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "tar", append([]string{"--numeric-owner", "-C", storedRoot}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tar %q: %v: %s", args, err, out)
	}
}

// upgradeTop starts today's program on the top's data.
func (f *storedFleet) upgradeTop() {
	f.acceptUpgrade(f.site)
	f.up()
	if policy := f.findPolicyWithoutRead(); policy != "" {
		f.write("policy.yaml", policy+allRead)
		if c := f.reload(f.overlord); strings.Contains(c.err.String(), "low did not confirm it") {
			c.exits(3) // That site is down.
		} else {
			c.exits(0)
		}
	}
}

func (f *storedFleet) findPolicyWithoutRead() string {
	text, _ := os.ReadFile(filepath.Join(f.dir, "policy.yaml")) // Most fleets have none.
	if strings.Contains(string(text), "read:") {
		return ""
	}
	return string(text)
}

// upgradeLow starts today's program on the data of low. The top must be running.
func (f *storedFleet) upgradeLow() {
	f.acceptUpgrade(f.low)
	f.attachLow()
	f.low.up()
	f.awaitLow()
}

// acceptUpgrade passes the check for a release that is too old. Other data must start without that.
func (f *storedFleet) acceptUpgrade(s *site) {
	if !f.isUnsupported() {
		return
	}

	flags := []string{"--state", s.state, "--config", filepath.Join(s.dir, "overlord.yaml")}
	if s == f.site && f.postgres != nil {
		flags = append(flags, "--store", f.postgres.URL(storedDatabase))
	}
	s.root.do("store upgrade --yes", flags...)
}

func (f *storedFleet) isUnsupported() bool { return isBefore(f.release, release.Oldest) }

// wantRefusal starts today's overlord without acceptUpgrade. It must name some words, and leave the store as it is.
func (f *storedFleet) wantRefusal(words ...string) {
	f.t.Helper()
	before := f.dumpStore()
	f.launch()
	if code := f.overlord.code(); code == 0 {
		f.t.Errorf("the overlord exits with 0; want a refusal: %s", f.overlord.tail())
	}
	for _, word := range words {
		if !strings.Contains(f.overlord.said(), word) {
			f.t.Errorf("the refusal lacks %q:\n%s", word, f.overlord.said())
		}
	}
	if diff := cmp.Diff(before, f.dumpStore()); diff != "" {
		f.t.Errorf("the overlord has changed the store (-before +after):\n%s", diff)
	}
}

// dumpStore returns the tables of the top's store as SQL.
func (f *storedFleet) dumpStore() string {
	if f.postgres == nil {
		return runTool(f.t, "sqlite3", filepath.Join(f.state, "store.db"), ".dump")
	}
	dump := runTool(f.t, "pg_dump", f.postgres.URL(storedDatabase))
	return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(dump, "") // These lines have a random key.
}

// values runs commands, and returns each value of their JSON with its path.
func (s *site) values(lines ...string) (found []string) {
	s.t.Helper()
	for _, line := range lines {
		var value any
		noError(s.t, json.Unmarshal(s.root.do(line+" -o json").out.Bytes(), &value))
		walkJSON(line+" prints ", value, func(path string, value any) {
			if isScalar(value) {
				found = append(found, fmt.Sprintf("%s: %v", path, value))
			}
		})
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// wantValues wants each value that the release has printed among today's.
func (f *storedFleet) wantValues(today []string) {
	f.t.Helper()
	if len(f.notes.Values) == 0 {
		f.t.Fatalf("the data of %s has no values", f.release)
	}
	for _, value := range f.notes.Values {
		if !slices.Contains(today, value) {
			f.t.Errorf("only before the upgrade: dominion %s", value)
		}
	}
}

// respell writes a command line as the release takes it.
func (f *storedFleet) respell(line string) string {
	if isBefore(f.release, "0.6.0") {
		return strings.Replace(line, " --dynamic", " --live", 1)
	}
	return line
}
