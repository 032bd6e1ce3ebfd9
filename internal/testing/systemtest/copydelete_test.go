//go:build system

package systemtest_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/work/steps"
)

// plantRandomTree fills a new directory from few names, so that two trees often have one name for different kinds.
func plantRandomTree(t *testing.T, r *rand.Rand, dir string, depth int) {
	t.Helper()
	noError(t, os.MkdirAll(dir, 0o755))
	names := []string{"a", "b", "ab", "a.log", ".c", "1 x", "[a]", "é", "\xe9"}
	for _, name := range names {
		switch at, kind := filepath.Join(dir, name), r.IntN(16); {
		case kind < 4:
			// Most files have the same size, and the fixed time of a reproducible build.
			noError(t, os.WriteFile(at, fmt.Append(nil, r.IntN(12)), 0o644))
			stamp := time.Unix(max(r.Int64N(1<<30)-3<<28, 1), 0)
			noError(t, os.Chtimes(at, stamp, stamp))
		case kind < 7 && depth > 0:
			plantRandomTree(t, r, at, depth-1)
		case kind == 7:
			noError(t, os.Symlink(names[r.IntN(len(names))], at))
		}
	}
}

func makeRandomPattern(r *rand.Rand) string {
	choose := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	var names []string
	for range 1 + r.IntN(5)/2 {
		names = append(names, choose("a", "b", "ab", "*.log", "*", "**", "***", "?", "??", "a*", "*b", "a**", "**b",
			"[ab]", "[!a]", "[a-c]*", "[[:digit:]]*", `\[a]`, "[a]", ".*", "é", "1[ ]x"))
	}
	return choose("", "", "/") + strings.Join(names, "/") + choose("", "", "", "/")
}

// listContents returns a line for each name below a directory, with its content or its target.
func listContents(t *testing.T, dir string) (lines []string) {
	t.Helper()
	noError(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		content, _ := os.Readlink(name)
		if d.Type().IsRegular() {
			b, err := os.ReadFile(name)
			noError(t, err)
			content = string(b)
		}
		lines = append(lines, fmt.Sprintf("%q %s %.20q %x", strings.TrimPrefix(name, dir), d.Type(), content,
			sha256.Sum256([]byte(content))))
		return nil
	}))
	return lines
}

func TestFleetCopyDeleteLeavesWhatRsyncLeaves(t *testing.T) {
	t.Parallel()
	needPrograms(t, "rsync")
	s, seed := startSite(t, program.Today(t), 1), night.Seed(t)
	rounds, compared := night.Or(20, 600), 0
	for round := range uint64(rounds) {
		dir := filepath.Join(s.dir, "round")
		noError(t, os.RemoveAll(dir))
		source, byCommand, byStep, theirs := dir+"/site", dir+"/command/site", dir+"/step/site", dir+"/theirs"
		r := rand.New(rand.NewPCG(seed, 2*round))
		plantRandomTree(t, r, source, 2)
		// In every second round, the files do not fit into the list of steps.
		s.write("round/site/index", strings.Repeat("i", 1+int(round%2)*steps.MaxInline))
		for _, to := range []string{byCommand, byStep, theirs} {
			plantRandomTree(t, rand.New(rand.NewPCG(seed, 2*round+1)), to, 2)
		}
		before := listContents(t, theirs)

		copyWords := []string{"copy", source, "m01:" + byCommand, "--delete"}
		rsyncWords := []string{"-ac", "--delete", "--itemize-changes", source + "/", theirs}
		with, hasDirPattern := map[string]any{"delete": true}, false
		var patterns []string
		for range r.IntN(4) {
			pattern := makeRandomPattern(r)
			copyWords = append(copyWords, "--exclude-files="+pattern)
			rsyncWords = append(rsyncWords, "--exclude="+pattern)
			patterns = append(patterns, pattern)
			with["spare"] = patterns
			hasDirPattern = hasDirPattern || strings.HasSuffix(pattern, "/") || strings.HasSuffix(pattern, "/***")
		}
		list, err := json.Marshal([]map[string]any{{"copy": "site", "to": dir + "/step/", "with": with}})
		noError(t, err)
		stepWords := []string{"steps", s.write("round/steps.yaml", string(list)), "m01"}
		said, rsyncErr := exec.CommandContext(t.Context(), "rsync", rsyncWords...).CombinedOutput()

		for ours, words := range map[string][]string{byCommand: copyWords, byStep: stepWords} {
			c := s.root.run(words...)
			got, want := listContents(t, ours), listContents(t, theirs)
			told := c.out.String() + c.err.String()
			var isRight bool
			switch {
			case strings.Contains(told, "has no files"):
				isRight = !strings.Contains(string(said), ">f") && slices.Equal(got, before)
			case strings.Contains(told, "protected from deletion"):
				// A file of the source would replace a directory with excluded files, which rsync cannot do either.
				// If a pattern excludes that directory and not the file, only rsync deletes it.
				isRight = (rsyncErr != nil || hasDirPattern) && slices.Equal(got, before)
			default:
				c.exits(0)
				isRight = rsyncErr == nil && slices.Equal(got, want)
				compared++
			}
			if !isRight {
				t.Fatalf("round %d, patterns %q: %s says %s and leaves\n%s\nand rsync (%v: %s)\n%s", round, patterns,
					c.line, told, strings.Join(got, "\n"), rsyncErr, said, strings.Join(want, "\n"))
			}
		}
	}
	if compared < rounds {
		t.Errorf("only %d of %d copies were compared", compared, 2*rounds)
	}
}

