//go:build system

package group

import (
	"testing"

	"dominion/call"
	"dominion/internal/modules/account/accounttest"
	"dominion/module"
)

func TestFleetExistingMembers(t *testing.T) {
	m := machine{accounttest.Root(t)}
	accounttest.Append(t, m.Machine, "passwd", "joe@example.org:x:41234:50::/:/bin/sh")
	accounttest.Append(t, m.Machine, "group", "1st floor:x:700:\nbig:x:701:a, root\nbig:x:701:daemon")
	join := module.Func("join", "x", module.Change, m.join, module.MethodOptions{})
	for in, want := range map[string]string{
		`{"name":"1st floor","users":["joe@example.org"]}`: `{"name":"1st floor","changed":true,"gid":700,"users":["joe@example.org"]}`,
		`{"name":"big","users":["root","daemon"]}`:         `{"name":"big","changed":false,"gid":701}`,
	} {
		if got, err := join.Run(t.Context(), nil, []byte(in)); err != nil || string(got) != want {
			t.Errorf("join %s = %s, %v; want %s", in, got, err, want)
		}
	}
	if _, err := m.add(t.Context(), nil, AddIn{Name: "2nd floor", GID: -1}); call.CodeOf(err) != call.Invalid {
		t.Errorf("add with a loose name: %v; want invalid", err)
	}
}
