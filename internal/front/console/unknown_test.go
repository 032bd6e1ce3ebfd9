package console

import (
	"errors"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest"
)

func TestOverviewDoesNotShowUnknownAsNone(t *testing.T) {
	t.Parallel()
	c := startConsole(t, Options{Conn: fleettest.New(t, 0).Conn}).Console
	text := string(c.render("overview", overview{Lack: errors.New("the overlord is down")}))
	for _, none := range []string{"No jobs yet", "No open events"} {
		if strings.Contains(text, none) {
			t.Errorf("the page says %q, although it could not ask", none)
		}
	}
	if !strings.Contains(text, "Jobs could not be loaded") {
		t.Errorf("the page does not say what it lacks:\n%s", text)
	}
}
