package standbyhosts

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
)

// startWith loads a host's settings as a start does. text is its overlord.yaml.
func (h *testHost) startWith(text string) *testHost {
	h.t.Helper()
	h.write("overlord.yaml", []byte(text))
	c, err := settings.LoadConfig(h.Dir.Path() + "/overlord.yaml")
	must(h.t, err)
	h.Config, err = c.WithDefaults()
	must(h.t, err)

	h.settings = newSettingsBook(h.Host)
	h.settings.loadInherited()
	return h
}

// swapSettings lets the host dc2 fetch the keys from dc1.
func swapSettings(dc2, dc1 *testHost) {
	r, w := httptest.NewRequest(http.MethodPost, PathKeys, nil), httptest.NewRecorder()
	r.Header.Set(headerHosts, "dc2:7")
	dc2.settings.addToRequest(r.Header)
	dc1.settings.answerRequest(w, r, "dc1:7")
	dc2.settings.learnFromAnswer("dc1:7", w.Header())
}

func (h *testHost) wantSettingsNotice(want string) {
	h.t.Helper()
	got := ""
	for _, n := range h.settings.listNotices(&h.Config, "") {
		got, _, _ = strings.Cut(n.Text, ", so ")
	}
	if got != want {
		h.t.Errorf("status says %q; want %q", got, want)
	}
}

func TestJoinedHostKeepsInheritedSettingsAcrossARestart(t *testing.T) {
	t.Parallel()
	first, next := freshHost(t).startWith("delegate: true\nguard: 7"), freshHost(t)
	next.write(statedir.Inherited, []byte("{}"))
	swapSettings(next.startWith(""), first)
	first.wantSettingsNotice("")

	next.startWith("guard: 9")
	next.settings.learnFromAnswer("dc1:7", http.Header{}) // An answer without settings changes nothing.
	next.settings.applyInherited(&next.Config)
	if c := next.Config; !c.Delegate || c.Guard != 9 {
		t.Errorf("delegate is %t and guard %d; want true and its own 9", c.Delegate, c.Guard)
	}

	swapSettings(next, first)
	first.wantSettingsNotice("dc2:7 has different values for guard")
	next.wantSettingsNotice("dc1:7 has different values for guard")
}

func TestHostWithoutTheInheritedFileInheritsNothing(t *testing.T) {
	t.Parallel()
	first, next := freshHost(t).startWith("delegate: true"), freshHost(t).startWith("")
	swapSettings(next, first)
	next.settings.applyInherited(&next.Config)
	if next.Config.Delegate {
		t.Error("the upgrade has turned delegate on")
	}
	first.wantSettingsNotice("dc2:7 has different values for delegate")
}

func TestDamagedInheritedSettingsAreFetchedAgain(t *testing.T) {
	t.Parallel()
	first, next := freshHost(t).startWith("guard: 7"), freshHost(t)
	next.write(statedir.Inherited, []byte("{"))
	swapSettings(next.startWith(""), first)
	next.startWith("").settings.applyInherited(&next.Config)
	if next.Config.Guard != 7 || !next.log.has("cannot read the inherited settings") {
		t.Errorf("guard is %d; want 7, and a warning", next.Config.Guard)
	}
}

func TestStatusForgetsTheSettingsOfASilentHost(t *testing.T) {
	t.Parallel()
	first, next := freshHost(t).startWith("guard: 7"), freshHost(t).startWith("")
	synctest.Test(t, func(*testing.T) {
		swapSettings(next, first)
		first.wantSettingsNotice("dc2:7 has different values for guard")
		time.Sleep(forgetSettings + time.Second)
		first.wantSettingsNotice("")
	})
}
