//go:build system

package console

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/enrol"
)

// listSituations has at least one row for each button that acts.
func listSituations() []situation {
	return slices.Concat(listJobSituations(), listScheduleSituations(), listMachineSituations(),
		listJoiningSituations(), listOtherSituations())
}

func listJobSituations() []situation {
	var database *pgtest.Server
	return []situation{{
		name: "pause a rollout", prepare: beginRollout,
		command: "job pause {job}", page: "/jobs/{job}", route: "/jobs/{id}/pause", button: "Pause",
		afterwards: func(tr *trial) { tr.writeFile("over", "") },
		says:       "^job X: stage 1 of 2", state: "job show {job}", want: "stage 1 of 2 is over.*paused by root",
	}, {
		name: "resume a rollout",
		prepare: func(tr *trial) {
			tr.addMachine("m02")
			tr.values["job"] = tr.run("run m01,m02 --async --batch 1 --confirm -- true")
			tr.awaitOutput("job show {job}", "stage 1 of 2 is over")
		},
		command: "job resume {job} --stage 2",
		page:    "/jobs/{job}", route: "/jobs/{id}/resume", button: "Resume with stage", asks: true,
		says: "^job X: ", state: "job results {job}", want: `m\[01,?-?02\]`,
	}, {
		name: "cancel steps", prepare: func(tr *trial) { tr.beginSteps("[touch, \"{dir}/cleaned\"]") },
		command: "job cancel {job}", page: "/jobs/{job}", route: "/jobs/{id}/cancel", button: "Cancel the job",
		asks: true, afterwards: func(tr *trial) { tr.awaitFile("cleaned") },
		says: `cleanup steps \(always\) still run`, state: "job list", want: "cancelled",
	}, {
		name: "cancel steps a second time", prepare: func(tr *trial) { tr.beginSteps(holdStep("cleaning")) },
		meanwhile: func(tr *trial) {
			tr.run("job cancel --no-wait {job}")
			tr.awaitFile("cleaning")
		},
		command: "job cancel {job}", page: "/jobs/{job}", route: "/jobs/{id}/cancel", button: "Cancel the job",
		asks: true, afterwards: func(tr *trial) { tr.awaitOutput("job results {job}", "NO CLEANUP") },
		says: "no cleanup on m01", state: "job list", want: "cancelled",
	}, {
		name: "cancel without the database",
		configure: func(t *testing.T, cfg *settings.Config) {
			database = pgtest.New(t)
			cfg.Store = database.Database()
		},
		prepare: func(tr *trial) {
			tr.values["job"] = tr.run("run m01 --async --timeout 10m -- sh {dir}/hold begun")
			tr.awaitFile("begun")
			database.Stop("immediate")
		},
		afterwards: func(tr *trial) {
			tr.awaitFile("killed")
			database.Start()
		},
		command: "job cancel {job}", page: "/jobs/{job}", route: "/jobs/{id}/cancel", button: "Cancel the job",
		asks: true, fails: true, says: "in force, but not stored yet", state: "job list", want: "cancelled",
	}}
}

func listScheduleSituations() []situation {
	const set = "schedule set trim m01 --every 300d -- sh {dir}/hold begun"
	return []situation{{
		name: "pause a schedule", prepare: runLines(set),
		command: "schedule pause trim", page: "/schedules/trim", route: "/schedules/{name}/pause", button: "Pause",
		says: "^paused trim$", state: "schedule show trim", want: "trim, paused",
	}, {
		name: "resume a schedule", prepare: runLines(set, "schedule pause trim"),
		command: "schedule resume trim", page: "/schedules/trim", route: "/schedules/{name}/resume", button: "Resume",
		shows: "trim, active", says: "trim, active", state: "schedule show trim", want: "trim, active",
	}, {
		name: "delete a schedule that runs by hand", prepare: runLines(set, "schedule run trim --async"),
		command: "schedule remove trim", page: "/schedules/trim", route: "/schedules/{name}/stop", button: "Delete",
		asks: true, says: "started by hand continues", state: "schedule show trim", want: "trim, stopped",
	}}
}

