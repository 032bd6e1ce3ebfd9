package routes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/delegation"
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

func TestMapPages(t *testing.T) {
	t.Parallel()
	o := opened(t)
	var names []string
	for i := range 25_000 {
		names = append(names, fmt.Sprintf("machine-%05d.rack%02d.example.org", i, i%40))
	}
	o.Fleet.Load(names, nil)
	pages := 0
	answer, err := allPages(func(after string) (session.MapResult, error) {
		pages++
		page, err := o.MapBelow(t.Context(), asked(t, session.MapArgs{After: strings.ToUpper(after)}))
		if b, err := json.Marshal(page); err != nil || len(b) > 3*mapPageBytes/2 || len(page.Machines) > session.MaxMapPage {
			t.Errorf("a page of %d machines, %d bytes: %v", len(page.Machines), len(b), err)
		}
		return page, err
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range answer.Machines {
		got = append(got, m.Name)
	}
	if !slices.Equal(got, names) || pages < 3 {
		t.Errorf("%d machines on %d pages; want %d", len(got), pages, len(names))
	}
	if page, err := o.MapBelow(t.Context(), asked(t, session.MapArgs{After: "zzz"})); err != nil || len(page.Machines) != 0 || page.More {
		t.Errorf("after the last: %+v, %v", page, err)
	}
}

// A hop that goes on for ever is left.
func TestMapPagesThatDoNotEnd(t *testing.T) {
	t.Parallel()
	named := func(more bool, names ...string) session.MapResult {
		r := session.MapResult{More: more}
		for _, n := range names {
			r.Machines = append(r.Machines, session.MapMachine{Name: n})
		}
		return r
	}
	for name, page := range map[string]session.MapResult{"again": named(true, "a"), "backwards": named(true, "b", "a"), "no name": named(false, "")} {
		t.Run(name, func(t *testing.T) {
			if _, err := allPages(func(string) (session.MapResult, error) { return page, nil }); call.CodeOf(err) != call.Invalid {
				t.Errorf("%v; want invalid", err)
			}
		})
	}
	n := 0
	_, err := allPages(func(string) (session.MapResult, error) {
		var names []string
		for range session.MaxMapPage {
			n++
			names = append(names, fmt.Sprintf("m%09d", n))
		}
		return named(true, names...), nil
	})
	if call.CodeOf(err) != call.TooMany || n > delegation.MaxNodes+session.MaxMapPage {
		t.Errorf("after %d machines: %v", n, err)
	}
	for _, text := range []string{"", "[]", `{"machines":7}`, `{"more":true}`} {
		if _, err := decodePage([]byte(text), "mid"); call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), "the response from mid is malformed") {
			t.Errorf("decodePage(%q) = %v", text, err)
		}
	}
}

func FuzzMapPage(f *testing.F) {
	f.Add([]byte(`{"machines":[{"name":"web1","fingerprint":"sha256:ab","alive":true},{"name":"dc1","overlord":true,"problem":"gone"}],"more":true}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		page, err := decodePage(b, "mid")
		if err != nil {
			if call.CodeOf(err) != call.Invalid {
				t.Fatal(err)
			}
			return
		}
		again, err := json.Marshal(page)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodePage(again, "mid"); err != nil || len(got.Machines) != len(page.Machines) || got.More != page.More {
			t.Fatalf("%+v is read as %+v, %v", page, got, err)
		}
	})
}
