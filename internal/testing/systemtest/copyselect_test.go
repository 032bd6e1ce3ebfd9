//go:build system

package systemtest_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetReleasedProgramsNeitherDeleteNorSendExcludedFiles(t *testing.T) {
	t.Parallel()
	program.EachReleaseBefore(t, program.Release040, func(t *testing.T, commit string) {
		released, today := program.Release(t, commit), program.Today(t)
		top := startSite(t, today, 0, "--name", "top")
		top.startMinionOf(released)
		top.minion("m02")
		_, token := top.token("mid.sub", "--role", "overlord", "--name", "mid")
		mid, flags := top.below("mid", "--token-file", token)
		mid.install(released)
		mid.up(flags...)
		mid.install(today)
		mid.minion("mid-1")
		top.await(3)
		mid.await(1)
		top.root.do("map build")

		alice, atMid := top.login("alice"), " --context alice --overlord "+mid.address
		to, from := top.plantDeployment(), top.dir+"/logs"
		top.shell("mkdir logs; head -c 20000 /dev/urandom >logs/a.log; touch logs/b.gz 'logs/[x].txt'")
		top.root.ends(3, "copy site m01:"+to+" --delete").tells("too old for --delete")
		alice.ends(1, "copy site mid-1:"+to+" --delete"+atMid).tells("overlord is too old for --delete")
		top.shell("test -e srv/site/extra; test ! -e srv/site/index")
		top.root.do("copy site m01:" + to + " --exclude-files *.log")
		top.root.do("copy --delegate site mid-1:" + to + " --delete").prints("deleted_paths: extra")

		top.root.ends(3, "fetch m01:"+from+" got --exclude-files *.gz").tells("too old for --exclude-files")
		top.root.ends(3, "fetch m01:"+from+"/*.log got").tells("not expanded: the agent on m01 is too old")
		top.root.ends(3, "fetch m0*:"+from+"/*.log got").tells("too old for wildcards")
		alice.ends(3, "fetch mid-1:"+from+"/*.log got"+atMid).tells("not expanded: the overlord is too old")
		top.shell("test ! -e got/m01; test -e got/m02" + from + "/a.log")
		top.root.do("fetch --delegate mid-1:" + from + "/*.log got").prints("files: 1")

		literal := top.root.do("fetch -o json m0*:" + from + "/[x].txt got")
		if counts := literal.readKey("counts"); !strings.Contains(counts, "answered:2") {
			t.Errorf("a name with brackets gives %s", literal.out)
		}
		for range 2 {
			top.root.do("fetch m01:" + from + "/a.log got").lacks("unchanged")
		}
		alice.do("fetch mid-1:" + from + "/a.log got" + atMid).prints("unchanged: 1")
	})
}

func TestFleetPatternNeedsTheRightToItsDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.shell("mkdir logs etc; touch logs/a.log etc/secret etc/s 'etc/[s]'")
	rights := fmt.Sprintf(`- {operators: alice, methods: copy.get, targets: '*', when: 'args.path in [%q, %q, %q]'}`,
		s.dir+"/logs", s.dir+"/etc/[s]", s.dir+"/etc/*")
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+s.write("policy.yaml", rights)))
	s.minion("m01")
	s.await(1)

	alice := s.login("alice")
	alice.do("fetch m01:" + s.dir + "/logs/*.log got").prints("files: 1")
	alice.do("fetch m01:" + s.dir + "/etc/[s] got").prints("files: 1")
	alice.ends(3, "fetch m01:"+s.dir+"/etc/* got").tells("require permission to fetch the whole directory")
	alice.ends(1, "fetch m01:"+s.dir+"/logs/*/../../etc/sec* got")
	s.shell(`test "$(ls got/m01` + s.dir + `/etc)" = '[s]'`)
}

func TestFleetUnchangedFetchCostsAHundredth(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	d.agent("m02", "--overlord", d.agentAddress)
	d.await(2)
	writeRandom := func(name string, size int) {
		content := make([]byte, size)
		rand.Read(content)
		noError(t, os.MkdirAll(filepath.Dir(filepath.Join(d.dir, name)), 0o755))
		d.write(name, string(content))
	}
	logSize, files := night.Or(4_000_000, 20_000_000), night.Or(200, 2000)
	const fileSize = 10_000
	writeRandom("log", logSize)
	for i := range files {
		writeRandom(fmt.Sprintf("tree/%d/%d", i%20, i), fileSize)
	}

	for name, size := range map[string]int{"log": logSize, "tree": files * fileSize} {
		line, most := "fetch m0*:"+filepath.Join(d.dir, name)+" got", int64(2*size/100)
		d.alice.do(line)
		operator, agents := most+1, most+1
		for try := 0; try < 3 && max(operator, agents) > most; try++ { // An agent's report may cross the link meanwhile.
			d.agentLink.Set(0, 0)
			counts := countOver(d.operatorLink, 0, 0, func() { d.alice.do(line).prints("unchanged: ") })
			below := d.agentLink.Counts()
			operator, agents = counts.Up+counts.Down, below.Up+below.Down
		}
		if max(operator, agents) > most {
			t.Errorf("%s of two machines costs %d and %d bytes; want at most %d", name, operator, agents, most)
		}
	}
}