func listMachineSituations() []situation {
	const first = "maintenance set m01 --for 2h --reason disk"
	return []situation{{
		name: "begin a maintenance during steps", prepare: func(tr *trial) { tr.beginSteps("[true]") },
		command: "maintenance set m01 --for 1h --reason disk",
		page:    "/machines/m01", route: "/maintenance", button: "Start maintenance",
		fields: map[string]string{"for": "1h", "reason": "disk"}, asks: true,
		says: "only the cleanup steps .always. run", state: "maintenance list", want: "m01 .* root +disk",
	}, {
		name: "shorten a maintenance", meanwhile: runLines(first),
		command: "maintenance set m01 --for 1h --reason fan",
		page:    "/machines/m01", route: "/maintenance", button: "Start maintenance",
		fields: map[string]string{"for": "1h", "reason": "fan"}, asks: true,
		fails: true, says: "this shortens(?s:.*)because of a likely mistake", state: "maintenance list", want: "root +disk",
	}, {
		name: "end one of two maintenances",
		prepare: func(tr *trial) {
			tr.logIn("alice")
			tr.run("maintenance set m01 --for 3h --reason fan --context alice")
			tr.run(first)
		},
		command: "maintenance remove m01", page: "/machines/m01", route: "/maintenance/end", button: "End maintenance",
		says: "^still in another maintenance: m01\nkept", state: "maintenance list", want: "REASON\nm01 .* alice +fan$",
	}, {
		name: "set a label that a schedule depends on",
		prepare: func(tr *trial) {
			tr.addMachine("m02")
			runLines("label set m01,m02 env=prod",
				`schedule set trim * --where labels.env=="prod" --every 300d test.ping`)(tr)
		},
		command: "label set m01 env=test", page: "/machines/m01", route: "/labels", button: "Set label",
		fields: map[string]string{"key": "env", "value": "test"},
		says:   "the schedule trim is paused on m01", state: "label list", want: "env +test",
	}, {
		name: "remove a label of picked machines", prepare: runLines("label set m01 env=prod rack=a3"),
		command: "label remove m01 env", page: "/machines", route: "/labels", button: "Set label",
		picks: true, fields: map[string]string{"key": "env"},
		says: "^changed the labels of 1 machine: m01$", state: "label list", want: "MACHINES\nrack",
	}, {
		name: "add to a group that a schedule depends on",
		prepare: func(tr *trial) {
			tr.addMachine("m02")
			runLines("group set web m02", "schedule set trim @web --every 300d test.ping")(tr)
		},
		command: "group add web m01", page: "/machines", route: "/groups", button: "Add to group",
		picks: true, fields: map[string]string{"group": "web"}, shows: "@web has 2 machines",
		says: "the schedule trim lacks m01", state: "group list", want: "web +2",
	}}
}

func listJoiningSituations() []situation {
	return []situation{{
		name: "sign a request", prepare: func(tr *trial) { tr.askToJoin("web1") },
		command: "cert sign web1 --fingerprint {key}", page: "/joining", route: "/joining/sign", button: "Sign",
		asks: true, says: "^signed web1$", state: "cert list web1", want: "web1 +minion",
	}, {
		name: "replace a known key",
		prepare: func(tr *trial) {
			tr.writeKnownKey("m01")
			tr.askToJoin("m01")
		},
		command: "cert sign m01 --fingerprint {key} --replace",
		page:    "/joining", route: "/joining/sign", button: "Replace", asks: true,
		says: "somebody is impersonating it", state: "cert list m01", want: "revoked",
	}, {
		name: "reject a request", prepare: func(tr *trial) { tr.askToJoin("web1") },
		command: "cert reject web1 --fingerprint {key}", page: "/joining", route: "/joining/reject", button: "Reject",
		says: "^rejected web1$", state: "cert pending", want: "rejected",
	}, {
		name: "approve a node",
		configure: func(_ *testing.T, cfg *settings.Config) {
			cfg.Provision = settings.ProvisionConfig{Enabled: true, Listen: "127.0.0.1:0"}
		},
		prepare: func(tr *trial) {
			address := strings.TrimSpace(string(rt.Must(os.ReadFile(filepath.Join(tr.State, "boot_address")))))
			if resp, err := http.Get("http://" + address + "/boot/ipxe?mac=52:54:00:00:00:02"); err == nil {
				resp.Body.Close()
			}
		},
		command: "node approve n0000", page: "/joining", route: "/joining/approve", button: "Approve", asks: true,
		says: "^approved n0000$", state: "audit list --action node.approve", want: "n0000",
	}, {
		name: "make an install line", command: "token create --install",
		page: "/joining", route: "/joining/line", button: "Create install command",
		shows: "Keep it secret: it can add 100 machines named '*'", says: "curl", state: "token list", want: "100",
	}}
}

func listOtherSituations() []situation {
	const write, order = "call m01 file.write path={dir}/motd content=new", "/order?target=m01&method=file.write"
	fields := map[string]string{"arg.path": "{dir}/motd", "arg.content": "new"}
	return []situation{{
		name: "send an order", command: write,
		page: order, route: "/order", button: "Send the order", fields: fields, asks: true,
		shows: "changed: true", says: "changed", state: "call m01 file.read path={dir}/motd", want: "new",
	}, {
		name: "try an order", prepare: func(tr *trial) { tr.writeFile("motd", "old") }, command: write + " --dry-run",
		page: order, route: "/order", button: "Dry run", fields: fields,
		shows: "+new", says: `\+new`, state: "call m01 file.read path={dir}/motd", want: "old",
	}, {
		name: "approve an order", prepare: askForApproval, afterwards: func(tr *trial) { tr.awaitFile("motd") },
		command: "approve --yes {digest}", page: "/requests/{digest}", route: "/requests/{digest}/approve",
		button: "Approve", asks: true, says: "^X: ", state: "approve --all", want: "started",
	}, {
		name: "reject an order", prepare: askForApproval,
		command: "reject {id}", page: "/requests/{digest}", route: "/requests/{digest}/reject",
		button: "Reject", asks: true, says: "rejected by bob", state: "approve --all", want: "rejected",
	}, {
		name: "build the map with a silent site",
		prepare: func(tr *trial) {
			site := fleettest.Start(tr.t, settings.Config{
				Name: "dc1", Parent: tr.Address, Pin: tr.Pin, Token: tr.run("token create --role overlord --name dc1"),
				Hooks: settings.HooksConfig{Dir: tr.t.TempDir()},
			})
			tr.Await(2)
			site.Down()
			tr.Await(1)
		},
		command: "map build --append", page: "/map", route: "/map/build", button: "Add new machines to the map",
		shows: "1 not responding", says: "1 silent\n.*dc1", state: "map show", want: "dc1",
	}, {
		name: "verify the log", command: "audit verify",
		page: "/audit", route: "/audit/verify", button: "Verify the log",
		shows: "records verified", says: "records verified", state: "machines --fields name", want: "m01",
	}}
}

