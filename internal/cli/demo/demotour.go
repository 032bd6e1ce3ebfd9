package demo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/text/shellword"
)

const (
	demoNewcomer = "new01"             // demoNewcomer asks for its certificate without a token.
	demoMAC      = "52:54:00:00:00:01" // demoMAC makes web01 a node.
)

// showFunc signs a waiting machine and calls it. In between, it starts the rest of the fleet.
func (d *demo) showFunc(ctx context.Context) error {
	err := d.spawnDaemon("minion", demoNewcomer, "", "--name", demoNewcomer, "--overlord", d.server, "--pin", d.pin)
	if err != nil {
		return err
	}
	hasRequest := func(s *apipb.StatusResponse) bool { return s.GetPendingRequests() > 0 }
	if _, err := d.status(ctx, d.top, hasRequest); err != nil {
		return err
	}
	err = d.show(ctx, demoCommand{
		why:   "1. Func: a new machine waits for its certificate, and then answers calls.",
		words: []string{"certmaster-ca", "--list"},
	}, demoCommand{words: []string{"certmaster-ca", "--sign", demoNewcomer}})
	if err != nil {
		return err
	}

	// The agent would ask again only after ten seconds.
	restart, err := d.halt(ctx, demoNewcomer)
	if err != nil {
		return err
	}
	if err := d.spawn(demoNewcomer, restart...); err != nil {
		return err
	}
	if err := d.say("(%s and the other machines connect)\n", demoNewcomer); err != nil {
		return err
	}
	if err := d.startFleet(ctx); err != nil {
		return err
	}
	return d.show(ctx, demoCommand{words: []string{"func", demoNewcomer, "call", "command", "run", "uname -s"}})
}

func (d *demo) showDelegation(ctx context.Context) error {
	return d.show(ctx,
		demoCommand{
			why:   "2. Delegation: the map routes a call through two levels of sub-overlords.",
			words: []string{"func-build-map"},
		},
		demoCommand{words: []string{"dominion", "map", "route", "potsdam-app01"}},
		demoCommand{words: []string{"func", "potsdam-app*", "call", "--delegate", "test", "ping"}},
	)
}

// listCandidates returns three candidates, with the master first.
func (d *demo) listCandidates() []string {
	if len(d.minions) == 1 {
		return []string{"web01", demoSites[0].name, demoNewcomer}
	}
	return []string{"web01", "web02", demoNewcomer}
}

func (d *demo) joinCandidateIPs() string {
	var addresses []string
	for _, name := range d.listCandidates() {
		addresses = append(addresses, d.confdIPs[name])
	}
	return strings.Join(addresses, ",")
}

// showConfd asks for a quorum while one candidate is stopped, and then starts that one again.
func (d *demo) showConfd(ctx context.Context) error {
	if err := d.createCluster(ctx); err != nil {
		return err
	}
	restart, err := d.halt(ctx, demoNewcomer)
	if err != nil {
		return err
	}
	err = d.show(ctx, demoCommand{
		why: "3. Ganeti's confd: three candidates are asked for the master, and " + demoNewcomer + " is down.",
		words: []string{
			"dominion", "confd", "query", "master",
			"--peers", d.joinCandidateIPs(), "--port", d.confdPort, "--key", "hmac.key",
		},
	})
	if err != nil {
		return err
	}
	if err := d.spawn(demoNewcomer, restart...); err != nil {
		return err
	}
	return d.poll(ctx, demoNewcomer, func() (bool, error) {
		return true, d.runQuietly(ctx, []string{"ping", demoNewcomer})
	})
}

// createCluster writes hmac.key, and returns when all candidates have the cluster data.
func (d *demo) createCluster(ctx context.Context) error {
	names := d.listCandidates()
	err := d.runQuietly(ctx,
		[]string{"cluster", "set-master", names[0]}, []string{"cluster", "candidate", "add", names[1], names[2]})
	if err != nil {
		return err
	}
	key, err := d.command(ctx, "dominion", "cluster", "key", "show").Output()
	if err != nil {
		return fmt.Errorf("get the cluster's key: %w", err)
	}
	if err := d.writeFile("hmac.key", string(key), 0o600); err != nil {
		return err
	}

	return d.poll(ctx, "the candidates", func() (bool, error) {
		resp, err := d.top.Cluster.Show(ctx, &apipb.ClusterShowRequest{})
		if err != nil {
			return false, err
		}
		for _, c := range resp.GetCandidates() {
			if c.GetState() != "current" {
				return false, fmt.Errorf("%s: %s %s", c.GetName(), c.GetState(), c.GetReason())
			}
		}
		return true, nil
	})
}

