package console

import (
	"context"
	"errors"
	"html"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/machine/event"
	"dominion/internal/machine/probe"
	"dominion/internal/minion"
	"dominion/internal/minion/prober"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/text/config"
)

// setReply lets a question have a reply.
func setReply[T any](p *polled[T], value T, err error) {
	p.bind(func(context.Context) (T, error) { return value, err })(context.Background())
}

// healthScene is all that judge reads.
type healthScene struct {
	*healthReader
	machine machinelist.Machine
	pulse   pulse
}

// newHealthyScene returns a machine of which everything is known, and fine.
func newHealthyScene() *healthScene {
	s := &healthScene{healthReader: &healthReader{name: "m1"}}
	s.machine.Name, s.machine.Connected = "m1", true
	s.pulse.events = []document.Event{{Machine: "m2", Level: event.Critical}}
	setReply(&s.rights, &apipb.ShowReadRightsResponse{Facts: true, Jobs: true, AllJobs: true}, nil)
	setReply(&s.services, &apipb.ProbeServicesResponse{Checked: true}, nil)
	setReply(&s.updates, document.Inventory{Lists: newListsOfAge(0)}, nil)
	setReply(&s.reboot, document.Inventory{}, nil)
	setReply(&s.jobs, nil, nil)
	return s
}

func newListsOfAge(days int) *document.PackageLists {
	return &document.PackageLists{Dates: map[string]string{"m1": time.Now().AddDate(0, 0, -days).Format(time.DateOnly)}}
}

func TestHealthIsFineOnlyIfThatIsKnown(t *testing.T) {
	stale := document.InventoryGaps{Stale: map[string]time.Time{"m1": time.Now()}}
	items := []document.InventoryItem{{Name: "openssl", Value: "3"}}
	openJob := func(method, waiting string, targeted int) func(*healthScene) {
		job := client.JobInfo{Method: method, Waiting: waiting, Counts: call.Counts{Targeted: targeted, Answered: 1}}
		return func(s *healthScene) { setReply(&s.jobs, []client.JobInfo{job}, nil) }
	}
	for name, test := range map[string]struct {
		change func(*healthScene)
		want   string // It has the checks that are not fine.
	}{
		"all is well": {func(*healthScene) {}, ""},
		"no reply yet": {
			func(s *healthScene) { s.healthReader = &healthReader{name: "m1"} },
			"events checking…, services checking…, updates checking…, reboot checking…, " +
				"maintenance checking…, queued checking…",
		},
		"offline": {
			func(s *healthScene) { s.machine.Connected = false },
			"agent offline, events unknown, services unknown, updates unknown, reboot unknown, maintenance unknown",
		},
		"below a silent site": {
			func(s *healthScene) { s.machine.Connected, s.machine.Unreachable = false, true },
			"agent unknown, events unknown, services unknown, updates unknown, reboot unknown, maintenance unknown",
		},
		"it refuses orders": {func(s *healthScene) { s.machine.Problem = "its disk is full" }, "agent refuses orders"},
		"the questions fail": {func(s *healthScene) {
			failure := errors.New("no answer")
			setReply(&s.rights, nil, failure)
			setReply(&s.services, nil, failure)
		}, "events unknown, services unknown, maintenance unknown, queued unknown"},
		"no rights": {
			func(s *healthScene) { setReply(&s.rights, &apipb.ShowReadRightsResponse{}, nil) },
			"events unknown, maintenance unknown, queued unknown",
		},
		"events cannot be listed": {
			func(s *healthScene) { s.pulse.lack = errors.New("no store") },
			"events unknown, maintenance unknown",
		},
		"events are cut": {
			func(s *healthScene) { s.pulse.events = make([]document.Event, maxOpenEvents+1) },
			"events unknown, maintenance unknown",
		},
		"an event of several machines": {func(s *healthScene) { s.pulse.events[0].Machines = "m[1-2]" }, "events 1 open"},
		"no systemd": {
			func(s *healthScene) { setReply(&s.services, &apipb.ProbeServicesResponse{}, nil) },
			"services unknown",
		},
		"a service crashes in a loop": {func(s *healthScene) {
			setReply(&s.services, &apipb.ProbeServicesResponse{Checked: true, Restarted: []string{"a.service"}}, nil)
		}, "services 1 restarted"},
		"old lists": {
			func(s *healthScene) { setReply(&s.updates, document.Inventory{Lists: newListsOfAge(9)}, nil) },
			"updates unknown",
		},
		"lists of unknown age": {
			func(s *healthScene) { setReply(&s.updates, document.Inventory{}, nil) },
			"updates unknown",
		},
		"frozen lists": {func(s *healthScene) {
			doc, _ := s.updates.load()
			doc.Lists.Frozen = []string{"m1"}
		}, "updates unknown"},
		"updates by old lists": {
			func(s *healthScene) { setReply(&s.updates, document.Inventory{Items: items}, nil) },
			"updates 1 waiting",
		},
		"a stale report": {
			func(s *healthScene) { setReply(&s.reboot, document.Inventory{InventoryGaps: stale}, nil) },
			"reboot unknown",
		},
		"no report": {func(s *healthScene) {
			gaps := document.InventoryGaps{Unknown: map[string]string{"m1": "none yet"}}
			setReply(&s.reboot, document.Inventory{InventoryGaps: gaps}, nil)
		}, "reboot unknown"},
		"a wanted reboot": {
			func(s *healthScene) { setReply(&s.reboot, document.Inventory{Items: items}, nil) },
			"reboot required",
		},
		"maintenance": {func(s *healthScene) { s.machine.Maintenance = &document.Maintenance{} }, "maintenance active"},
		"a maintenance on the machine": {func(s *healthScene) {
			s.pulse.events = []document.Event{{Machine: "m1", Name: rules.OwnPrefix + "maintenance"}}
		}, "events 1 open, maintenance active"},
		"below a site": {func(s *healthScene) { s.machine.Via = "site1" }, "queued unknown"},
		"a timed job has dropped it": {func(s *healthScene) {
			setReply(&s.jobs, []client.JobInfo{{Starts: time.Now().Add(time.Hour), Outcome: "failed"}}, nil)
		}, ""},

		"a job awaits it":          {openJob("test.ping", "m1", 2), "queued 1 job"},
		"a job awaits another":     {openJob("test.ping", "m2", 2), ""},
		"a job names only a part":  {openJob("test.ping", "a[01-64]", 100), "queued 1 job"},
		"the order for its graphs": {openJob(watchMethod, "m1", 2), ""},
	} {
		s := newHealthyScene()
		test.change(s)
		health := s.judge(s.machine, &s.pulse)

		var got []string
		for _, c := range health {
			if c.Level != levelOK {
				got = append(got, c.ID+" "+c.Verdict)
			}
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: the health has %q; want %q", name, got, test.want)
		}
		wantsFine := test.want == "" || test.want == "queued 1 job"
		if isFine := health.Summary() == "No problems found."; isFine != wantsFine {
			t.Errorf("%s: the summary is %q", name, health.Summary())
		}
	}
}

