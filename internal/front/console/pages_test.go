package console

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"math"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest"
)

// hostile tries to become an element, an attribute, a script, an event of the stream, and a terminal's command.
const hostile = "\"'></pre><img src=x onerror=pwned=1><script>pwned=1</script>\x1b[2J\u202e\r\rdata: <b id=page>"

// hostileShown is the part of it that a reader must see, with its escapes.
const hostileShown = `<img src=x onerror=pwned=1><script>pwned=1</script>\x1b[2J\u202e`

// showWith renders a page from a list of machines and events, as a lying sub-overlord could send them.
func showWith(
	t *testing.T, c *Console, show page, address string, tree *apipb.TreeMinionsResponse, events ...document.Event,
) string {
	t.Helper()
	f := &fleet{listed: make(chan struct{})}
	close(f.listed)
	l := &machineList{Survey: machinelist.Survey{Machines: machinelist.OfTree(tree), Tree: tree}}
	l.index()
	f.list.Store(l)
	raw := httptest.NewRequest("GET", address, nil)
	raw.SetPathValue("name", path.Base(raw.URL.Path))
	p := &pulse{status: &apipb.StatusResponse{Name: "top"}, events: events}
	v, err := show(t.Context(), &request{Request: raw, query: query{raw.URL.Path, raw.URL.Query()}, fleet: f, pulse: p})
	text := string(c.render(v.template, v.data))
	if err != nil || strings.Contains(text, "cannot show this page") {
		t.Fatalf("%s: %v: %s", address, err, text)
	}
	return text
}

func TestWhatMachinesSayStaysText(t *testing.T) {
	t.Parallel()
	c := startConsole(t, Options{Conn: fleettest.New(t, 0).Conn}).Console
	facts, _ := json.Marshal(map[string]any{
		"os": hostile, "hostname": hostile, "booted_at": hostile, "cpu": map[string]string{hostile: hostile},
	})
	tree := &apipb.TreeMinionsResponse{Summary: &apipb.TreeSummary{
		Overlords: []*apipb.TreeOverlord{{Path: hostile, Problem: hostile}}, Notices: []*apipb.Notice{{Text: hostile}},
	}}
	for _, name := range []string{hostile, "javascript:pwned=1", "m1"} {
		tree.Minions = append(tree.Minions, &apipb.TreeMinion{Groups: []string{hostile}, Minion: &apipb.Minion{
			Name: name, Overlord: true, AgentVersion: hostile, Address: hostile, Problem: hostile,
			Fingerprint: hostile, Facts: facts,
		}})
	}
	event := document.Event{Machine: hostile, Name: hostile, Text: hostile, Value: hostile}
	showNodes := func(context.Context, *request) (view, error) {
		return view{template: "joining", data: joiningPage{
			Capsules: []capsuleRow{{hostile, hostile + "1", hostile}},
			HasNodes: true, Held: []*apipb.Node{{Name: hostile, Source: hostile}},
			Requests: []*apipb.PendingRequest{{Name: hostile, Conflict: hostile}},
			Boots:    []*apipb.BootProgress{{Name: hostile, Stage: hostile, Detail: hostile, File: hostile, FileSize: 1}},
		}}, nil
	}
	for address, show := range map[string]page{
		"/": c.showOverview, "/machines": c.showMachines, "/machines/m1": c.showMachine,
		"/map": c.showMap, "/events": c.showEvents, "/joining": showNodes,
	} {
		text := showWith(t, c, show, address, tree, event)
		if found := regexp.MustCompile(`<img|<script|<b |href="javascript:|[\x1b\r\x{202e}]`).FindString(text); found != "" {
			t.Errorf("%s has %q", address, found)
		}
		if !strings.Contains(html.UnescapeString(text), hostileShown) {
			t.Errorf("%s does not show the text:\n%s", address, text)
		}
	}
}

