package simtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
	"dominion/target"
)

// listenOutside opens a port on a host that is no part of the fleet.
func (s *site) listenOutside() net.Listener {
	host := s.bubble.Host(s.path("outside"))
	ln, err := host.NewProcess().Listen("tcp", host.Address(0))
	noError(s.t, err)
	return ln
}

// addWebhook adds a webhook, and returns a function that waits for an alert with a text.
func (s *site) addWebhook() func(text string) {
	s.t.Helper()
	web := inbox.NewWebOn(s.t, s.listenOutside(), nil)
	s.root.do("hook add webhook --config overlord.yaml " + web.URL)
	return func(text string) {
		s.t.Helper()
		s.Until("an alert about "+text, func() bool { return web.Has(text) })
	}
}

// newChat returns a receiver that takes one post a second, and a function that returns their texts.
func (s *site) newChat() (url string, texts func() []string) {
	var mu sync.Mutex
	var last time.Time
	web := inbox.NewWebOn(s.t, s.listenOutside(), func(w http.ResponseWriter, _ *http.Request, _ string) bool {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) < time.Second {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		last = time.Now()
		return false
	})
	return web.URL, func() (out []string) {
		for _, p := range web.Posts() {
			var body struct{ Text string }
			json.Unmarshal([]byte(p.Body), &body)
			out = append(out, body.Text)
		}
		return out
	}
}

var alertLine = regexp.MustCompile(`(?m)^(ok|warning|critical): (m\S+): (away|broken)`)

// levelsIn returns, for each machine and rule, the levels that some messages report. Repetitions count once.
func levelsIn(messages []string) map[string]string {
	levels := make(map[string]string)
	for _, m := range alertLine.FindAllStringSubmatch(strings.Join(messages, "\n"), -1) {
		names, _ := target.Unfold(m[2])
		for _, name := range names {
			if key := name + " " + m[3]; !strings.HasSuffix(levels[key], m[1]) {
				levels[key] = strings.TrimSpace(levels[key] + " " + m[1])
			}
		}
	}
	return levels
}

// A rule fails on all machines and they die, while the chat takes one post a second and the mail server says "later".
// The overlord is killed, and every second machine comes back.
func TestAlertsArriveInAStorm(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		n := night.Or(6, 200)
		var later atomic.Bool
		var deferred atomic.Int64
		later.Store(true)
		mail := (&inbox.Mail{Refuse: func(command string) string {
			if strings.HasPrefix(command, "RCPT") && later.Load() {
				deferred.Add(1)
				return "451 4.3.0 try again later"
			}
			return ""
		}}).StartOn(t, s.listenOutside())
		mails := func(to string) func() []string {
			return func() (bodies []string) {
				for _, m := range mail.For(to) {
					bodies = append(bodies, m.Body)
				}
				return bodies
			}
		}
		slackURL, slack := s.newChat()
		plainURL, plain := s.newChat()
		destinations := map[string]func() []string{
			"slack": slack, "webhook": plain, "ann": mails("ann@example.org"), "bob": mails("bob@example.org"),
		}
		s.config.Presence.After = settings.Duration(night.Or(2*time.Second, 10*time.Second))
		s.enableHooks()
		s.start(0)
		s.root.do("hook add slack --stored --config overlord.yaml " + slackURL)
		s.root.do("hook add webhook --config overlord.yaml " + plainURL)
		s.root.do("hook add mail ann@example.org bob@example.org --config overlord.yaml --smtp " + mail.Address)
		var agents []*agent
		want := make(map[string]string)
		for i := range n {
			name := fmt.Sprintf("m%03d", i+1)
			agents = append(agents, s.minion(name))
			want[name+" broken"], want[name+" away"] = "warning", []string{"critical", "critical ok"}[i%2]
		}
		s.bubble.Within(5*wait.Patience, "all are connected", func() bool {
			return s.status().Connected == uint64(n)
		})

		began := time.Now()
		s.root.do("rule set * broken --when true --every 1s")
		isOpen := func(name string) bool { return len(s.openMachines(name)) == n }
		s.Until("the rule has failed everywhere", func() bool { return isOpen("broken") })
		for _, agent := range agents {
			agent.Kill()
		}
		s.Until("all are away, and mail waits", func() bool { return isOpen("away") && deferred.Load() > 0 })
		s.root.sees("status", "451 4.3.0 try again later")
		s.Kill()
		s.Up()
		for i := 1; i < n; i += 2 {
			s.minion(agents[i].Name)
		}
		s.Until("half are back", func() bool { return len(s.openMachines("away")) == n/2 })
		s.bubble.Pass(time.Until(began.Add(time.Minute)))
		later.Store(false)
		accepting := time.Now()

		for name, messages := range destinations {
			s.bubble.Within(3*wait.Patience, name+" knows how things stand", func() bool {
				return maps.EqualFunc(levelsIn(messages()), want, strings.HasSuffix)
			})
		}
		s.Until("nothing waits", func() bool {
			return !strings.Contains(s.root.do("hook list --config overlord.yaml -o json").word(), "waiting")
		})
		for name, messages := range destinations {
			if got := levelsIn(messages()); !maps.EqualFunc(got, want, strings.HasSuffix) {
				t.Errorf("%s was told %v", name, got)
			}
			t.Logf("%s: %d messages about %d machines", name, len(messages()), n)
		}
		t.Logf("mail was deferred %d times in %s; all was told %s later", deferred.Load(),
			accepting.Sub(began).Round(time.Second), time.Since(accepting).Round(time.Second))
	})
}

// A node without a disk loses its events at each boot.
func TestLostEventsDoNotStayOpen(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m1")
		s.root.do("rule set * full --every 1s --when", "uptime > 0.0")
		s.root.sees("events --open", "m1")
		agent.stop()
		for _, file := range []string{"events", "rules"} {
			if err := os.Remove(filepath.Join(s.dir, "m1", file)); err != nil {
				t.Fatal(err)
			}
		}
		s.root.do("rule remove * full")
		s.minion("m1")
		s.Until("the event is closed", func() bool { return len(s.openMachines("full")) == 0 })
	})
}

func TestRestartSendsNoFalseAllClear(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		east, west := startLiveTree(s)
		east.enrol("twin")
		west.enrol("twin")
		s.root.try("status") // It finds that two machines share a name.
		s.root.sees("events --open", "overlord-map")

		s.Kill()
		s.Up()
		s.Until("the events were reviewed", func() bool { return s.noticesOf("events")+s.noticesOf("map") != "" })
		s.root.do("events").lacks("is OK again")

		s.root.do("machines confirm twin --site east")
		west.root.do("machines remove twin")
		s.bubble.Within(10*time.Minute, "the event is closed", func() bool { return s.noticesOf("events") == "" })
		s.root.sees("events", "map is OK again")
	})
}