func TestFactsAppearOnceInTheirGroups(t *testing.T) {
	var m machinelist.Machine
	m.Name, m.Version = "m1", "0.6.0"
	for facts, want := range map[string]string{
		`{"hostname": "m1", "os": "debian", "agent_version": "0.6.0", "memory_bytes": 2147483648, "memory_gb": 2,
			"addresses": ["192.0.2.1"], "interfaces": [{"name": "eth0", "addresses": ["192.0.2.1/24"]}],
			"site": {"tier": "gold"}}`: "System: os Hardware: memory Network: interfaces Custom facts: site",
		`{"hostname": "other", "addresses": ["192.0.2.1"]}`: "System: hostname Network: addresses",
	} {
		m.Facts = []byte(strings.Join(strings.Fields(facts), "")) // An agent sends no spaces.
		var got []string
		for _, g := range groupFacts(m) {
			got = append(got, g.Title+":")
			for _, f := range g.Facts {
				got = append(got, f.Name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("groupFacts(%s) = %q; want %q", facts, got, want)
		}
	}
}

func newConfigWithoutHooks(t *testing.T) settings.Config {
	cfg := fleettest.Config()
	cfg.Hooks.Dir = t.TempDir()
	return cfg
}

// startProbedAgent runs an agent whose systemd is played by read, until the test ends.
func startProbedAgent(t *testing.T, f *fleettest.Fleet, cfg minion.Config, read prober.Reader) {
	t.Helper()
	cfg.State, cfg.Root, cfg.Pin, cfg.Overlords = t.TempDir()+"/m", t.TempDir(), f.Pin, []string{f.Address}
	cfg.Confd.Listen = "127.0.0.1:0"
	if cfg.Inventory == nil {
		cfg.Inventory = new(false)
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		if err := minion.Run(prober.WithSimulator(t.Context(), read), cfg, slog.New(slog.DiscardHandler)); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(wg.Wait)
}

func readFailedNginx(context.Context) probe.Report {
	return probe.Report{Outcome: probe.Checked, Services: []probe.Service{
		{Name: "nginx.service", IsFailed: true},
		{Name: "loop.service", Restarts: 3, UpSeconds: 2},
		{Name: "calm.service", Restarts: 1, UpSeconds: 86400},
	}}
}

var htmlTag = regexp.MustCompile(`(<[^>]*>|\s)+`)

// awaitUpdate returns the words of a machine's visible page, once they have all texts.
func (v *visitor) awaitUpdate(machine string, texts ...string) (words string) {
	v.t.Helper()
	defer func() {
		if v.t.Failed() {
			v.t.Logf("the page shows: %s", words)
		}
	}()

	wait.Until(v.t, machine+" shows "+strings.Join(texts, "; "), func() bool {
		words = html.UnescapeString(htmlTag.ReplaceAllString(v.readUpdate(machine), " "))
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(words, text) })
	})
	return words
}

// readUpdate returns the HTML of one update of a machine's visible page.
func (v *visitor) readUpdate(machine string) string {
	raw := httptest.NewRequest("GET", "/machines/"+machine, nil)
	raw.SetPathValue("name", machine)
	raw.Header.Set("Accept", "text/event-stream")
	page, _ := v.buildView(v.t.Context(), v.showMachine, v.newRequest(v.t.Context(), raw))
	return string(v.render(page.template, page.data))
}

func TestServicesAreProbedAtEveryLevelWithoutARecord(t *testing.T) {
	t.Parallel()
	top := fleettest.Start(t, newConfigWithoutHooks(t))
	levels := []*fleettest.Fleet{top}
	for _, name := range []string{"mid", "low"} {
		cfg := newConfigWithoutHooks(t)
		cfg.Name, cfg.Parent, cfg.Pin, cfg.Inventory = name, levels[len(levels)-1].Address, top.Pin, new(false)
		cfg.Token = overlordtest.Do(t, top.Conn.Admin.CreateToken,
			&apipb.CreateTokenRequest{Name: name, Role: "overlord"}).Token
		levels = append(levels, fleettest.Start(t, cfg))
		levels[len(levels)-2].Await(1)
	}
	low := levels[2]
	startProbedAgent(t, top, minion.Config{Name: "m-top"}, readFailedNginx)
	startProbedAgent(t, low, minion.Config{Name: "m-low"}, readFailedNginx)
	top.Await(2)
	low.Await(1)

	before := countRecords(t, top.Conn) + countRecords(t, low.Conn)
	for _, ask := range []*apipb.ProbeServicesRequest{{Machine: "m-top"}, {Machine: "m-low", Delegate: true}} {
		got := overlordtest.Do(t, top.Conn.Health.ProbeServices, ask)
		if !got.Checked || !slices.Equal(got.Failed, []string{"nginx.service"}) ||
			!slices.Equal(got.Restarted, []string{"loop.service"}) {
			t.Errorf("ProbeServices(%v) = %v", ask, got)
		}
	}
	for _, f := range levels {
		if jobs, err := f.Conn.Jobs(t.Context(), client.JobFilter{}); err != nil || len(jobs) > 0 {
			t.Errorf("the probes have left the jobs %v, %v", jobs, err)
		}
	}
	if after := countRecords(t, top.Conn) + countRecords(t, low.Conn); after != before {
		t.Errorf("the audit logs have grown from %d to %d records", before, after)
	}
	pattern := &apipb.ProbeServicesRequest{Machine: "m*"}
	if err := overlordtest.Try(t, top.Conn.Health.ProbeServices, pattern); overlordtest.CodeOf(err) != call.NotFound {
		t.Errorf("a pattern gives %v", err)
	}

	v := startConsole(t, Options{Conn: top.Conn})
	v.awaitUpdate("m-low", "Services 1 failed nginx.service has failed")
	low.Down()
	v.awaitUpdate("m-low", "Services unknown", "Events unknown")
}

func TestSlowMachineDelaysOnlyItsServices(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, newConfigWithoutHooks(t))
	var probes atomic.Int32
	release := make(chan struct{})
	startProbedAgent(t, f, minion.Config{Name: "m01"}, func(context.Context) probe.Report {
		probes.Add(1)
		select {
		case <-release:
		case <-t.Context().Done():
		}
		return probe.NewReport(probe.Pinged, "it does not run systemd")
	})
	f.Await(1)
	v := startConsole(t, Options{Conn: f.Conn})

	v.await("/machines/m01", "kernel")
	if n := probes.Load(); n != 0 {
		t.Errorf("loading the page has made %d probes", n)
	}
	v.awaitUpdate("m01", "Events none open", "Services checking…", "Queued work none", "No schedules.")
	close(release)
	v.awaitUpdate("m01", "Services unknown it does not run systemd")
}

