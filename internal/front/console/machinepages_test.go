//go:build system

package console

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/machine/inventory"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/wire/session"
)

// visit is a new fleet, and its console in a browser.
type visit struct {
	*tab
	fleet   *fleettest.Fleet
	console *visitor
}

func (v visit) run(args ...string) string { return runProgram(v.t, v.fleet.State, args...) }

func TestFleetPagesAboutMachines(t *testing.T) {
	t.Parallel()
	t.Run("Random", compareRandomFleets)
	t.Run("LongNames", checkTablesWithLongNames)

	b := startBrowser(t)
	b.failOnErrors()
	for _, scene := range []struct {
		name string // name is a part of the overlord's socket, so it is short.
		play func(visit)
	}{
		{"Health", playOverviewHealth},
		{"Omissions", playOmissions},
		{"Metrics", playMissingSamples},
		{"Joining", playRejectAndInstall},
		{"Actions", playSelectionAndMaintenance},
		{"Looking", playLookingOpensNoEvent},
		{"Browsing", playLongBrowsing},
	} {
		t.Run(scene.name, func(t *testing.T) {
			f := fleettest.Start(t, newConfigWithoutHooks(t))
			v := visit{tab: b.in(t), fleet: f, console: startConsole(t, Options{Conn: f.Conn})}
			v.enter(v.console.NewLink())
			scene.play(v)
			evaluate[bool](v.tab, `location.href = "about:blank", true`)
		})
	}
}

type items = map[string]map[string]string

// withCurrentLists adds package lists of today to an inventory.
func withCurrentLists(all items) items {
	all[inventory.Lists] = map[string]string{inventory.ListsDate: time.Now().UTC().Format(time.DateOnly)}
	return all
}

// startSimulated connects the machine with a number, such as m0001. It runs until stop is called or the test ends.
func startSimulated(t *testing.T, f *fleettest.Fleet, number int, s fleettest.Simulation) (stop func()) {
	s.Overlord, s.Name, s.State = f.Address, f.Settings().Name, f.State
	s.Prefix, s.First, s.Count = "m", number-1, max(s.Count, 1)
	before := f.Connected()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(wg.Wait)
	f.Await(before + s.Count)
	return func() { cancel(); wg.Wait() }
}

func startSite(t *testing.T, top *fleettest.Fleet, name string) *fleettest.Fleet {
	cfg := newConfigWithoutHooks(t)
	cfg.Name, cfg.Parent, cfg.Pin, cfg.Inventory = name, top.Address, top.Pin, new(false)
	cfg.Token = overlordtest.Do(t, top.Conn.Admin.CreateToken,
		&apipb.CreateTokenRequest{Name: name, Role: "overlord"}).Token
	before := top.Connected()
	site := fleettest.Start(t, cfg)
	top.Await(before + 1)
	return site
}

// findBrokenWords is a script that returns the ordinary words in cells that lie on two lines.
const findBrokenWords = `[...document.querySelectorAll("main :is(td, th, dt), main :is(td, th) *")]
	.flatMap(e => [...e.childNodes]).filter(node => node.nodeType == Node.TEXT_NODE)
	.flatMap(node => [...node.data.matchAll(/\b[a-z]{2,12}\b/g)].filter(word => {
		const range = new Range();
		range.setStart(node, word.index);
		range.setEnd(node, word.index + word[0].length);
		return new Set([...range.getClientRects()].map(box => box.top)).size > 1;
	}).map(word => word[0]))`

var (
	otherWordForOffline = regexp.MustCompile(`(?i)\b(away|lost|silent)\b`)
	timeOfDay           = regexp.MustCompile(`\b\d\d:\d\d(:\d\d)?(Z| UTC)?`)
)

