package settings

import (
	"strings"
	"testing"

	"dominion/internal/minion"
)

var noPin = "sha256:" + strings.Repeat("ab", 32)

func TestSettleParent(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		cfg  Config
		want string // the address; or, with a blank, the error
	}{
		{Config{Parent: "top.example.org", Pin: noPin}, "top.example.org:51235"},
		{Config{Parent: "::1", Pin: noPin}, "[::1]:51235"},
		{Config{Parent: "[::1]:7", Pin: noPin}, "[::1]:7"},
		{Config{Parent: "10.0.0.1:7", Pin: noPin}, "10.0.0.1:7"},
		{Config{Parent: "a, b:7", Pin: noPin}, "a:51235,b:7"},
		{Config{Parent: "a,,b", Pin: noPin}, `parent: "" is not host:port`},
		{Config{Parent: "top"}, "the fleet's pin is required"},
		{Config{Parent: "top", Pin: "x"}, "pin: not a valid pin"},
		{Config{Parent: "a b", Pin: noPin}, "is not host:port"},
		{Config{Parent: ":7", Pin: noPin}, "is not host:port"},
		{Config{Pin: noPin}, "set that address too"},
		{Config{TokenFile: "f"}, "set that address too"},
		{Config{Confd: minion.Confd{Listen: "a b"}}, "confd: listen:"},
	} {
		c := tt.cfg
		err := c.checkParent()
		if strings.Contains(tt.want, " ") {
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%+v: %v; want %q", tt.cfg.Parent, err, tt.want)
			}
		} else if err != nil || c.Parent != tt.want {
			t.Errorf("%q: %q, %v; want %q", tt.cfg.Parent, c.Parent, err, tt.want)
		}
	}
}
