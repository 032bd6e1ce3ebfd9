//go:build system

package systemtest_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetFilesAreSelectedBelowASubOverlord(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	mid := top.sub(top, "mid")
	mid.minion("mid-1")
	mid.await(1)
	top.root.do("map build")

	to, from := top.plantDeployment(), top.dir+"/logs"
	top.shell("mkdir logs; head -c 20000 /dev/urandom >logs/a.log; touch logs/b.gz 'logs/[x].txt'")
	top.root.do("copy --delegate site mid-1:" + to + " --exclude-files *.log")
	top.root.do("copy --delegate site mid-1:" + to + " --delete").prints("deleted_paths: extra")
	top.root.do("fetch --delegate mid-1:" + from + "/*.log got").prints("files: 1")
	top.root.do("fetch --delegate mid-1:" + from + "/[x].txt got")
	top.shell("test -e 'got/mid-1" + from + "/[x].txt'")

	atMid := " --context alice --overlord " + mid.address
	top.login("alice").do("fetch mid-1:" + from + "/a.log got" + atMid).prints("unchanged: 1")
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
