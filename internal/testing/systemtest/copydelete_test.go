//go:build system

package systemtest_test

import (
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
)

// plantRandomTree fills a new directory from few names, so that two trees often have one name for different kinds.
func plantRandomTree(t *testing.T, r *rand.Rand, dir string, depth int) {
	t.Helper()
	noError(t, os.MkdirAll(dir, 0o755))
	names := []string{"a", "b", "ab", "a.log", ".c", "1 x", "[a]", "é", "\xe9"}
	for _, name := range names {
		switch at, kind := filepath.Join(dir, name), r.IntN(16); {
		case kind < 4:
			noError(t, os.WriteFile(at, fmt.Append(nil, r.Uint64()), 0o644))
			stamp := time.Unix(r.Int64N(1<<30), 0) // rsync skips a file with the same size and time.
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
		lines = append(lines, fmt.Sprintf("%q %s %q", strings.TrimPrefix(name, dir), d.Type(), content))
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
		source, ours, theirs := dir+"/site", dir+"/ours/site", dir+"/theirs"
		r := rand.New(rand.NewPCG(seed, 2*round))
		plantRandomTree(t, r, source, 2)
		s.write("round/site/index", "index")
		for _, to := range []string{ours, theirs} {
			plantRandomTree(t, rand.New(rand.NewPCG(seed, 2*round+1)), to, 2)
		}
		before := listContents(t, ours)

		copyWords := []string{"copy", source, "m01:" + ours, "--delete"}
		rsyncWords := []string{"-a", "--delete", "--itemize-changes", source + "/", theirs}
		for range r.IntN(4) {
			pattern := makeRandomPattern(r)
			copyWords = append(copyWords, "--exclude-files="+pattern)
			rsyncWords = append(rsyncWords, "--exclude="+pattern)
		}
		said, rsyncErr := exec.CommandContext(t.Context(), "rsync", rsyncWords...).CombinedOutput()
		c := s.root.run(copyWords...)
		got, want := listContents(t, ours), listContents(t, theirs)

		switch told := c.err.String(); {
		case strings.Contains(told, "has no files to copy"):
			if strings.Contains(string(said), ">f") || !slices.Equal(got, before) {
				t.Fatalf("round %d: %s: %s\nrsync: %s", round, c.line, told, said)
			}
		case strings.Contains(told, "must stay"):
			// A file of the source would replace a directory with excluded files, which rsync cannot do either.
			// If a pattern excludes that directory and not the file, only rsync deletes it.
			hasDirPattern := slices.ContainsFunc(copyWords, func(word string) bool {
				return strings.HasSuffix(word, "/") || strings.HasSuffix(word, "/***")
			})
			if rsyncErr == nil && !hasDirPattern || strings.Contains(c.out.String(), "deleted_paths") {
				t.Fatalf("round %d: %s: %s%s\nrsync: %s", round, c.line, c.out, told, said)
			}
		default:
			if c.exits(0); rsyncErr != nil || !slices.Equal(got, want) {
				t.Fatalf("round %d: %s leaves\n%s\nand rsync (%v: %s)\n%s", round, c.line,
					strings.Join(got, "\n"), rsyncErr, said, strings.Join(want, "\n"))
			}
			compared++
		}
	}
	if compared < rounds/2 {
		t.Errorf("only %d of %d rounds were compared", compared, rounds)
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
	refused.tells("has Dominion's own files")
	s.root.run("job", "rerun", refused.readKey("job")).tells("--delete --exclude-files='*.log'")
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
		{teams: ops, methods: file.remove, targets: "*", approvals: 1}`)
	to := s.plantDeployment()
	s.alice.do("copy site web1:" + to)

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
