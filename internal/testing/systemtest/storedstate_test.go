//go:build system

package systemtest_test

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	sshagent "golang.org/x/crypto/ssh/agent"

	"dominion/call"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// upgradedSite is a site that a release fills and today's program takes over. Only db1 adopts the roster.
type upgradedSite struct {
	*storedFleet
	alice, bob, safe *user // These are the roster's keepers.
}

// Labels, maintenances, inventory, schedules, the roster, requests, alerts, logins and archives are complete after an
// upgrade, and still work.
func TestFleetUpgradeKeepsState(t *testing.T) {
	storedCase{name: "state", since: "0.3.0", fill: fillState, check: checkState}.run(t)
}

func fillState(f *storedFleet) {
	f.shell("ssh-keygen -q -t ecdsa -N '' -C bob -f login")
	s := newUpgradedSite(f)
	policy := "- {operators: '*', methods: '*,overlord.roster', targets: '*'}"
	if !isBefore(f.release, "0.7.0") {
		policy += allRead
	}
	s.startTop("policy: " + s.write("policy.yaml", policy) + "\n")
	s.write("db1.yaml", "inventory: off\n")
	s.write("web1.yaml", "inventory_skip: [packages, ports, updates, kernel, services, users, keys]\n")
	s.startMachine("db1")
	s.startMachine("web1")
	s.await(2)

	s.storeLogins()
	s.storeRoster()
	s.storeSchedules()
	s.storeLabels()
	s.storeInventory()
	s.storeRequestAndAlert()
	s.storeRun()
	s.storeMaintenances()
	s.storeArchives()
	s.notes.Values = s.listStored()
}

func checkState(f *storedFleet) {
	s := newUpgradedSite(f)
	chat := s.serveWeb(nil)
	if f.isUnsupported() {
		f.wantRefusal("no line of the policy has the key read")
	}
	s.upgradeTop()
	s.startMachine("web1")

	s.checkScheduleRunsWithoutOverlord()
	s.wantValues(s.listStored())
	s.checkRosterAndLogins()
	s.until("the queued alert arrives", func() bool { return chat.Has("dominion approve " + s.recall("request")) })
	s.checkRequest()
	s.checkMaintenances()
	s.checkInventory()
	s.checkLabels()
	s.checkSchedules()
	s.checkRosterIsRememberedAndEditable()
	s.bob.do("audit verify --fleet")

	s.restoreArchive()
	s.wantValues(s.listStored())
	s.root.do("recover --confirm")
	s.alice.do("call @prod test.ping").prints("db1")
}

func newUpgradedSite(f *storedFleet) *upgradedSite {
	return &upgradedSite{
		storedFleet: f,
		alice:       f.user("alice"),
		bob:         f.user("bob", "SSH_AUTH_SOCK="+f.serveSSHAgent()),
		safe:        f.user("safe"),
	}
}

func (s *upgradedSite) startMachine(name string) {
	s.startAgent(s.site, name, "--config", name+".yaml")
}

// storeLogins gives alice and safe a login whose key is a file, and bob one whose key is in ssh-agent.
func (s *upgradedSite) storeLogins() {
	s.loginPerson("alice")
	s.loginPerson("safe")

	rt.WriteKey(s.bob.home, "bob")
	token := s.write("bob.token", s.root.do("operator add bob").word())
	s.bob.do("login bob --overlord", s.address, "--pin", s.pin, "--token-file", token, "--key", "login.pub")
}

// serveSSHAgent serves the key of bob's login until the test ends.
func (s *site) serveSSHAgent() (socket string) {
	key, err := ssh.ParseRawPrivateKey(readFile(s.t, filepath.Join(s.dir, "login")))
	noError(s.t, err)
	keyring := sshagent.NewKeyring()
	noError(s.t, keyring.Add(sshagent.AddedKey{PrivateKey: key}))
	socket = filepath.Join(s.dir, "ssh")
	listener, err := net.Listen("unix", socket)
	noError(s.t, err)

	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer conn.Close()
				sshagent.ServeAgent(keyring, conn)
			})
		}
	})
	s.t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	return socket
}