// plantDeployment makes the source site, and a destination with the file extra. It returns the destination.
func (s *site) plantDeployment() string {
	s.shell("mkdir -p site srv/site; echo new >site/index; touch srv/site/extra")
	return filepath.Join(s.dir, "srv/site")
}

func TestFleetCopyDeleteSparesMountsAndOwnFiles(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	to := s.plantDeployment()
	s.shell(`mkdir -p data site/shared srv/site/shared srv/site/old/bind srv/site/tmp
		touch data/kept single srv/site/single srv/site/old/extra; cp ` + s.config + ` srv/site/minion.yaml`)
	const mounts = `mount --bind data srv/site/old/bind; mount --bind data srv/site/shared
		mount --bind single srv/site/single; mount -t tmpfs tmpfs srv/site/tmp; exec "$@" >srv/site/agent.log`
	s.process("m01", "unshare", "-m", "--propagation", "private", "sh", "-ec", mounts, "sh", s.binary, "minion",
		"--state", to+"/state", "--name", "m01", "--config", to+"/minion.yaml", "--pin", s.pin, "--overlord", s.address)
	s.await(1)

	s.root.do("copy site m01:"+to+" --delete").prints("deleted_paths: extra, old/extra\n",
		"old/bind: something is mounted", "shared: something is mounted", "single: something is mounted",
		"tmp: something is mounted", "state: Dominion's own", "minion.yaml: Dominion's own", "agent.log: Dominion's own")
	s.shell("test -e data/kept; test -e srv/site/state/root.crt; ln -s srv/site/state link")
	refused := s.root.ends(3, "copy site m01:"+s.dir+"/link --delete --force --exclude-files *.log -o json")
	refused.tells("contains Dominion's own files")
	s.root.run("job", "rerun", refused.readKey("job")).tells("repeat your copy command with --rerun")
	s.shell("test ! -e srv/site/state/index")
}

func TestFleetCopyDeleteNeedsAWholeSourceAndConsent(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	to := s.plantDeployment()
	s.shell("mkdir site/closed srv/site/closed; touch site/closed/a srv/site/closed/a; chmod 0 site/closed")

	// Without these capabilities, root cannot read the directory.
	const limited = "setpriv --bounding-set=-dac_override,-dac_read_search dominion copy site --delete m01:"
	s.root.shell().run("-c", limited+to).exits(1).tells("nothing is deleted, because site could not be read")
	s.shell("test -e srv/site/index; test -e srv/site/extra; test -e srv/site/closed/a")
	s.root.shell().run("-c", limited+to+" --exclude-files closed/").exits(0).prints("deleted_paths: extra\n")

	s.shell("mkdir www; touch www/extra")
	for _, answer := range []string{"n", "y"} {
		s.shell("test -e www/extra")
		s.root.onTerminal("copy", "site", "m01:"+s.dir+"/www", "--delete").shows("[y/N]").types(answer + "\n").
			exits(strings.Count(answer, "n"))
	}
	s.shell("test ! -e www/extra")
}

