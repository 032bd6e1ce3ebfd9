package steps_test

import (
	"slices"
	"testing"

	"dominion/internal/work/steps"
	"dominion/module"
)

func TestListsShareATurnIfTheyCleanUpAlikeOrBothReboot(t *testing.T) {
	const (
		work    = `{"call":"command.shell","with":{"command":"work"}}`
		undrain = `{"call":"command.run","with":{"argv":["undrain"],"user":"web"},"always":true}`
		reboot  = `{"call":"reboot.now","with":{"wait":true}}`
		words   = `{"call":"command.run","with":{"argv":["undrain","web 1","-v"]},"always":true}`
	)
	shell := func(script string) string {
		return `{"call":"command.shell","with":{"script":"` + script + `"},"always":true}`
	}
	listTurns := func(text string) []string {
		list, err := steps.Parse([]byte(`{"steps":[` + text + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		return steps.NewPlan(list, func(string) []module.Schema { return nil }).ListTurns()
	}

	for _, c := range []struct {
		name, one, other string
		want             bool
	}{
		{"equal work", work, work, false},
		{"equal cleanup", work + "," + undrain, undrain, true},
		{
			"the same call under another id, with its arguments in another order", undrain,
			`{"id":"end","call":"command.run","with":{"user":"web","argv":["undrain"]},"always":true,"timeout_ms":5000}`, true,
		},
		{"another cleanup", undrain, `{"call":"command.run","with":{"argv":["unlock"]},"always":true}`, false},
		{"the call without always", undrain, `{"call":"command.run","with":{"argv":["undrain"],"user":"web"}}`, false},
		{"a string and its words", shell(`undrain  'web 1' -\"v\" # now\n`), words, true},
		{"other words", shell(`undrain web 1 -v`), words, false},
		{"two commands", shell(`undrain; 'web 1' -v`), words, false},
		{"an expansion", shell(`$undrain 'web 1' -v`), words, false},
		{"equal scripts", shell(`A=1 undrain >log`), shell(`A=1 undrain >log`), true},
		{"two reboots", work + "," + reboot, reboot, true},
		{"one reboot", reboot, undrain, false},
	} {
		others := listTurns(c.other)
		got := slices.ContainsFunc(listTurns(c.one), func(name string) bool { return slices.Contains(others, name) })
		if got != c.want {
			t.Errorf("%s: the lists share a turn: %v; want %v", c.name, got, c.want)
		}
	}
}