// storeRoster has the release's own commands write and sign two versions. The second demands approvals.
func (s *upgradedSite) storeRoster() {
	var keepers []string
	for _, name := range []string{"alice", "bob", "safe"} {
		keepers = append(keepers, "--keeper", name+"="+s.write(name+".pub", rt.KeyOf(name)))
	}
	s.bob.do("roster sign --yes", s.alice.do("roster init --quorum 2 -o json", keepers...).readKey("digest"))
	s.safe.do("roster adopt db1")
	approval := "approvals: 1, approvers: 'alice,bob,safe'"
	if isBefore(s.release, "0.7.0") {
		approval = "approvals: 1"
	}
	s.editRoster("policy", `[{operators: '*', methods: '@look', targets: '*'},
  {operators: '*', methods: '*', targets: '*', `+approval+`}]`).prints("version 2 is in force")
	s.safe.do("roster status")
}

// editRoster has alice change one key, and bob sign the change.
func (s *upgradedSite) editRoster(key, value string) *command {
	text := roster.SetKey(s.alice.do("roster show").out.Bytes(), key, value)
	draft := s.alice.do("roster edit -o json --file", s.write("roster.yaml", string(text)))
	return s.bob.do("roster sign --yes", draft.readKey("digest"))
}

// storeSchedules sets one schedule that stops before the upgrade, and an approved one that goes on.
func (s *upgradedSite) storeSchedules() {
	s.root.do("schedule set brief web1 --every 10s test.ping")
	script := s.ledger("scheduled").command(0)
	set := s.alice.start("schedule", "set", "lasting", "db1", "--every", "10s", "--shell", "--", script)
	s.bob.do("approve --yes " + set.awaitRequest())
	set.exits(0)
}

func (s *upgradedSite) storeLabels() {
	s.root.do("label set db1 env=prod rack=a3")
	s.root.do("label set web1 env=test")
	s.root.do(s.respell(`group set prod * --dynamic --where labels.env=="prod"`))
	s.token("token", "--name", "new", "--label", "env=prod")
}

// These begin the SHA-256 digests of "one", "two" and "three".
const digestOfOne, digestOfTwo, digestOfThree = "7692c3ad3540", "3fc4ccfe7458", "8b5b9db0c13d"

func (s *upgradedSite) storeInventory() {
	s.root.sees("call web1 agent.inventory", "stored: true")
	s.root.do("call web1 track.add", s.write("tracked", "one"))
	s.root.do("call web1 agent.inventory")
	s.remember("before edit", time.Now().UTC().Format(time.RFC3339Nano))
	s.root.do("call web1 file.write", filepath.Join(s.dir, "tracked"), "two")
	s.root.do("call web1 agent.inventory")
}

