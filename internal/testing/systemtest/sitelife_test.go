//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
	"dominion/packaging"
	"dominion/target"
)

// siteLife is a fleet in which a schedule covers web*. The machine web9 has systemd, and the others are processes.
type siteLife struct {
	*site
	web9 *box.Box
	runs *ledger // The box has a file of the same path.
}

func (f *siteLife) addMachine(at *site, name string) {
	_, token := at.token(name+".token", "--name", name)
	at.minion(name, "--token-file", token)
}

// writeAgentConfig returns a minion.yaml for web9.
func (f *siteLife) writeAgentConfig(overlords ...*site) string {
	var addresses []string
	for _, s := range overlords {
		addresses = append(addresses, s.address)
	}
	const format = "name: web9\npin: %s\noverlords: [%s]\ntoken_file: /srv/minion.token\ninventory: false\n"
	return f.write("minion.yaml", fmt.Sprintf(format, f.pin, strings.Join(addresses, ", ")))
}

func (f *siteLife) startWeb9() {
	unit, err := packaging.Files.ReadFile("systemd/dominion-minion.service")
	noError(f.t, err)
	const start = "ExecStart=/srv/dominion minion --state /var/lib/web9 --config /srv/minion.yaml"
	f.web9 = box.New(f.t, map[string]string{
		"dominion-minion.service": regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteralString(string(unit), start),
	})

	_, token := f.token("web9.token", "--name", "web9")
	f.web9.Copy(f.binary, "dominion")
	f.web9.Copy(token, "minion.token")
	f.web9.Copy(f.writeAgentConfig(f.site), "minion.yaml")
	f.web9.Do("sh", "-ec", "chmod 600 /srv/minion.*; mkdir -p "+f.dir+"; touch "+f.runs.path+"; systemctl start dominion-minion")
}

// moveWeb9 follows the manual. Only orders of the top touch the machine.
func (f *siteLife) moveWeb9(from, to *site) *command {
	_, token := to.token("moving.token", "--name", "web9", "--label", "env=prod")
	f.root.do("copy --mode 0600", token, "web9:/srv/minion.token")
	f.root.do("copy", f.writeAgentConfig(from, to), "web9:/srv/minion.yaml")
	f.root.do("call web9 service.restart dominion-minion")
	to.until("web9 has arrived", func() bool { return to.machine("web9").GetConnected() })

	f.root.do("copy", f.writeAgentConfig(to), "web9:/srv/minion.yaml")
	f.root.do("run web9 -- systemd-run --on-active=2 --timer-property=AccuracySec=1s systemctl restart dominion-minion")
	from.until("web9 has left", func() bool { return !from.machine("web9").GetConnected() })
	return from.root.do("machines remove web9").prints("MOVED")
}

func (f *siteLife) countRuns() map[string]int {
	counts := make(map[string]int)
	for _, name := range append(f.runs.lines(), strings.Fields(f.web9.Do("cat", f.runs.path))...) {
		counts[name]++
	}
	return counts
}

// wantSchedule waits until schedule show names some machines. Then they, and no others, must run it in a whole period.
func (f *siteLife) wantSchedule(after, machines string) {
	f.t.Helper()
	want := strings.Fields(machines)
	f.until("schedule show names "+machines+" after "+after, func() bool {
		var shown struct{ Machines string }
		noError(f.t, json.Unmarshal([]byte(f.root.do("schedule show tick -o json").out.String()), &shown))
		names, err := target.Unfold(shown.Machines)
		return err == nil && slices.Equal(names, want)
	})
	awaitRuns := func() (before map[string]int) {
		before = f.countRuns()
		f.until(machines+" run the schedule after "+after, func() bool {
			time.Sleep(time.Second) // Each look into the box starts a process.
			now := f.countRuns()
			return !slices.ContainsFunc(want, func(name string) bool { return now[name] == before[name] })
		})
		return before
	}

	awaitRuns() // The others hear of the change meanwhile.
	before := awaitRuns()
	time.Sleep(time.Second)
	for name, n := range f.countRuns() {
		if n > before[name] && !slices.Contains(want, name) {
			f.t.Errorf("after %s, %s runs the schedule, which names only %s", after, name, machines)
		}
	}
}

func TestFleetScheduleFollowsTheWholeLifeOfASite(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	top.up("--config", top.writeOverlordConfig(""))
	f := &siteLife{site: top, runs: top.ledger("runs")}
	west := top.subWith(top, "west", top.binary, "")
	f.addMachine(west, "web1")
	f.startWeb9()
	top.root.sees("machines web*", "web1")
	top.await(2)
	top.root.do("label set web9 role=shop")
	top.root.do("schedule set tick web* --every 10s --shell --", "echo $DOMINION_MACHINE >>"+f.runs.path)

	east := top.subWith(top, "east", top.binary, "")
	deep := east.subWith(top, "deep", top.binary, "")
	f.addMachine(east, "web2")
	f.addMachine(deep, "web3")
	f.wantSchedule("east was added", "web1 web2 web3 web9")

	f.moveWeb9(top, east).lacks("go on excluding")
	f.wantSchedule("web9 moved in", "web1 web2 web3 web9")
	f.moveWeb9(east, west).prints("env=prod", "go on excluding")
	f.wantSchedule("web9 moved out", "web1 web2 web3 web9")
	top.root.do(`call * --where labels.role=="shop" test.ping`).prints("web9")

	east.overlord.kill()
	noError(t, os.RemoveAll(east.state))
	f.wantSchedule("the host of east was lost", "web1 web2 web3 web9")

	_, token := top.token("east.sub", "--role", "overlord", "--name", "east", "--replace")
	east.flags[slices.Index(east.flags, "--token-file")+1] = token
	east.up()
	east.root.sees("cert pending", "web2")
	top.root.sees("machines web2", "it has not re-enrolled at east")
	top.root.ends(3, "call web2 test.ping")
	f.wantSchedule("east was rebuilt", "web1 web3 web9")
	east.root.do("cert sign web2")
	f.wantSchedule("web2 was signed again", "web1 web2 web3 web9")

	top.root.do("machines remove east").prints("overlords below it: deep").lacks("MAY RUN")
	f.wantSchedule("east was removed", "web1 web9")
}

func TestFleetRemovalOfSeveralMachinesLocksThemOutWithoutTheDatabase(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	s := startSite(t, program.Today(t), 3, "--store", db.Database())
	s.root.do("label set m01 env=prod")
	db.Stop("immediate")

	s.root.ends(3, "machines remove m01,m02 --overlord-hosts --yes").prints("FAILED", "m[01-02]", "not stored yet")
	for _, name := range []string{"m01", "m02"} {
		s.until(name+" knows that it is revoked", func() bool {
			log, _ := os.ReadFile(s.dir + "/" + name + ".log")
			return strings.Contains(string(log), "revoked by")
		})
	}
	s.await(1)

	s.overlord.kill()
	db.Start()
	s.up()
	s.until("both are removed", func() bool { return s.machine("m01") == nil && s.machine("m02") == nil })
	s.root.do("call * test.ping").prints("m03")
	s.root.do("label list").lacks("env")
}
