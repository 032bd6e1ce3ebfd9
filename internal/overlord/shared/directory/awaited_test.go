package directory

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
)

func TestWhichMissingMachinesAreAwaited(t *testing.T) {
	entry := pki.Revoked{Serial: []byte{1}, Key: sha256.Sum256([]byte("gone")), Reason: "sold"}
	revoked := pki.NewRevocations().Add(time.Now(), entry)
	for _, tt := range []struct {
		name, oldKey, newKey, rackKey string
		wasAwaited, reported, want    string
	}{
		{name: "the site has removed one", oldKey: "1", newKey: "1", rackKey: "r", reported: "rack y"},
		{name: "a rebuilt site", oldKey: "1", newKey: "2", rackKey: "r", reported: "y", want: "rack x"},
		{name: "the first known key", newKey: "1", reported: "rack"},
		{name: "one returns", oldKey: "2", newKey: "2", wasAwaited: "x y", reported: "rack y", want: "x"},
		{name: "an overlord gets a new key", oldKey: "1", newKey: "1", rackKey: "r", reported: "x y", want: "rack"},
		{name: "a revoked overlord", oldKey: "1", newKey: "2", rackKey: entry.Fingerprint(), reported: "x y"},
	} {
		var src sources
		src.sites = map[string]Site{
			"a": {
				Via: "a", Key: tt.oldKey, Machines: nameset.Of("rack", "x", "y"), Subs: nameset.Of("rack"),
				Awaited: nameset.Of(strings.Fields(tt.wasAwaited)...),
			},
			"a/rack": {Via: "a/rack", Key: tt.rackKey},
		}
		reported := nameset.Of(strings.Fields(tt.reported)...)
		answer := Site{Via: "a", Key: tt.newKey, Machines: reported, Subs: reported.Intersect(nameset.Of("rack"))}

		got := src.keepAwaited(answer, revoked)
		want := nameset.Of(strings.Fields(tt.want)...)
		hasAll := got.Machines.Equal(reported.With(want.List()...)) && got.Subs.Has("rack") == got.Machines.Has("rack")
		if !got.Awaited.Equal(want) || !hasAll {
			t.Errorf("%s: %+v; want %q awaited", tt.name, got, tt.want)
		}
	}
}

func TestMachineThatEnrolsElsewhereIsNotAwaited(t *testing.T) {
	src := sources{own: nameset.Of("x")}
	src.sites = map[string]Site{
		"a": {Via: "a", Machines: nameset.Of("x", "y", "z"), Awaited: nameset.Of("x", "y", "z")},
		"b": {Via: "b", Machines: nameset.Of("y")},
	}
	src.dropAwaited(src.hasReturned)
	if a := src.sites["a"]; a.Awaited.String() != "z" || a.Machines.String() != "z" {
		t.Errorf("the rebuilt site is %+v; want only z", a)
	}
}