func runLines(lines ...string) func(*trial) {
	return func(tr *trial) {
		for _, line := range lines {
			tr.run(line)
		}
	}
}

func (tr *trial) addMachine(name string) {
	before := tr.Connected()
	tr.Enrol(name, minion.Config{})
	tr.Await(before + 1)
}

func (tr *trial) writeFile(name, text string) {
	rt.Must(0, os.WriteFile(filepath.Join(tr.values["dir"], name), []byte(tr.expand(text)), 0o644))
}

func (tr *trial) awaitFile(name string) {
	tr.t.Helper()
	tr.Until(name+" exists", func() bool { return fleettest.Exists(filepath.Join(tr.values["dir"], name)) })
}

// holdScript makes the file of its argument, and runs until the file "over" exists or it is killed.
const holdScript = `cd {dir}; trap 'touch killed; exit 1' TERM; touch $1; until [ -e over ]; do sleep 0.2; done`

// holdStep returns the words of a step that runs holdScript.
func holdStep(file string) string { return `[sh, "{dir}/hold", ` + file + `]` }

// beginSteps returns when m01 runs the step before a cleanup.
func (tr *trial) beginSteps(cleanup string) {
	tr.writeFile("steps.yaml", "- run: "+holdStep("begun")+"\n- run: "+cleanup+"\n  always: true\n")
	tr.values["job"] = tr.run("steps {dir}/steps.yaml m01 --async")
	tr.awaitFile("begun")
}

func beginRollout(tr *trial) {
	tr.addMachine("m02")
	tr.values["job"] = tr.run("run m01,m02 --async --batch 1 --timeout 10m -- sh {dir}/hold begun")
	tr.awaitFile("begun")
}

// logIn gives the trial's computer its only login, with the key that a test roster has for that name.
func (tr *trial) logIn(name string) *client.Conn {
	login := overlordtest.LogIn(tr.t, tr.Fleet, name, tr.Address)
	conn := rt.Must(client.Dial(tr.t.Context(), login))
	tr.t.Cleanup(func() { conn.Close() })
	rt.Must(0, conn.RememberKey(rt.WriteKey(tr.home, name)))

	link := filepath.Join(tr.home, "dominion")
	os.Remove(link)
	rt.Must(0, os.Symlink(login.Contexts, link))
	return conn
}

// beginRoster puts a roster with one line of policy in force.
func (tr *trial) beginRoster(line string) {
	rt.Must(tr.Conn.ProposeRoster(tr.t.Context(), nil, rt.First(tr.Pin, line)))
}

// askForApproval leaves a request of alice. The trial's commands are then those of bob.
func askForApproval(tr *trial) {
	tr.beginRoster("{teams: ops, methods: '*', targets: '*', approvals: 1}")
	alice := tr.logIn("alice")
	tr.flags = []string{"--context", "alice"}
	tr.try("call m01 file.write path={dir}/motd content=new --async")
	request := rt.Must(alice.Requests(tr.t.Context()))[0]
	tr.values["digest"] = request.Digest
	tr.values["id"] = request.ID
	tr.logIn("bob")
	tr.flags = []string{"--context", "bob"}
}

// askToJoin leaves a request for a certificate with a new key.
func (tr *trial) askToJoin(name string) {
	ctx, stop := context.WithCancel(tr.t.Context())
	defer stop()
	_, err := enrol.Ask(ctx, enrol.Options{
		Address: tr.Address, Pin: tr.Pin, Identity: pki.Identity{Role: pki.Minion, Name: name},
		Key: rt.Must(pki.NewKey()),
		Progress: func(p enrol.Progress) {
			if p.Err == nil {
				tr.values["key"] = p.Fingerprint
				stop()
			}
		},
	})
	if tr.values["key"] == "" {
		tr.t.Fatalf("the request does not wait: %v", err)
	}
}

// writeKnownKey makes the trial's computer remember a key for a machine.
func (tr *trial) writeKnownKey(name string) {
	dir := filepath.Join(tr.home, "dominion", "known_machines", roster.Shorten(tr.Pin))
	rt.Must(0, os.MkdirAll(dir, 0o700))
	rt.Must(0, os.WriteFile(filepath.Join(dir, name), []byte(roster.DigestOf(nil)), 0o600))
}
