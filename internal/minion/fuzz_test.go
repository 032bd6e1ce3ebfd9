package minion

import (
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/text/config"
)

// What a machine says its log is, a verifier reads without harm.
func FuzzLogOut(f *testing.F) {
	for _, s := range []string{`{}`, `{"from":1,"before":"AAAA","records":["AA=="],"head":"x","signature":"AA=="}`, `[`, `{"records":[""]}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := ParseLogOut(b)
		if err == nil {
			_, err = o.Page()
		}
		if err == nil {
			_, err = o.SignedHead()
		}
		if err != nil && call.CodeOf(err) != call.Invalid {
			t.Fatalf("error %v is not invalid", err)
		}
	})
}

func FuzzConfig(f *testing.F) {
	f.Add([]byte("name: web1\noverlords: [dc1, 'dc2:1']\nlisten: ':1'\n"))
	f.Add([]byte("pinn: x"))
	f.Add([]byte("name: &a [*a]"))
	f.Add([]byte("max_running: -1"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := config.Parse[Config]("minion.yaml", b)
		if err != nil {
			return
		}
		c.Root = "/nonexistent"
		if s, err := c.check(); err == nil {
			if s.Name != strings.ToLower(s.Name) || s.running < 1 || s.queued < 1 {
				t.Fatalf("accepted %+v", s)
			}
		}
	})
}
