//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// alertmanager is Debian's Alertmanager, alone on loopback.
type alertmanager struct {
	s   *site
	url string
}

type firingAlert struct {
	Labels   struct{ Alertname, Instance string }
	StartsAt time.Time
}

func startAlertmanager(s *site) alertmanager {
	address := freeport.Address(s.t, "tcp")
	config := s.write("alertmanager.yaml", "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
	s.process("alertmanager", "prometheus-alertmanager", "--config.file="+config, "--storage.path="+s.t.TempDir(),
		"--web.listen-address="+address, "--cluster.listen-address=")
	return alertmanager{s, "http://" + address}
}

// listFiring returns the alerts that have not ended. An error means that Alertmanager is not ready.
func (am alertmanager) listFiring() (alerts []firingAlert, err error) {
	req, err := http.NewRequestWithContext(am.s.t.Context(), http.MethodGet, am.url+"/api/v2/alerts", nil)
	noError(am.s.t, err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&alerts)
	return alerts, err
}

// awaitFiring waits until exactly these machines have the alert away. "outage" stands for any merged one.
func (am alertmanager) awaitFiring(limit time.Duration, want ...string) (away []firingAlert) {
	am.s.t.Helper()
	wait.Within(am.s.t, limit, fmt.Sprint("Alertmanager has ", want), func() bool {
		time.Sleep(time.Second / 10)
		alerts, err := am.listFiring()
		away = slices.DeleteFunc(alerts, func(a firingAlert) bool { return a.Labels.Alertname != "away" })
		var got []string
		for _, a := range away {
			instance, _, _ := strings.Cut(a.Labels.Instance, ":")
			got = append(got, instance)
		}
		slices.Sort(got)
		return err == nil && slices.Equal(got, want)
	})
	return away
}

// loseMachines stops agents while the overlord is down, so that all are offline for the same time.
func (s *site) loseMachines(names ...string) {
	var agents []*daemon
	for _, name := range names {
		agents = append(agents, s.minion(name))
		s.root.sees("minions --where facts.cpu.count>0", name) // The store knows it.
	}
	s.overlord.stop()
	for _, agent := range agents {
		agent.kill()
	}
	s.up()
}

func startPagingSite(t *testing.T, binary string) (*site, alertmanager) {
	s := newSite(t, binary)
	am := startAlertmanager(s)
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "presence: {after: 3s}\n"))
	am.awaitFiring(wait.Patience)
	return s, am
}

func TestFleetAlertmanagerGetsOneAlertWithItsStartForAnOutage(t *testing.T) {
	t.Parallel()
	s, am := startPagingSite(t, program.Today(t))
	began := time.Now()
	s.root.do("hook add alertmanager --stored " + am.url).lacks("incident")
	s.root.do("hook test alertmanager")
	if test, err := am.listFiring(); len(test) != 1 || test[0].StartsAt.After(time.Now()) {
		t.Fatalf("the test is %v, %v; want one alert that has begun", test, err)
	}
	s.root.ends(2, "hook add slack --stored --merge-offline 2 "+am.url).tells("only to pagerduty and alertmanager")
	s.root.do("hook set alertmanager --merge-offline 2").prints("one incident for more than 2 offline")

	s.loseMachines("m1", "m2", "m3")
	first := am.awaitFiring(wait.Patience, "outage")[0]
	if first.StartsAt.Before(began) || first.StartsAt.After(time.Now()) {
		t.Errorf("the outage starts at %s; want a time since %s that has passed", first.StartsAt, began)
	}

	s.minion("m1")
	s.root.do("cert revoke m2")
	s.until("only m3 is offline", func() bool { return fmt.Sprint(s.openMachines("away")) == "[m3]" })
	if still := am.awaitFiring(wait.Patience, "outage")[0]; still != first {
		t.Errorf("the alert is now %v; want %v", still, first)
	}

	am = startAlertmanager(s) // This one knows only what is repeated, which a start does at once.
	am.awaitFiring(wait.Patience)
	s.root.do("hook set alertmanager --url " + am.url)
	s.overlord.kill()
	s.up()
	if again := am.awaitFiring(wait.Patience, "outage")[0]; again != first {
		t.Errorf("the repeated alert is %v; want %v", again, first)
	}
	s.minion("m3")
	am.awaitFiring(wait.Patience)
}

// The outage begins after the backup, and is over before the restored overlord could notice it.
func TestFleetRestoredOverlordResolvesAnOutageThatItNeverSaw(t *testing.T) {
	t.Parallel()
	night.Only(t)
	s, am := startPagingSite(t, program.Today(t))
	s.root.do("hook add alertmanager --stored --merge-offline 1 " + am.url)
	s.root.do("backup backup.tar.gz")
	s.loseMachines("m1", "m2")
	am.awaitFiring(wait.Patience, "outage")

	s.lose()
	s.restore().exits(0)
	s.up()
	s.root.do("recover --confirm")
	am.awaitFiring(5*time.Minute + wait.Patience)
}

func TestFleetOutageResolvesOnAnotherHostThanItBegan(t *testing.T) {
	t.Parallel()
	night.Only(t)
	p := newPair(t, program.Today(t), 0)
	first, second := p.hosts[0], p.hosts[1]
	am := startAlertmanager(first)
	am.awaitFiring(wait.Patience)
	first.root.do("hook add alertmanager --stored --merge-offline 1 " + am.url)
	agents := []*daemon{first.minion("m1"), first.minion("m2")}
	first.root.sees("minions --where facts.cpu.count>0", "m1")
	first.root.sees("minions --where facts.cpu.count>0", "m2")

	second.overlord.kill()
	first.overlord.stop()
	for _, agent := range agents {
		agent.kill()
	}
	second.up(append(p.restart[1], "--config", second.write("overlord.yaml", "presence: {after: 3s}\n"))...)
	am.awaitFiring(wait.Patience, "outage")

	second.overlord.kill()
	first.up()
	first.root.do("maintenance m2 --for 1h")
	first.root.do("cert revoke m1")
	first.root.sees("events", "removed: m1")
	first.until("nothing waits", func() bool {
		return !strings.Contains(first.root.do("hook list -o json").word(), "waiting")
	})
	am.awaitFiring(wait.Patience, "outage")
	first.minion("m2")
	am.awaitFiring(wait.Patience)
}