func TestMachinePageShowsOnlyWhatTheOperatorMayRead(t *testing.T) {
	t.Parallel()
	cfg := newConfigWithoutHooks(t)
	cfg.Provision = settings.ProvisionConfig{Enabled: true, Statedir: t.TempDir(), Listen: "127.0.0.1:0"}
	f := fleettest.Start(t, cfg)
	const policy = `- {operators: "ann,bob,eve", methods: test.ping, targets: "m*"}
- {operators: ann, read: facts, targets: "m*"}
- {operators: bob, read: jobs, targets: "m*"}
`
	if err := os.WriteFile(filepath.Join(f.State, "policy.yaml"), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	f.Down()
	f.Up()
	startProbedAgent(t, f, minion.Config{
		Name: "m01", Inventory: new(true), InventorySkip: []string{"keys", "ports", "updates"},
		Events: []rules.Rule{{
			Name: config.Text{Value: "overheated"}, When: config.Text{Value: "uptime > 0.0"},
			Every: config.Duration(time.Second),
		}},
	}, readFailedNginx)
	f.Await(1)

	overlordtest.Do(t, f.Conn.Nodes.AddNode,
		&apipb.AddNodeRequest{Name: "m01", Hwaddr: overlordtest.MAC1, Vnfs: "compute-v7"})
	overlordtest.Results(t, f.Conn, "m01", "track.add", map[string]any{"paths": []string{"/etc/passwd"}})
	setMonthlyPing(t, f.Conn, "monthly-look", "m01")
	setMonthlyPing(t, f.Conn, "elsewhere", "db*")
	later, err := f.Conn.Target("m01", client.Options{At: time.Now().Add(time.Hour)})
	if err == nil {
		_, err = later.Call(t.Context(), "facts.all", struct{}{})
	}
	if err != nil {
		t.Fatal(err)
	}

	ofFacts := []string{"nginx.service", "overheated", "/etc/passwd added", "architecture"}
	ofJobs := []string{"Queued work 1 job facts.all", "track.add paths", "monthly-look"}
	root := startConsole(t, Options{Conn: f.Conn})
	everything := slices.Concat(ofFacts, ofJobs, []string{"capsule compute-v7"})
	if page := root.awaitUpdate("m01", everything...); strings.Contains(page, "elsewhere") {
		t.Errorf("the page has the schedule of other machines: %s", page)
	}

	noFacts := []string{"Events unknown", "Services unknown", "Security updates unknown", "Reboot unknown you do " +
		"not have"}
	noJobs := []string{"Queued work unknown you need", "Schedules Could not be loaded: to see"}
	for name, test := range map[string]struct{ shown, hidden []string }{
		"ann": {slices.Concat(ofFacts, noJobs), append(ofJobs, "facts.all")},
		"bob": {slices.Concat(ofJobs, noFacts), ofFacts},
		"eve": {slices.Concat(noFacts, noJobs), slices.Concat(ofFacts, ofJobs, []string{"facts.all", "track.add"})},
	} {
		conn, err := client.Dial(t.Context(), overlordtest.LogIn(t, f, name, f.Address))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })

		page := startConsole(t, Options{Conn: conn}).awaitUpdate("m01", test.shown...)
		for _, text := range append(test.hidden, "compute-v7") {
			if strings.Contains(page, text) {
				t.Errorf("%s sees %q: %s", name, text, page)
			}
		}
	}
}

