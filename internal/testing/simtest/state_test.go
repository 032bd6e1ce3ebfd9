package simtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/minion/rules"
	"dominion/internal/trust/pki"
	"dominion/target"
)

func (s *site) status() *apipb.StatusResponse {
	s.t.Helper()
	st, err := s.Conn.Fleet.Status(s.t.Context(), &apipb.StatusRequest{})
	if err != nil {
		s.t.Fatal(err)
	}
	return st
}

// machine returns what the overlord knows of a minion; nil: nothing.
func (s *site) machine(name string) *apipb.Minion {
	s.t.Helper()
	resp, err := s.Conn.Fleet.Minions(s.t.Context(), &apipb.MinionsRequest{Target: name})
	if err != nil {
		s.t.Fatal(err)
	}
	if len(resp.Minions) == 0 {
		return nil
	}
	return resp.Minions[0]
}

// noticesOf returns the texts of the overlord's notices about a subject.
func (s *site) noticesOf(subject string) (texts string) {
	for _, n := range s.status().Notices {
		if n.Subject == subject {
			texts += n.Text + "\n"
		}
	}
	return texts
}

// awaitMissingCleanup waits until status names exactly these machines, which may be none.
func (s *site) awaitMissingCleanup(machines string) {
	s.t.Helper()
	s.Until("cleanup is missing on "+machines, func() bool {
		text := s.noticesOf("cleanup")
		return text == machines || strings.Contains(text, " on "+machines+";")
	})
}

type event struct{ Machine, Machines, Name, Level, Text string }

// openMachines returns the machines that have an open event of a name.
func (s *site) openMachines(name string) (machines []string) {
	for _, e := range decode[event](s.root.do("events --open --limit 0 -o jsonl")) {
		if names, _ := target.Unfold(e.Machines); e.Name == name && len(names) > 0 {
			machines = append(machines, names...)
		} else if e.Name == name {
			machines = append(machines, e.Machine)
		}
	}
	return machines
}

// listAlarms returns the events that were ever raised, except for those that say that all is well.
func (s *site) listAlarms() (alarms []string) {
	s.t.Helper()
	for _, e := range decode[event](s.root.do("events -o jsonl --limit 1000")) {
		if e.Level != "ok" {
			alarms = append(alarms, e.Level+" "+e.Name+" "+e.Machine+": "+e.Text)
		}
	}
	return alarms
}

func (s *site) wantNoAlarm() {
	s.t.Helper()
	if alarms := s.listAlarms(); alarms != nil {
		s.t.Errorf("false alarms:\n%s", strings.Join(alarms, "\n"))
	}
}

func (s *site) countRecords(action, subject string) (n int) {
	s.t.Helper()
	for _, r := range decode[struct{ Action, Subject string }](s.root.do("audit list -o jsonl --limit 10000")) {
		if r.Action == action && r.Subject == subject {
			n++
		}
	}
	return n
}

// keepsTimed reports whether an agent of the site has a timed order on its disk.
func (s *site) keepsTimed(machine, job string) bool {
	_, err := os.Stat(filepath.Join(s.dir, machine, "timed", job))
	return err == nil
}

// keepsSchedule reports whether an agent of the site has a schedule on its disk, and no maintenance for it.
func (s *site) keepsSchedule(machine string) bool {
	documents, _ := filepath.Glob(filepath.Join(s.dir, machine, "schedules", "[0-9a-f]*"))
	state, _ := os.ReadFile(filepath.Join(s.dir, machine, "schedules", "state"))
	return len(documents) > 0 && len(state) > 0 && !strings.Contains(string(state), "rest_until")
}

// awaitRules waits until an agent of the site has just these shared rules on its disk, and not stopped.
func (s *site) awaitRules(machine string, want ...string) {
	s.t.Helper()
	s.Until(fmt.Sprint(machine, " has the rules ", want), func() bool {
		var given map[string][]rules.Signed
		text, _ := os.ReadFile(filepath.Join(s.dir, machine, "rules"))
		_ = json.Unmarshal(text, &given)

		var names []string
		for _, signed := range slices.Concat(slices.Collect(maps.Values(given))...) {
			d := rules.Opened{Signed: signed}
			noError(s.t, json.Unmarshal(signed.Body, &d.Document))
			for _, r := range d.ListRunning() {
				names = append(names, r.Name)
			}
		}
		slices.Sort(names)
		return slices.Equal(names, want)
	})
}

// countRevocations returns the length of the list that a machine keeps.
func (s *site) countRevocations(machine string) int {
	s.t.Helper()
	text, err := os.ReadFile(s.path(machine + "/root.crt"))
	noError(s.t, err)
	root, err := pki.ParseCerts(text)
	noError(s.t, err)

	signed, err := os.ReadFile(s.path(machine + "/revoked"))
	if err != nil {
		return 0
	}
	list, err := pki.ParseRevocations(root[0], signed)
	noError(s.t, err)
	return len(list.Entries())
}