// checkWords checks the looks of a page, that it has one word for offline and one zone, and that it breaks no word.
func (b *tab) checkWords(name string) {
	b.t.Helper()
	text := strings.ReplaceAll(b.text("main, main title"), "connection lost", "")
	if word := otherWordForOffline.FindString(text); word != "" {
		b.t.Errorf("%s says %q:\n%s", name, word, text)
	}
	for _, found := range timeOfDay.FindAllStringSubmatch(b.text("main :is(time, .hint, .checks, #machines)"), -1) {
		if found[2] == "" {
			b.t.Errorf("%s has the time %s without its zone", name, found[0])
		}
	}

	b.checkLooks(name)
	for _, width := range []int64{400, 900, 1400} {
		b.do(chromedp.EmulateViewport(width, 900))
		if broken := evaluate[[]string](b, findBrokenWords); len(broken) > 0 {
			b.t.Errorf("%s at %d pixels breaks the words %q", name, width, broken)
		}
	}
}

func playOverviewHealth(v visit) {
	v.await("#verdict", "No problems found.")
	for i, all := range []items{
		{inventory.Security: {"openssl": "3.0.16"}, inventory.Packages: {"nginx": "1.22" + inventory.UnfinishedMark}},
		{inventory.Reboot: {"wanted": "linux-image"}, inventory.Packages: {"nginx": "1.22"}},
		{},
	} {
		startSimulated(v.t, v.fleet, i+1, fleettest.Simulation{Facts: true, Items: withCurrentLists(all)})
	}
	startProbedAgent(v.t, v.fleet, minion.Config{Name: "m-web"}, readFailedNginx)
	v.run("maintenance", "set", "m0003", "--for", "2h")

	for _, test := range []struct{ check, machine, says string }{
		{"updates", "m0001", "openssl"},
		{"reboot", "m0002", "linux-image"},
		{"maintenance", "m0003", "UTC"},
		{"services", "m-web", "nginx.service has failed"},
	} {
		v.open("/")
		row := "#check-" + test.check
		v.await(row, "1 machine", test.machine)
		v.await("#verdict", "Something needs attention.")
		if test.check == "services" {
			v.checkWords("overview-health")
		}
		v.press(row + " .wrong a")
		v.await("h1", test.machine)
		v.await(row, test.says)
		v.await("#health-summary", "Needs attention")
	}
	v.await(".axis", "100.0%")
	v.checkWords("machine-services")

	v.open("/inventory?q=nginx")
	v.await("#items tr:has([href$=m0001])", "1.22(unfinished)")
	v.awaitGone("#items tr:has([href$=m0002])", "unfinished")
	v.await("#gaps", "unknown: m-web")
	v.checkWords("inventory-unfinished")
}

func playOmissions(v visit) {
	east := startSite(v.t, v.fleet, "east")
	startSimulated(v.t, v.fleet, 1, fleettest.Simulation{Facts: true})
	startSimulated(v.t, v.fleet, 2, fleettest.Simulation{})
	stop := startSimulated(v.t, v.fleet, 3, fleettest.Simulation{Facts: true})
	startSimulated(v.t, east, 4, fleettest.Simulation{Facts: true, Count: 2})
	v.run("map", "build")
	v.run("label", "set", "m000[1-3]", "environment=production", "owner=accounting", "rack=a3")
	v.run("group", "set", "databases", "m0001")
	v.run("group", "set", "monitoring", "m0001")
	v.run("maintenance", "set", "m0001", "--for", "2h", "--reason", "replacing the controller")

	v.open("/map?at=east")
	v.press("#own .heading a")
	v.await("main", "2 of 6 machines")
	if command := v.text(".command code"); command != "dominion machines 'm[0004-0005]' --delegate" {
		v.t.Errorf("the machines of a site have the command %s", command)
	}

	v.open("/machines")
	v.fill("[name=q]", `facts.cpu.count > 0`)
	v.await("#gaps", "left out, because they do not have the facts that --where needs: m0002")
	v.await("#machines", "m0003", "m0005")
	stop()
	east.Down()
	v.await("#gaps", "m0002", "east did not say whether the target includes them: m[0004-0005]")
	v.await("#machines", "offline", "unknown")
	if evaluate[bool](v.tab, `!!document.querySelector("[data-pick=m0004]")`) {
		v.t.Error("a machine that may not match can be selected")
	}
	v.checkWords("machines-omissions")

	for _, page := range [][3]string{
		{"machines-offline", "/machines?state=offline", "--state offline"},
		{"overview-offline", "/", "Unknown on"},
		{"map-offline", "/map", "no response"},
		{"machine-unknown", "/machines/m0004", "state is unknown"},
		{"inventory-offline", "/inventory", "east does not answer"},
		{"metrics-offline", "/metrics?target=m*", "no samples from m0003"},
	} {
		v.open(page[1])
		v.await("main", page[2])
		v.checkWords(page[0])
	}
}

