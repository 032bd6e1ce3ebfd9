package files

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/wire/bundle"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
)

func planCopy(t *testing.T, manifest string) *job.Plan {
	t.Helper()
	in := callargs.PutIn{Manifest: digestOf(manifest).String(), ManifestSize: int64(len(manifest))}
	return planOf(t, callargs.MethodPut, in)
}

func TestSubOverlordKeepsOnlyWhatTheOrderNamesAndPassesItOn(t *testing.T) {
	t.Parallel()
	sv, manifest := newService(t), manifestOf(t, "named")
	var hint []byte
	for _, content := range []string{"stray", manifest, "named"} {
		hint = bundle.AppendHint(hint, []byte(content))
	}
	p := planCopy(t, manifest)
	sv.KeepHint(t.Context(), p, hint)
	if _, files := sv.Blobs.Used(); files != 2 {
		t.Errorf("the cache has %d files; want the manifest and its file", files)
	}

	got := bundle.ReadHint(sv.BeginAll(t.Context(), p).LoadHint(p).files)
	if len(got) != 2 || string(got[digestOf("named")]) != "named" || got[digestOf(manifest)] == nil {
		t.Errorf("its own hint has %q", got)
	}
}

func TestOrderThatWaitsForItsTimeHasNoHint(t *testing.T) {
	t.Parallel()
	sv, manifest := newService(t), manifestOf(t, "secret")
	must(t, sv.openSection(findSigner(nil)).keepWhole(t.Context(), "", digestOf(manifest), []byte(manifest)))
	p := planCopy(t, manifest)
	p.Order.IssuedAt, p.Order.NotBefore = time.Now(), time.Now().Add(time.Hour)
	if h := sv.BeginAll(t.Context(), p).LoadHint(p); h != nil {
		t.Errorf("the hint is %q", h.files)
	}
}

func TestHintsForALargeFleetAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &Hint{sv: newService(t).Service, files: make([]byte, bundle.MaxHintContent)}
		agent, _ := sessiontest.Link(t, "minion/web1", nil, nil)
		synctest.Wait()
		sent := 0
		for range 19_000 {
			sent += len(h.ForDelegate(agent))
		}
		if sent != hintBurst {
			t.Errorf("19,000 machines get %d bytes of hints; want %d", sent, hintBurst)
		}
	})
}
