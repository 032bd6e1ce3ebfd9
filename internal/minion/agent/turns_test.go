package agent

import (
	"testing"

	"dominion/module"
)

func TestOnlyChangesAndCommandsWaitForLateWork(t *testing.T) {
	for _, c := range []struct {
		method string
		effect module.Effect
		args   string
		want   workKind
	}{
		{"file.stat", module.Read, `{}`, kindRead},
		{"file.write", module.Change, `{"dry_run":true}`, kindRead},
		{"file.write", module.Change, `{"dry_run":false}`, kindChange},
		{"reboot.now", module.Destroy, `{}`, kindChange},
		{"mysite.deploy", module.Change, `{}`, kindChange},
		{"command.run", module.Change, `{}`, kindCommand},
		{"command.script", module.Change, `{}`, kindCommand},
		{"process.kill", module.Destroy, `{}`, kindCommand},
		{"copy.get", module.Read, `{}`, kindCommand},
		{"check.run", module.Change, `{}`, kindCommand},
		{"terminal.open", module.Change, `{}`, kindUrgent},
		{"tunnel.connect", module.Change, `{}`, kindUrgent},
		{"reboot.cancel", module.Change, `{}`, kindUrgent},
		{"agent.upgrade", module.Change, `{}`, kindUrgent},
	} {
		if got := classifyCall(c.method, c.effect, []byte(c.args)); got != c.want {
			t.Errorf("classifyCall(%s, %s) = %d; want %d", c.method, c.args, got, c.want)
		}
	}
}
