//go:build system

package systemtest_test

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	sshagent "golang.org/x/crypto/ssh/agent"

	"dominion/call"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// upgradedSite is a site that a release fills and today's program takes over. Only db1 adopts the roster.
type upgradedSite struct {
	*rosterSite
	safe       *user // safe is the third keeper.
	chat       *inbox.Web
	chatIsUp   atomic.Bool
	request    *command // The request waits for its approval.
	beforeEdit string   // beforeEdit is a time at which the tracked file had its first content.
	upgraded   time.Time
	pastRun    string // pastRun is the job of a scheduled run under the release.
}

// Since 0.3.0, a release stores labels, maintenances, inventory, schedules, the roster, requests, alerts, logins and
// archives. All are complete after an upgrade, and still work.
func TestFleetUpgradeKeepsState(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.ReleasesSince(t, program.Release030), testStoredState)
}

func testStoredState(t *testing.T, released string, flags ...string) {
	s := startUpgradedSite(t, released, flags)
	s.storeLogins()
	s.storeRoster()
	s.storeSchedules()
	s.storeLabels()
	s.storeInventory()
	s.storeRequestAndAlert()
	s.storeRun()
	s.storeMaintenances()
	s.storeArchives()
	stored := s.listStored()

	s.upgradePrograms()
	s.checkScheduleRunsWithoutOverlord()
	s.wantValues(stored, s.listStored())
	s.checkRosterAndLogins()
	s.checkAlertAndRequest()
	s.checkMaintenances()
	s.checkInventory()
	s.checkLabels()
	s.checkSchedules()
	s.checkRosterIsRememberedAndEditable()
	s.bob.do("audit verify --fleet")

	s.restoreArchive(len(flags) > 0)
	s.wantValues(stored, s.listStored())
	s.root.do("recover --confirm")
	s.alice.do("call @prod test.ping").prints("db1")
}

func startUpgradedSite(t *testing.T, released string, flags []string) *upgradedSite {
	s := &upgradedSite{rosterSite: &rosterSite{site: newSite(t, released), agents: map[string]*daemon{}}}
	policy := s.write("policy.yaml", "- {operators: '*', methods: '*,overlord.roster', targets: '*'}")
	config := s.write("overlord.yaml", "policy: "+policy+"\nhooks: {dir: "+t.TempDir()+"}\n")
	s.up(append(flags, "--autosign", "db1,web1", "--config", config)...)

	s.write("db1.yaml", "inventory: off\n")
	s.write("web1.yaml", "inventory_skip: [packages, ports, updates]\n")
	for _, name := range []string{"db1", "web1"} {
		s.agents[name] = s.startConfigured(name)
	}
	s.await(2)
	return s
}

// storeLogins gives alice and safe a login whose key is a file, and bob one whose key is in ssh-agent.
func (s *upgradedSite) storeLogins() {
	s.alice, s.safe = s.loginPerson("alice"), s.loginPerson("safe")

	socket, publicKey := s.serveSSHAgent()
	s.bob = s.user("bob", "SSH_AUTH_SOCK="+socket)
	rt.WriteKey(s.bob.home, "bob")
	token := s.write("bob.token", s.root.do("operator add bob").word())
	s.bob.do("login bob --overlord", s.address, "--pin", s.pin, "--token-file", token, "--key", publicKey)
}

// serveSSHAgent serves a new key until the test ends. It returns the paths of the socket and of the public key.
func (s *site) serveSSHAgent() (socket, publicKey string) {
	key, keyring := rt.Must(pki.NewKey()), sshagent.NewKeyring()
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
	return socket, s.write("login.pub", string(ssh.MarshalAuthorizedKey(rt.Must(ssh.NewPublicKey(key.Public())))))
}

// storeRoster has the release's own commands write and sign two versions. The second demands approvals.
func (s *upgradedSite) storeRoster() {
	var keepers []string
	for _, name := range []string{"alice", "bob", "safe"} {
		keepers = append(keepers, "--keeper", name+"="+s.write(name+".pub", rt.KeyOf(name)))
	}
	s.bob.do("roster sign --yes", s.alice.do("roster init --quorum 2 -o json", keepers...).readKey("digest"))
	s.safe.do("roster adopt db1")
	s.editRoster("policy", `[{operators: '*', methods: '@look', targets: '*'},
  {operators: '*', methods: '*', targets: '*', approvals: 1}]`).prints("version 2 is in force")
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
	s.approve(s.alice.start("schedule", "set", "lasting", "db1", "--every", "10s", "--shell", "--", script)).exits(0)
}

func (s *upgradedSite) storeLabels() {
	s.root.do("label set db1 env=prod rack=a3")
	s.root.do("label set web1 env=test")
	s.root.do(`group set prod * --live --where labels.env=="prod"`)
	s.token("token", "--name", "new", "--label", "env=prod")
}

// These begin the SHA-256 digests of "one", "two" and "three".
const digestOfOne, digestOfTwo, digestOfThree = "7692c3ad3540", "3fc4ccfe7458", "8b5b9db0c13d"

func (s *upgradedSite) storeInventory() {
	s.root.sees("call web1 agent.inventory", "stored: true")
	s.root.do("call web1 track.add", s.write("tracked", "one"))
	s.root.do("call web1 agent.inventory")
	s.beforeEdit = time.Now().Format(time.RFC3339Nano)
	s.root.do("call web1 file.write", filepath.Join(s.dir, "tracked"), "two")
	s.root.do("call web1 agent.inventory")
}