func playMissingSamples(v visit) {
	sendLoad := func(load int) *overlordtest.FakeMinion {
		return &overlordtest.FakeMinion{OnCall: func(s *session.Session, id uint64, _ *fleetpb.Call) {
			go func() { // It ends with the session.
				out, err := s.Open(v.t.Context(), id, "stdout")
				for ; err == nil; time.Sleep(sampleEvery / 4) {
					_, err = fmt.Fprintf(out, `{"load": {"m1": %d}}`+"\n", load)
				}
			}()
		}}
	}
	sendLoad(1).Connect(v.t, v.fleet, "m1")
	sendLoad(3).Connect(v.t, v.fleet, "m2")
	frozen := &overlordtest.FakeMinion{OnCall: func(*session.Session, uint64, *fleetpb.Call) {}}
	frozen.Connect(v.t, v.fleet, "m3")
	offline := v.fleet.Enrol("m4", minion.Config{})
	v.fleet.Await(4)
	offline.Stop()
	v.fleet.Await(3)

	v.open("/metrics?target=m*")
	v.await("#gaps", "no samples from m3: not responding", "no samples from m4: offline")
	v.await("main .heading", "Samples from 2 of 4 machines")
	v.await(".graph:nth-child(3)", "2.00", "highest 3.00 on m2", "4.00\n0", "ago", "now")
	v.await("#legend", "average", "highest")
	v.checkWords("metrics-missing")

	v.fleet.Enrol("m4", minion.Config{State: offline.State})
	v.await("main .heading", "Samples from 3 of 4 machines")
}

func playRejectAndInstall(v visit) {
	v.open("/joining")
	v.fleet.Enrol("guest1", minion.Config{})
	v.fleet.Enrol("guest2", minion.Config{})
	v.await("#waiting", "2")
	v.press(`[aria-label="Reject guest1"]`)
	v.await("#requests", "rejected")
	v.await("#waiting", "1")

	v.fill("#install [name=name]", "web*")
	v.press("#install button")
	v.await("#result", "curl", "| sudo sh")
	token := regexp.MustCompile(`Bearer ([^']+)'`).FindStringSubmatch(v.text("#result .copyable code"))
	if token == nil {
		v.t.Fatalf("the install command has no token: %s", v.text("#result"))
	}
	v.fleet.Enrol("web1", minion.Config{Token: token[1]})
	v.open("/machines")
	v.await("#machines", "web1", "online")
}

func playSelectionAndMaintenance(v visit) {
	startSimulated(v.t, v.fleet, 1, fleettest.Simulation{Count: 3})
	setLabel := func(key string) {
		v.fill("#actions [name=key]", key)
		v.fill("#actions [name=value]", "yes")
		v.typeKeys(kb.Enter)
		v.await("#result", key+"=yes")
	}
	v.open("/machines")
	v.focus("[data-pick=m0001]")
	v.typeKeys(" ")
	setLabel("first")
	v.fill("[name=q]", "m000[2,3]")
	v.await("main", "2 of 3 machines", "Nothing selected")
	v.focus("[data-pick=m0002]")
	v.typeKeys(" ")
	setLabel("second")
	const want = "name,labels.first,labels.second\nm0001,yes,\nm0002,,yes\nm0003,,\n"
	if got := v.run("machines", "--fields", "name,labels.first,labels.second", "-o", "csv"); got != want {
		v.t.Errorf("the labels are\n%s\nwant\n%s", got, want)
	}

	v.open("/machines/m0001")
	v.fill("[name=for]", "2")
	v.typeKeys(kb.Enter)
	v.await("#result", "a unit is required")
	v.fill("[name=for]", "2h")
	v.typeKeys(kb.Enter)
	v.await("#ask[open]", "put m0001 into maintenance for 2h")
	v.press("#ask .danger")
	v.await("#result", "m0001: in maintenance until", "UTC")
}

