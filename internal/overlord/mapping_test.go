package overlord

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func asked(t *testing.T, a session.MapArgs) []byte {
	t.Helper()
	b, err := json.Marshal(a)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Questions go down by the path, each hop with less time than the one before.
func TestMapBelow(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	low := below(t, top, mid, "low")
	low.Fleet.Enrolled("web1")
	top.Fleet.EnrolledSub("gone")

	page, err := top.routes.MapBelow(t.Context(), asked(t, session.MapArgs{Path: []string{"MID", "low"}}))
	if err != nil || len(page.Machines) != 1 || page.More {
		t.Fatalf("two levels down: %+v, %v", page, err)
	}
	if m := page.Machines[0]; m.Name != "web1" || m.Alive || m.Overlord || m.Fingerprint != "" || m.Problem != "not connected since it enrolled" {
		t.Errorf("web1 is %+v", m)
	}
	page, err = top.routes.MapBelow(t.Context(), asked(t, session.MapArgs{Path: []string{"mid"}}))
	if err != nil || len(page.Machines) != 1 {
		t.Fatalf("one level down: %+v, %v", page, err)
	}
	if m := page.Machines[0]; m.Name != "low" || !m.Alive || !m.Overlord || m.Fingerprint != pki.FingerprintOf(low.Keys.Server.Load().Leaf) || m.Problem != "" {
		t.Errorf("low is %+v", m)
	}
	answer, err := top.routes.Probe(t.Context(), delegation.Path{"mid", "low"})
	if err != nil || len(answer.Machines) != 1 || answer.Machines[0].Problem == "" {
		t.Errorf("probe: %+v, %v", answer, err)
	}

	hurried := func(left time.Duration) context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), left)
		t.Cleanup(cancel)
		return ctx
	}
	long := slices.Repeat([]string{"mid"}, call.MaxHops+1)
	for _, tt := range []struct {
		name string
		time time.Duration // that is left; zero: enough
		args []byte
		code call.Code
		says string
	}{
		{"no JSON", 0, []byte("{"), call.Invalid, "arguments: "},
		{"a long path", 0, asked(t, session.MapArgs{Path: long}), call.Invalid, "the path has 17 overlords"},
		{"a long name", 0, asked(t, session.MapArgs{After: strings.Repeat("a", 254)}), call.Invalid, "page starts " +
			"is too long: 254 bytes"},
		{"no name", 0, asked(t, session.MapArgs{Path: []string{"a/b"}}), call.Invalid, `path: `},
		{"nobody", 0, asked(t, session.MapArgs{Path: []string{"nobody"}}), call.NotFound, "nobody is not a sub-overlord of overlord/top"},
		{"no overlord", 0, asked(t, session.MapArgs{Path: []string{"mid", "low", "web1"}}), call.NotFound, "web1 is not a sub-overlord of overlord/low"},
		{"not here", 0, asked(t, session.MapArgs{Path: []string{"gone"}}), call.NoSession, "gone is not connected " +
			"to overlord/top: not connected since it enrolled"},
		{"no time", 20 * time.Millisecond, asked(t, session.MapArgs{Path: []string{"mid"}}), call.Timeout, `the timeout expired before "mid" could be queried`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := top.routes.MapBelow(hurried(cmp.Or(tt.time, time.Minute)), tt.args)
			if call.CodeOf(err) != tt.code || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("%v; want code %v, %q", err, tt.code, tt.says)
			}
		})
	}
	if _, err := top.routes.Probe(t.Context(), delegation.Path(long)); call.CodeOf(err) != call.TooMany {
		t.Errorf("a long path: %v", err)
	}
}