func TestPagesStaySmallWithAHundredThousandMachines(t *testing.T) {
	t.Parallel()
	c := startConsole(t, Options{Conn: fleettest.New(t, 0).Conn}).Console
	tree := &apipb.TreeMinionsResponse{}
	for i := range 100 {
		sub := &apipb.Minion{Name: fmt.Sprintf("dc%03d", i), Overlord: true, Connected: i != 77}
		tree.Minions = append(tree.Minions, &apipb.TreeMinion{Minion: sub})
	}
	for i := range 100_000 {
		tree.Minions = append(tree.Minions, &apipb.TreeMinion{
			Minion: &apipb.Minion{Name: fmt.Sprintf("m%06d", i), Connected: i%997 != 0 && i/1000 != 77},
			Via:    fmt.Sprintf("dc%03d", i/1000), Unreachable: i/1000 == 77, Groups: []string{fmt.Sprint("rack", i/2500)},
		})
	}
	for address, test := range map[string]struct {
		show page
		want string
	}{
		"/": {c.showOverview, "500 unknown"}, "/machines?page=2002": {c.showMachines, "m099999"},
		"/machines?q=m07&state=offline": {c.showMachines, "1,009 of 100,100 machines"},
		"/machines?q=m07&state=away":    {c.showMachines, "1,009 of 100,100 machines"}, "/map": {c.showMap, "✕ no response"},
		"/map?at=dc077": {c.showMap, "List 1,000 machines"},
	} {
		if text := showWith(t, c, test.show, address, tree); len(text) > 290_000 || !strings.Contains(text, test.want) {
			t.Errorf("%s has %d bytes; want less than 290,000, and %q", address, len(text), test.want)
		}
	}
}

func TestEachMachineHasOneSquare(t *testing.T) {
	for _, n := range []int{1, minColumns, maxLinkedSquares + 1, 5000} {
		var b block
		for i := range n {
			b.add(&machinelist.Machine{Minion: document.Minion{Connected: i%7 != 0}}, i%11 == 0)
		}
		blocks := []block{b}
		drawBlocks(blocks)
		places := make(map[[2]int]bool)
		for _, s := range blocks[0].Squares {
			places[[2]int{s.X / squarePitch, s.Y / squarePitch}] = true
		}
		for _, run := range blocks[0].Runs {
			for _, row := range strings.Split(run.Path, "M")[1:] {
				var x, y, length int
				fmt.Sscanf(row, "%d %dh%d", &x, &y, &length)
				for at := x; at < x+length && at < blocks[0].Width && y < blocks[0].Height; at += squarePitch {
					places[[2]int{at / squarePitch, y / squarePitch}] = true
				}
			}
		}
		if len(places) != n {
			t.Errorf("%d machines have %d squares", n, len(places))
		}
	}
}

func TestGraphHasAGapWhereSamplesLack(t *testing.T) {
	line, _ := traceLine([]reading{{0}, {50}, {math.NaN()}, {100}}, 0, 100)
	if want := "M210.0 63.0 240.0 32.0 M300.0 1.0 "; line != want {
		t.Errorf("the line is %q; want %q", line, want)
	}
}

func TestLongFailureShowsItsEnd(t *testing.T) {
	output, _ := json.Marshal(map[string]string{"stdout": "first\n" + strings.Repeat("more\n", 98) + "last\n"})
	groups := []client.Group{
		{Names: []string{"good"}, Status: call.Answered, Output: output},
		{Names: []string{"bad"}, Status: call.DidFail, Output: output},
	}
	sortAnswers(groups)
	answers := describeAnswers(call.JobID{}, "command.run", groups, nil)
	if bad := answers[0]; bad.Earlier != 100-maxAnswerLines || bad.Lines[maxAnswerLines-1].Text != "last" {
		t.Errorf("the failure is %+v", bad)
	}
	if good := answers[1]; good.More != 100-maxAnswerLines || good.Lines[0].Text != "first" {
		t.Errorf("the success is %+v", good)
	}
}

func TestMachinePageMarksItAndShowsItsChanges(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	f.Enrol("m01", minion.Config{Inventory: new(true), InventorySkip: []string{"keys", "ports", "updates"}})
	f.Await(1)
	v := startConsole(t, Options{Conn: f.Conn})
	job, _ := v.post("/order", "target=m01&seen=m01&do=send&method=track.add&arg.paths=/etc/passwd")
	v.await(job, "state done")
	v.await("/machines/m01", "/etc/passwd added")
	v.await("/changes?q=passwd", `href="`+job+`">track.add, root`)
	v.await("/inventory?section=files", "/etc/passwd")
	v.await("/inventory?section=files&day=2020-01-01", "does not go back that far")
	v.post("/labels", "target=m01&key=rack&value=a3")
	v.post("/maintenance", "target=m01&for=1h&reason=disk")
	v.await("/machines/m01", "rack=a3")
	v.await("/machines/m01", "by root (disk)")
	_, text := v.post("/maintenance", "target=m01&for=5m")
	if !strings.Contains(text, "replaced the maintenance of m01") {
		t.Errorf("a second maintenance says %q; want it to name the first", text)
	}
	v.post("/maintenance/end", "target=m01")
	v.await("/machines/m01", "Start maintenance")
}