func playLookingOpensNoEvent(v visit) {
	stopping := v.fleet.Enrol("m1", minion.Config{})
	v.fleet.Await(1)
	calls := make(chan struct{}, 10) // No call of the test may block.
	vanishing := &overlordtest.FakeMinion{OnCall: func(*session.Session, uint64, *fleetpb.Call) { calls <- struct{}{} }}
	vanishing.Connect(v.t, v.fleet, "m2")

	v.open("/metrics?target=m1")
	v.await("main .heading", "Samples from 1 machine")
	stopping.Stop()
	v.await("#gaps", "m1: stopped sampling because the agent is stopping")

	// An ordinary job shows that the overlord does warn of this machine.
	control := strings.TrimSpace(v.run("call", "m2", "test.ping", "--async"))
	v.open("/machines/m2")
	v.awaitThat("m2 has both calls", func() bool { return len(calls) == 2 })
	vanishing.Session.Close(call.Unavailable, "the cable is cut")
	v.await("main .heading", "offline")
	v.awaitThat("the order for the graphs is cancelled", func() bool {
		jobs, _ := v.fleet.Conn.Jobs(v.t.Context(), client.JobFilter{Limit: 1})
		return len(jobs) == 1 && jobs[0].Method == watchMethod && !jobs[0].Cancelled.IsZero()
	})
	id, _ := call.ParseJobID(control)
	if _, err := v.fleet.Conn.CancelJob(v.t.Context(), id); err != nil {
		v.t.Fatal(err)
	}

	v.open("/")
	v.await("#problems", "m2 may still run the stopped job "+control)
	if text := v.text("#problems, #lists section:first-child"); strings.Contains(text, watchMethod) {
		v.t.Errorf("looking has raised an alarm:\n%s", text)
	}
}

func countRunning[T worker](s *shared[T]) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.running)
}

// describeHeld counts the streams to the browser, the work that follows streams of the overlord, and its open jobs.
func (v visit) describeHeld() string {
	c, free := v.console, int64(0)
	for c.streams.TryAcquire(1) {
		free++
	}
	c.streams.Release(free)
	jobs, err := v.fleet.Conn.Jobs(v.t.Context(), client.JobFilter{Open: true})
	return fmt.Sprintf("streams %d, results %d, graphs %d, health %d, open jobs %d, %v", maxStreams-free,
		countRunning(&c.jobs), countRunning(&c.samplers), countRunning(&c.healths), len(jobs), err)
}

func playLongBrowsing(v visit) {
	const machines, views = maxShared + 4, 200
	startSimulated(v.t, v.fleet, 1, fleettest.Simulation{Count: machines})
	var pages []string
	for i := range machines {
		name := fmt.Sprintf("m%04d", i+1)
		job, _ := v.console.post("/order", "method=test.ping&do=send&target="+name+"&seen="+name)
		pages = append(pages, job, "/machines/"+name)
	}
	stayOnOnePage := func() {
		const one = "streams 1, results 0, graphs 1, health 1, open jobs 1, <nil>"
		v.open("/machines/m0001")
		v.await(".graph", "ago")
		v.awaitThat("the console holds "+one, func() bool { return v.describeHeld() == one })
	}

	stayOnOnePage()
	for i := range views {
		v.open(pages[i%len(pages)])
		v.awaitThat("the page is live", func() bool { return evaluate[bool](v.tab, "updates?.readyState == 1") })
		if text := v.text("main"); strings.Contains(text, "already open") {
			v.t.Fatalf("view %d shows %s", i+1, text)
		}
	}
	stayOnOnePage()
}
