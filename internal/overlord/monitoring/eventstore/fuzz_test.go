package eventstore

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// FuzzReadEvents: whatever a peer sends is refused as invalid, or can be stored and shown.
func FuzzReadEvents(f *testing.F) {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, machine := range []string{"", "m01"} {
		seed, err := json.Marshal(session.EventsArgs{Feed: "x", Events: []event.Event{{Name: "a", Text: "b", Time: at, Since: at, Machine: machine}}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed, machine != "")
	}
	for _, e := range []event.Event{
		{Name: "a", Time: at, Since: time.Date(1970, 1, 1, 1, 0, 0, 0, time.FixedZone("", 2*60*60))},
		{Name: "a", Time: at, Since: at, Machine: "m01", Way: strings.Repeat("a/", call.MaxHops-1) + "a"},
	} {
		seed, err := json.Marshal(session.EventsArgs{Feed: "x", Events: []event.Event{e}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed, e.Machine != "")
	}
	f.Fuzz(func(t *testing.T, raw []byte, sub bool) {
		peer := pki.Identity{Role: pki.Minion, Name: "m09"}
		if sub {
			peer.Role = pki.Overlord
		}
		in, err := readEvents(peer, raw)
		if err != nil {
			if call.CodeOf(err) != call.Invalid {
				t.Fatalf("error %v is not invalid", err)
			}
			return
		}
		for _, e := range in.Events {
			s := storedEvent(peer, e, at)
			if s.Source != peer.Name || !sub && (s.Machine != peer.Name || s.Way != "") {
				t.Fatalf("%s speaks for another: %+v", peer, s)
			}
			if _, err := json.Marshal(eventPB(s)); err != nil {
				t.Fatal(err)
			}
			if up := eventUp(s); up.Check() != nil { // all that come after it would wait for it
				t.Fatalf("our own parent refuses %+v: %v", up, up.Check())
			}
		}
	})
}
