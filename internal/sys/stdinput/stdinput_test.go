package stdinput

import "testing"

func TestPipeBelongsToWhoeverMadeIt(t *testing.T) {
	const pipe, other, hidden = "pipe:[1]", "/dev/pts/0", ""
	for name, tt := range map[string]struct {
		ancestors      []ancestor
		idle, withData Source
	}{
		"a pipeline":               {[]ancestor{{"/usr/bin/bash", other}}, Given, Given},
		"behind sudo and timeout":  {[]ancestor{{"timeout", pipe}, {"sudo", hidden}, {"zsh", other}}, Given, Given},
		"a loop or a script":       {[]ancestor{{"/usr/bin/dash", pipe}, {"bash", other}}, Shared, Shared},
		"sudo in a loop":           {[]ancestor{{"sudo", pipe}, {"/usr/bin/bash (deleted)", pipe}}, Idle, Shared},
		"a script under a program": {[]ancestor{{"bash", pipe}, {"java", other}}, Idle, Shared},
		"another user's shell":     {[]ancestor{{"sudo", hidden}, {"bash", hidden}}, Idle, Given},
		"sshd":                     {[]ancestor{{"sshd", other}, {"bash", other}}, Idle, Given},
		"a program in a pipeline":  {[]ancestor{{"python3", pipe}, {"bash", other}}, Idle, Given},
		"a system without /proc":   {nil, Idle, Given},
	} {
		idle, withData := judgePipe(pipe, tt.ancestors, false), judgePipe(pipe, tt.ancestors, true)
		if idle != tt.idle || withData != tt.withData {
			t.Errorf("%s: %d while idle, and %d with data; want %d and %d", name, idle, withData, tt.idle, tt.withData)
		}
	}
}