// storeRequestAndAlert leaves a request, and the alert about it in the queue of a destination that is down.
func (s *upgradedSite) storeRequestAndAlert() {
	var refused atomic.Bool
	chat := s.serveWeb(func(w http.ResponseWriter, _ *http.Request, body string) bool {
		if strings.Contains(body, "dominion approve ") {
			refused.Store(true)
		}
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	s.root.do("hook add slack --stored " + chat.URL)
	request := s.alice.do("run db1 --async --comment ticket-7 --shell --", s.ledger("requested").command(0))
	s.remember("request", request.awaitRequest())
	s.remember("requested job", request.word())
	s.until("the alert is refused", refused.Load)
}

// storeMaintenances begins one at the overlord, and one on the machine itself.
func (s *upgradedSite) storeMaintenances() {
	s.root.do("maintenance web1 --for 1d --reason disk")
	s.root.do("maintenance --here --for 1d --reason debugging --state", filepath.Join(s.dir, "web1"))
}

func (s *upgradedSite) storeRun() {
	s.remember("past run", s.awaitRun("brief", time.Time{}))
	s.root.do("schedule stop brief")
}

// awaitRun returns the job of a successful run that was due after a time.
func (s *site) awaitRun(name string, after time.Time) (job string) {
	s.t.Helper()
	s.until("a run of "+name+" has become a job", func() bool {
		schedule, err := s.conn.Schedule(s.t.Context(), name)
		noError(s.t, err)
		for _, run := range schedule.Runs {
			if run.Slot.After(after) && run.Job != (call.JobID{}) && run.Counts.Answered == 1 {
				job = run.Job.String()
			}
		}
		return job != ""
	})
	return job
}

func (s *upgradedSite) storeArchives() {
	s.root.do("backup backup.tar.gz")
	s.root.do("backup backup.tar.gz.age --to-key safe.pub")
}

// listStored returns the values of the lists that only a command changes. Each list must have a known text.
func (s *upgradedSite) listStored() (found []string) {
	s.t.Helper()
	for line, text := range map[string]string{
		"minions --fields name,labels": "a3",
		"maintenance --list":           "disk",
		"changes web1 files":           digestOfTwo,
		"schedule show brief":          s.recall("past run"),
		"roster show":                  "approvals: 1",
		"approve":                      "alice",
		"token list":                   "new",
		"cert list":                    "bob",
	} {
		values := s.values(line)
		if !strings.Contains(fmt.Sprint(values), text) {
			s.t.Errorf("dominion %s lacks %q: %v", line, text, values)
		}
		// Releases up to 0.5.0 use another verb in the sentence that says what a request waits for.
		for _, value := range values {
			found = append(found, strings.Replace(value, " the roster wants ", " the roster requires ", 1))
		}
	}
	// The key may_run names the machines that have yet to report.
	return slices.DeleteFunc(found, func(value string) bool { return strings.Contains(value, ".may_run") })
}

// At first db1 reaches no overlord, so it must read the schedule, its lease and the roster from its own files.
func (s *upgradedSite) checkScheduleRunsWithoutOverlord() {
	scheduled := s.ledger("scheduled")
	before := len(scheduled.lines())
	cutOff := s.agent("db1", "--config", "db1.yaml", "--overlord", freeport.Address(s.t, "tcp"))
	s.until("the new agent runs the schedule", func() bool { return len(scheduled.lines()) > before })
	s.await(1)

	cutOff.stop()
	s.startMachine("db1")
	s.await(2)
}

func (s *upgradedSite) checkSchedules() {
	s.awaitRun("lasting", s.notes.Time)
	s.root.do("schedule show lasting").prints("active, signed by alice")
	s.alice.do("schedule stop lasting")
	s.root.do("job results " + s.recall("past run")).prints("web1")
}

func (s *upgradedSite) checkRosterAndLogins() {
	s.root.ends(3, "run db1 -- true").tells("personal signature")
	s.alice.do("call db1 test.ping")
	s.bob.do("call db1 test.ping")
	s.bob.do("whoami").prints("key in ssh-agent")
}

// This is safe's first command since the upgrade, so the release has written the versions that it publishes.
func (s *upgradedSite) checkRosterIsRememberedAndEditable() {
	s.root.do("roster forget --yes")
	s.root.ends(1, "roster show")
	s.safe.do("roster publish")
	s.root.do("roster show").prints("serial: 2")

	s.editRoster("exempt", "spare").prints("version 3 is in force")
	s.root.sees("roster status", "db1 (1): version 3")
}

func (s *upgradedSite) checkRequest() {
	ran := s.ledger("requested")
	ran.once(0)
	s.bob.do("approve --yes "+s.recall("request")).tells("ticket-7", ran.path)
	s.alice.do("job watch " + s.recall("requested job")).prints("done")
	ran.once(1)
}

func (s *upgradedSite) checkMaintenances() {
	s.root.ends(4, "run web1 -- true").tells("in maintenance", "by root (disk)")
	s.root.do("maintenance web1 --end")
	s.root.ends(3, "run web1 -- true").tells("the machine itself refuses changes", "debugging")
	s.root.do("maintenance --here --end --state", filepath.Join(s.dir, "web1"))
	s.root.do("run web1 -- true")
}

func (s *upgradedSite) checkInventory() {
	s.root.do("inventory web1 files --as-of", s.recall("before edit")).prints(digestOfOne)
	s.write("tracked", "three")
	s.root.sees("call web1 agent.inventory", "stored: true")
	s.root.do("changes web1 files").prints(digestOfOne+" ->", digestOfTwo+" ->", digestOfThree)
}

func (s *upgradedSite) checkLabels() {
	s.startAgent(s.site, "new", "--token-file", filepath.Join(s.dir, "token"))
	s.await(3)
	s.alice.do("call @prod test.ping -o json").account("db1", "new")
}

// restoreArchive replaces a lost overlord from the release's archive, and leaves it on hold.
func (s *upgradedSite) restoreArchive() {
	s.root.do("backup verify backup.tar.gz.age --identity", rt.WriteKey(s.dir, "safe")).prints("2 machines")
	s.agents["new"].stop()
	s.lose()
	flags := []string{"--no-start"}
	if s.postgres != nil {
		flags = append(flags, "--replace-store")
	}
	s.restore(flags...).exits(0)
	s.upgradeTop()
	s.await(2)
}