func TestFleetCopyDeleteShowsTheDamageOnATerminal(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	to := s.plantDeployment()
	s.shell("echo hunter2 >site/index")

	for _, flags := range []string{"", "--at +1h", "--canary 1 --confirm", "--max-delete 0 --wait-for 1h"} {
		s.root.onTerminal(strings.Fields("copy site m01,m02,gone:" + to + " --delete " + flags)...).
			shows("gone: unknown").shows("m[01-02]: would delete 1 path in " + to + ", such as extra").
			shows("[y/N]").types("n\n").exits(1)
		s.shell("test -e srv/site/extra; test ! -e srv/site/index")
	}
	jobs, err := s.conn.Jobs(t.Context(), client.JobFilter{})
	noError(t, err)
	shown := s.root.run("job", "watch", jobs[0].ID.String()).prints("deleted_paths").out.String()
	if strings.Contains(shown, "hunter2") {
		t.Errorf("the dry run has recorded a file's content: %s", shown)
	}

	s.root.do("group set web m01")
	asking := s.root.onTerminal("copy", "site", "@web:"+to, "--delete").shows("[y/N]")
	s.root.do("group add web m02")
	asking.types("y\n").shows("now also includes m02").exits(1)
	s.shell("test -e srv/site/extra")

	for _, flag := range []string{"--yes", "--force"} {
		s.root.onTerminal("copy", "site", "m01:"+to, "--delete", flag).exits(0)
		s.shell("test ! -e srv/site/extra; touch srv/site/extra")
	}
}

func TestFleetCopyDeleteNeedsTheRightToRemove(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	to := s.plantDeployment()
	const copyOnly = "- {operators: alice, methods: 'copy.put,overlord.schedules', targets: '*'}\n"
	removeIn := func(dir string) string {
		return fmt.Sprintf("- {operators: alice, methods: file.remove, targets: '*', when: 'args.path == %q'}\n", dir)
	}
	rights := s.write("policy.yaml", copyOnly+removeIn("/elsewhere"))
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+rights))
	s.minion("m01")
	s.minion("m02", "--config", s.write("m02.yaml", cheapInventory()+"policy: "+s.write("own.yaml", copyOnly)))
	s.await(2)
	alice := s.login("alice")
	s.write("steps.yaml", "- {copy: site, to: "+to+", with: {delete: true}}")

	alice.do("copy site m*:" + to)
	alice.ends(1, "copy site m01:"+to+" --delete").tells("file.remove", "/elsewhere")
	alice.ends(1, "steps steps.yaml m01").tells("file.remove")
	alice.ends(1, "schedule set deploy m01 --every 1d --steps steps.yaml").tells("file.remove")
	manifest := " manifest_size=1 manifest=sha256:" + strings.Repeat("0", 64)
	alice.ends(3, "policy check alice m01 copy.put delete=true path="+to+manifest).prints("/elsewhere")

	s.setPolicy(copyOnly + removeIn(to))
	alice.ends(3, "copy site m02:"+to+" --delete").tells("this machine's policy", "file.remove")
	alice.ends(3, "steps steps.yaml m02").tells("this machine's policy", "file.remove")
	s.shell("test -e srv/site/extra")
	alice.do("steps steps.yaml m01")
	s.shell("test ! -e srv/site/extra")
}

func TestFleetCopyDeleteWaitsForTheApprovalOfARemoval(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, `{teams: ops, methods: "copy.put,agent.*", targets: "*"},
		{teams: ops, methods: file.remove, targets: "*", approvals: 1, approvers: ops}`)
	to := s.plantDeployment()
	s.alice.do("copy site web1:" + to)

	// The question troubles no approver.
	s.alice.onTerminal("copy", "site", "web1:"+to, "--delete").shows("cannot determine how much").shows("[y/N]").
		types("n\n").exits(1)

	c := s.alice.start("copy", "site", "web1:"+to, "--delete")
	c.awaitRequest()
	s.shell("test -e srv/site/extra")
	s.approve(c, "delete").exits(0).tells("file.remove")
	s.shell("test ! -e srv/site/extra")
}

func TestFleetWaitingDeploymentsLeaveTheNewest(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	agent.stop()
	s.await(0)

	s.shell(`for v in 1 2 3; do mkdir -p v$v/site; for i in $(seq 50); do echo $v >v$v/site/$v-$i; done; done`)
	for _, version := range []string{"v1", "v2", "v3"} {
		s.root.do("copy " + version + "/site m01:" + s.dir + "/site --delete --wait-for 10m --async")
	}
	s.minion("m01")
	s.until("all jobs have ended", func() bool {
		open, err := s.conn.Jobs(t.Context(), client.JobFilter{Open: true})
		return err == nil && len(open) == 0
	})
	s.shell("diff -r v3/site site")
}
