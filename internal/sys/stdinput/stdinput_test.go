package stdinput

import "testing"

func TestPipeBelongsToWhoeverMadeIt(t *testing.T) {
	const pipe, other, hidden = "pipe:[1]", "/dev/pts/0", ""
	for name, tt := range map[string]struct {
		ancestors      []ancestor
		idle, withData Source
	}{
		"a pipeline":               {[]ancestor{{"/usr/bin/bash", other, false}}, Given, Given},
		"behind sudo and timeout":  {[]ancestor{{"timeout", pipe, false}, {"sudo", hidden, false}, {"zsh", other, false}}, Given, Given},
		"a loop":                   {[]ancestor{{"/usr/bin/dash", pipe, false}, {"bash", other, false}}, Shared, Shared},
		"sudo in a loop":           {[]ancestor{{"sudo", pipe, false}, {"/usr/bin/bash (deleted)", pipe, false}}, Idle, Shared},
		"a script under a program": {[]ancestor{{"bash", pipe, false}, {"java", other, false}}, Idle, Shared},
		"another user's shell":     {[]ancestor{{"sudo", hidden, false}, {"bash", hidden, false}}, Idle, Given},
		"a function":               {[]ancestor{{"bash", pipe, true}, {"bash", other, false}}, Passed, Passed},
		"a wrapper in a loop":      {[]ancestor{{"sh", pipe, true}, {"bash", pipe, false}, {"bash", other, false}}, Shared, Shared},
		"a loop in a wrapper":      {[]ancestor{{"sh", pipe, false}, {"bash", pipe, true}, {"bash", other, false}}, Shared, Shared},
		"sshd":                     {[]ancestor{{"sshd", other, false}, {"bash", other, false}}, Idle, Given},
		"a program in a pipeline":  {[]ancestor{{"python3", pipe, false}, {"bash", other, false}}, Idle, Given},
		"a system without /proc":   {nil, Idle, Given},
	} {
		idle, withData := judgePipe(pipe, tt.ancestors, false), judgePipe(pipe, tt.ancestors, true)
		if idle != tt.idle || withData != tt.withData {
			t.Errorf("%s: %d while idle, and %d with data; want %d and %d", name, idle, withData, tt.idle, tt.withData)
		}
	}
}