func (d *demo) showNodeScript(ctx context.Context) error {
	if err := d.runQuietly(ctx, []string{"node", "add", demoMAC, "web01"}); err != nil {
		return err
	}
	const why = "4. Perceus: a node script runs on the overlord, and the node runs its output."
	if err := d.say("\n# %s\n$ cat %s\n%s", why, demoScriptFile, demoScript); err != nil {
		return err
	}
	return d.show(ctx, demoCommand{
		words: []string{"provisiond", "-v", "--state", "web01", d.server, "ready", "nodeid=" + demoMAC},
	})
}

func (d *demo) showOrders(ctx context.Context) error {
	return d.show(ctx, demoCommand{
		why:   "Dominion's own commands: one signed order for the whole tree. Equal answers are shown once.",
		words: []string{"dominion", "run", "*", "--fold", "--", "uname", "-s"},
	}, demoCommand{
		why:   "Failures are listed with their reasons, and set the exit status.",
		words: []string{"dominion", "call", "web01,nosuch", "test.fail", "disk is full"},
		fails: true,
	}, demoCommand{
		why:   "Verify every record and checkpoint of the audit log.",
		words: []string{"dominion", "audit", "verify"},
	})
}

const demoHints = `
The fleet runs until you press Ctrl-C here. In another terminal:

  export DOMINION_STATE=%s
  . %s
  dominion machines
  dominion run 'web*' -- uname -r
  dominion call 'web*' test.add 1 2
  func 'web*' call command run 'uname -s'
  func-build-map --verbose
%s
  dominion confd query master --peers "$CANDIDATES" --port "$PORT" --key hmac.key
  dominion nodescript show web01 ready
  provisiond --state web01 "$SERVER" ready nodeid=` + demoMAC + `
  dominion audit list
`

// suggestCommands writes the file that prepares a shell for the demo, and prints commands for that shell.
func (d *demo) suggestCommands(ctx context.Context) error {
	lines := []string{
		"cd " + shellword.Quote(d.dir),
		"export DOMINION_STATE=" + shellword.Quote(d.state()),
		"export PATH=" + shellword.Quote(filepath.Join(d.dir, "bin")) + `:"$PATH"`,
		"export PYTHONDONTWRITEBYTECODE=1 XDG_CONFIG_HOME=" + shellword.Quote(filepath.Join(d.dir, "config")),
		"export SERVER=" + d.server + " CANDIDATES=" + d.joinCandidateIPs() + " PORT=" + d.confdPort,
	}
	python := "  # example.py needs python3 and the package that docs/daily/writing-modules.md describes"
	if dir := d.findPythonPackage(ctx); dir != "" {
		python = "  cat example.py && python3 example.py"
		lines = append(lines, "export PYTHONPATH="+shellword.Quote(dir))
	}
	if err := d.writeFile("env", strings.Join(lines, "\n")+"\n", 0o600); err != nil {
		return err
	}
	return d.say(demoHints, shellword.Quote(d.state()), shellword.Quote(filepath.Join(d.dir, "env")), python)
}

// findPythonPackage returns the folder with Dominion's Python package, or "" if python3 cannot import one.
// It prefers that of this program's checkout or installation.
func (d *demo) findPythonPackage(ctx context.Context) string {
	const probe = `import sys
sys.path[:0] = sys.argv[1:]
import dominion.program, func.overlord.client
print(func.__path__[0])`
	args := []string{"-B", "-c", probe}
	top := filepath.Dir(filepath.Dir(d.exe))
	if info, err := os.Stat(top); err == nil && info.Mode()&0o002 == 0 { // Anybody could put a package into /tmp.
		args = append(args, filepath.Join(top, "clients/python"), filepath.Join(top, "share/dominion/python"))
	}
	cmd := exec.CommandContext(ctx, "python3", args...)
	cmd.Dir = d.dir
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return filepath.Dir(strings.TrimSpace(string(out)))
}
