package console

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

func TestLikelyMistakeNeedsItsOwnTick(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, settings.Config{Autosign: []settings.AutosignRule{{Names: "web2"}}})
	f.Enrol("web2", minion.Config{})
	f.Await(1)
	asked := make(chan Question, 3) // There is room for each of the requests.
	v := startConsole(t, Options{Conn: f.Conn, Confirm: func(_ context.Context, q Question) error {
		asked <- q
		return nil
	}})

	const form = "target=*&method=command.shell&arg.script=true&seen=web2&do=send"
	next, page := v.post("/order", form+"&exclude=wbe2")
	tick := regexp.MustCompile(`name="force" value="(\w+)"`).FindStringSubmatch(page)
	if next != "" || tick == nil || !strings.Contains(page, "did you mean web2?") {
		t.Fatalf("the mistake leads to %q: %s", next, page)
	}
	_, page = v.post("/order", "target=*&method=service.stop&arg.name=dominion-minion")
	if !strings.Contains(page, "this stops the agent") {
		t.Errorf("the preview lacks the mistake in an argument: %s", page)
	}
	if next, _ := v.post("/order", form+"&exclude=wbe3&force="+tick[1]); next != "" {
		t.Error("the tick for one mistake has sent an order with another")
	}
	if next, page := v.post("/order", form+"&exclude=wbe2&force="+tick[1]); next == "" {
		t.Fatalf("the order is refused despite its tick: %s", page)
	}
	if q := <-asked; !strings.Contains(q.Command, "--force") {
		t.Errorf("the terminal shows %q; want --force in it", q.Command)
	}
}

func TestActionsWarnOfNamesThatAreNotEnrolled(t *testing.T) {
	t.Parallel()
	v := startConsole(t, Options{Conn: fleettest.New(t, 1).Conn})
	for path, form := range map[string]string{"/labels": "key=rack&value=a3", "/groups": "group=web"} {
		if _, page := v.post(path, form+"&target=m01"); strings.Contains(page, "Warning") {
			t.Errorf("%s warns of an enrolled machine: %s", path, page)
		}
		if _, page := v.post(path, form+"&target=m01,db9"); !strings.Contains(page, "not enrolled: db9") {
			t.Errorf("%s does not warn of db9: %s", path, page)
		}
	}
}
