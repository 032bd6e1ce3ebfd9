//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/fleettest/program"
	"dominion/internal/fleettest/wait"
)

// juniorsFleet adds a sub-overlord with the machine low1, the login of a junior, and two units that note each start.
const juniorsFleet = `cd /srv; export HOME=/root PATH=$PATH:/srv; ln -s dominion func; pin=$(dominion pin); umask 077
dominion token create --role overlord --name low >low.token
systemd-run -q /srv/dominion overlord --name low --state /srv/low --listen :7000 --autosign 'low*' \
	--parent 127.0.0.1 --pin $pin --token-file /srv/low.token
until dominion ping low; do sleep 0.2; done
systemd-run -q /srv/dominion minion --name low1 --state /srv/low1 --overlord 127.0.0.1:7000 --pin $pin
until dominion ping --state low low1; do sleep 0.2; done; dominion map build
dominion operator add junior | dominion login --overlord 127.0.0.1 --pin $pin --token-file - junior
cat >unit <<'END'
[Unit]
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart=/bin/sh -c "echo %N $$(date +%%s) >>/srv/starts"
END
for unit in nginx cron; do
	dominion copy --delegate unit m1,low1:/etc/systemd/system/$unit.service
	printf -- '- {call: service.restart, with: {name: %s}}\n' nginx $unit >$unit.yaml
done
dominion call --delegate m1,low1 service.daemon_reload`

func TestFleetJuniorRestartsOnlyNginx(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 1)
	inBox(f.server, juniorsFleet)
	allow := func(when string) {
		inBox(f.server, `echo "$0" >/var/lib/dominion/overlord/policy.yaml; HOME=/root /srv/dominion reload`,
			"- {team: web, members: junior}\n- {teams: web, methods: service.restart, targets: '*1', when: '"+when+"'}")
	}
	junior := func(line string) string {
		return inBox(f.server,
			`cd /srv; export HOME=/root DOMINION_CONTEXT=junior; set +e; ./`+line+` 2>&1; echo "status $?"`)
	}
	starts := func() [2]string {
		return [2]string{inBox(f.machines[0], "cat /srv/starts || :"), inBox(f.server, "cat /srv/starts || :")}
	}
	awaitStarts := func(what string, before [2]string) {
		wait.Until(t, what, func() bool { now := starts(); return now[0] != before[0] && now[1] != before[1] })
	}
	ways := []string{
		"dominion call --delegate m1,low1 service.restart %s", "dominion steps --delegate %s.yaml m1,low1",
		"func 'm1;low1' call --delegate service restart %s",
		"dominion schedule set often m1,low1 --every 10s --steps %s.yaml",
	}
	const onlyNginx = `args.name in ["nginx", "php-fpm"]`
	allow(onlyNginx)
	for _, way := range ways {
		before := starts()
		if f.says(junior(fmt.Sprintf(way, "cron")), "policy line 2 allows it only when"); starts() != before {
			t.Errorf("%s has restarted something", way)
		}
		f.says(junior(fmt.Sprintf(way, "nginx")), "status 0")
		awaitStarts(way, before)
	}

	begins := time.Now().Add(8 * time.Second).Truncate(time.Second)
	f.says(junior("dominion call --delegate m1,low1 service.restart nginx --async --at +12s"), "status 0")
	allow(onlyNginx + ` && now < timestamp("` + begins.Format(time.RFC3339) + `")`)
	time.Sleep(time.Until(begins))
	before := starts()
	for _, way := range ways {
		f.says(junior(fmt.Sprintf(way, "nginx")), "policy line 2 allows it only when")
	}
	time.Sleep(time.Until(begins.Add(12 * time.Second))) // The timed order and a run of the schedule were due.
	if now := starts(); now != before || strings.Contains(now[0]+now[1], "cron") {
		t.Errorf("the starts were %q before the freeze, and are %q", before, now)
	}
	allow(onlyNginx)
	awaitStarts("the schedule runs again", before)
}