// storeRequestAndAlert leaves a request, and the alert about it in the queue of a destination that is down.
func (s *upgradedSite) storeRequestAndAlert() {
	var refused atomic.Bool
	s.chat = inbox.NewWeb(s.t, func(w http.ResponseWriter, _ *http.Request, body string) bool {
		if s.chatIsUp.Load() {
			return false
		}
		if strings.Contains(body, "dominion approve ") {
			refused.Store(true)
		}
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	s.root.do("hook add slack --stored " + s.chat.URL)
	s.request = s.alice.do("run db1 --async --comment ticket-7 --shell --", s.ledger("requested").command(0))
	s.until("the alert is refused", refused.Load)
}

// storeMaintenances begins one at the overlord, and one on the machine itself.
func (s *upgradedSite) storeMaintenances() {
	s.root.do("maintenance web1 --for 1d --reason disk")
	s.root.do("maintenance --here --for 1d --reason debugging --state", filepath.Join(s.dir, "web1"))
}

func (s *upgradedSite) storeRun() {
	s.pastRun = s.awaitRun("brief", time.Time{})
	s.root.do("schedule stop brief")
}

// awaitRun returns the job of a successful run that was due after a time.
func (s *upgradedSite) awaitRun(name string, after time.Time) (job string) {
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
func (s *upgradedSite) listStored() map[string]bool {
	s.t.Helper()
	found := make(map[string]bool)
	for line, text := range map[string]string{
		"minions --fields name,labels": "a3",
		"maintenance --list":           "disk",
		"changes web1 files":           digestOfTwo,
		"schedule show brief":          s.pastRun,
		"roster show":                  "approvals: 1",
		"approve":                      "alice",
		"token list":                   "new",
		"cert list":                    "bob",
	} {
		values := s.values([]string{line})
		if !strings.Contains(fmt.Sprint(values), text) {
			s.t.Errorf("dominion %s lacks %q: %v", line, text, values)
		}
		// Releases up to 0.5.0 use another verb in the sentence that says what a request waits for.
		for value := range values {
			found[strings.Replace(value, " the roster wants ", " the roster requires ", 1)] = true
		}
	}
	// The key may_run names the machines that have yet to report.
	maps.DeleteFunc(found, func(value string, _ bool) bool { return strings.Contains(value, ".may_run") })
	return found
}

// upgradePrograms gives everybody today's program, and leaves db1 stopped.
func (s *upgradedSite) upgradePrograms() {
	s.overlord.stop()
	for _, agent := range s.agents {
		agent.stop()
	}
	s.install(program.Today(s.t))
	s.alice.binary, s.bob.binary, s.safe.binary = s.binary, s.binary, s.binary
	s.upgraded = time.Now()
	s.chatIsUp.Store(true)

	s.up()
	s.startConfigured("web1")
}

// At first db1 reaches no overlord, so it must read the schedule, its lease and the roster from its own files.
func (s *upgradedSite) checkScheduleRunsWithoutOverlord() {
	cutOff := s.agent("db1", "--config", "db1.yaml", "--overlord", freeport.Address(s.t, "tcp"))
	s.until("the new agent runs the schedule", func() bool {
		return slices.Contains(s.ledger("scheduled").lines(), strconv.Itoa(cutOff.pid()))
	})
	s.await(1)

	cutOff.stop()
	s.startConfigured("db1")
	s.await(2)
}

func (s *upgradedSite) checkSchedules() {
	s.awaitRun("lasting", s.upgraded)
	s.root.do("schedule show lasting").prints("active, signed by alice")
	s.alice.do("schedule stop lasting")
	s.root.do("job results " + s.pastRun).prints("web1")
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

func (s *upgradedSite) checkAlertAndRequest() {
	id := s.request.awaitRequest()
	s.until("the queued alert arrives", func() bool { return s.chat.Has("dominion approve " + id) })

	ran := s.ledger("requested")
	ran.once(0)
	s.approve(s.request, "ticket-7", ran.path)
	s.alice.do("job watch " + s.request.word()).prints("done")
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
	s.root.do("inventory web1 files --as-of", s.beforeEdit).prints(digestOfOne)
	s.write("tracked", "three")
	s.root.sees("call web1 agent.inventory", "stored: true")
	s.root.do("changes web1 files").prints(digestOfOne+" ->", digestOfTwo+" ->", digestOfThree)
}

func (s *upgradedSite) checkLabels() {
	s.agents["new"] = s.minion("new", "--token-file", filepath.Join(s.dir, "token"))
	s.await(3)
	s.alice.do("call @prod test.ping -o json").account("db1", "new")
}

// restoreArchive replaces a lost overlord from the release's archive, and leaves it on hold.
func (s *upgradedSite) restoreArchive(onPostgres bool) {
	s.root.do("backup verify backup.tar.gz.age --identity", rt.WriteKey(s.dir, "safe")).prints("2 machines")
	s.agents["new"].stop()
	s.lose()
	flags := []string{"--no-start"}
	if onPostgres {
		flags = append(flags, "--replace-store")
	}
	s.restore(flags...).exits(0)
	s.up()
	s.await(2)
}