func setMonthlyPing(t *testing.T, conn *client.Conn, name, machines string) {
	t.Helper()
	list, err := conn.OneStep(t.Context(), "test.ping", struct{}{}, 0)
	c, badTarget := conn.Target(machines, client.Options{})
	if err = errors.Join(err, badTarget); err == nil {
		_, err = c.SetSchedule(t.Context(), name, client.ScheduleTimes{Cron: "@monthly"}, list)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestMachineHasTheSchedulesThatAreMeantForIt(t *testing.T) {
	s := newHealthyScene()
	setReply(&s.schedules, []client.Schedule{
		{Name: "runs", State: "active", Machines: "m[1-2]"},
		{Name: "refused", State: "active", Unable: map[string]string{"its policy denies it": "m1"}},
		{Name: "unconfirmed", State: "stopped", MayRun: "m1"},
		{Name: "lapsed", State: "lapsed", Target: "m*"},
		{Name: "excluded", State: "paused", Target: "m*", Exclude: "m1"},
		{Name: "of-another", State: "paused", Target: "m2"},
		{Name: "gone", State: "stopped", Target: "m*", MayRun: "m2"},
	}, nil)

	list, err := s.listSchedules()
	var got []string
	for _, schedule := range list {
		got = append(got, schedule.Name)
	}
	if want := []string{"runs", "refused", "unconfirmed", "lapsed"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("listSchedules() = %q, %v; want %q", got, err, want)
	}
}