func TestFleetConditionsAreCheckedAndExplained(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.shell(`mkdir -m 700 m01; echo '- {team: web, members: ann}
- {teams: web, methods: test.add, targets: "*", when: "args.a < 5 && count == 1"}' >m01/policy.yaml`)
	old := *s
	old.binary = timedRelease(t)
	s.minion("m01")
	old.minion("m02")
	ann := s.login("ann")
	s.await(2)
	const line = "- {team: web, members: ann}\n- {teams: web, methods: test.add, targets: 'm*', when: '%s'}\n"
	for _, wrong := range []string{"args.a <", "args.aa < 9", `args.a == "9"`, `now.getHours("Berlin") > 1`} {
		file := s.write("overlord/policy.yaml", fmt.Sprintf(line, wrong))
		s.root.run("config", "check", file).exits(2).tells("line 2")
		s.root.run("reload").exits(1).tells("line 2")
	}
	s.write("overlord/policy.yaml", fmt.Sprintf(line, `args.a < 9 && !has(labels.frozen)`))
	s.root.do("reload")
	s.root.do("policy check ann m* test.add 1 2").prints("allowed", "line 2", "m02: an older agent")
	ann.run("policy", "check", "ann", "m01", "test.add", "9", "2").exits(3).prints("line 2 allows it only when")
	ann.run("policy", "check", "bob", "m01", "test.ping").exits(1).tells("overlord.policy")
	s.root.do("policy show").prints("{team: web, members: ann}")
	ann.do("call m01 test.add 1 2")
	ann.do("call m02 test.add 7 2")
	ann.run("call", "m02", "test.add", "9", "2").exits(1).tells("policy line 2")
	ann.run("call", "m01", "test.add", "7", "2", "-o", "json").exits(3).prints("this machine's policy")
	ann.run("call", "m*", "test.add", "1", "2", "-o", "json").exits(3).prints("this machine's policy")
	s.root.do("label set m02 frozen=yes")
	ann.run("call", "m*", "test.add", "1", "2").exits(1).tells("on m02; policy line 2")

	s.write("overlord/policy.yaml", "- {operators: ann, methods: file.mkdir, targets: '*', when: args.dry_run}")
	s.root.do("reload")
	s.minion("m03")
	s.await(3)
	list := s.write("steps.yaml", "- {call: file.mkdir, with: {path: "+s.dir+"/made}}")
	ann.do("steps --dry-run", list, "m03")
	ann.run("steps", list, "m03").exits(1).tells("only when args.dry_run")
}

func TestFleetSubOverlordIsNoWayAroundTeams(t *testing.T) {
	t.Parallel()
	top, mid, low := tree(t, program.Today(t))
	ann := top.login("ann")
	isRefusedAt := func(s *site) bool {
		return strings.Contains(ann.run("minions", "--context", "ann", "--overlord", s.address).err.String(),
			"serves only root")
	}
	use := func(s *site, lines string) { s.write("overlord/policy.yaml", lines); s.root.do("reload") }
	const plain = "- {operators: ann, methods: test.ping, targets: '*'}\n"
	const reads = plain + "- {operators: bob, read: '*', targets: '*'}"
	use(top, "- {operators: ann, methods: test.ping, targets: '*', when: 'count < 9'}")
	top.until("both refuse her", func() bool { return isRefusedAt(mid) && isRefusedAt(low) })
	top.root.do("map build")
	ann.do("call --delegate low test.ping")
	if use(mid, plain); isRefusedAt(mid) {
		t.Error("mid refuses her in spite of its own policy")
	}
	use(top, reads)
	top.until("mid refuses her again", func() bool { return isRefusedAt(mid) })
	mid.overlord.stop()
	low.overlord.stop()
	if low.up(); !isRefusedAt(low) {
		t.Error("low serves her after a start without its parent")
	}
	old := *top
	old.binary = timedRelease(t)
	old.sub(top, "old")
	top.root.sees("status", "connect to old")
	mid.up()
	use(top, plain)
	top.until("low serves her again", func() bool { return !isRefusedAt(low) })
}
