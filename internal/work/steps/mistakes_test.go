package steps_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestLikelyMistakesInStepsAreNamed(t *testing.T) {
	const reboot, unchecked = "use {call: reboot.now, with: {wait: true}}", "if line 1 of this command fails"
	const isUp = `, until: 'result.stdout == "up"'}`
	for step, want := range map[string]string{
		"{run: [systemctl, reboot]}":                      reboot,
		"{run: [sudo, -n, /sbin/reboot]}":                 reboot,
		"{run: [bash, -ec, 'sleep 2; init 6']}":           reboot,
		"{run: 'sync && nohup shutdown -r +1 &'}":         reboot,
		"{call: command.run, with: {argv: [reboot]}}":     reboot,
		"{call: reboot.now, with: {wait: true}}":          "",
		"{run: 'last reboot; ssh a reboot; echo reboot'}": "",
		"{run: [shutdown, -r, '03:00']}":                  "",

		`{run: "cd /a\nrm b\n"}`:                      unchecked,
		`{run: "cd /a\nset -e\nrm b"}`:                unchecked,
		`{run: "d=$(mktemp -d)\nrm $d/b"}`:            unchecked,
		`{run: [sh, -c, "cd /a\nrm b"]}`:              unchecked,
		`{run: "#!/bin/sh -e\ncd /a\nrm b"}`:          "if line 2",
		`{run: "if a; then\n cd /a\n rm b\nfi"}`:      "if line 2",
		`{run: "set -o pipefail\ncd /a\nrm b"}`:       "if line 2",
		`{run: "set -e\ncd /a\nrm b"}`:                "",
		`{run: "set +e\ncd /a\nrm b"}`:                "",
		`{run: "A=1\nset -xeu\ncd /a\nrm b"}`:         "",
		`{run: "cd /a || exit\necho go\nb &&\n c\n"}`: "",
		`{run: "cat <<E >a\nb\nreboot\nE\n"}`:         "",
		`{run: "a\ntest $? = 3"}`:                     "",
		`{run: "a\nb", with: {shell: python3}}`:       "",

		"{run: [mount, -o, remount,ro,ä,x, /]}":        `use "remount,ro,ä,x"`,
		"{call: command.run, with: {argv: [ps, a,b]}}": `use "a,b"`,
		`{run: [mount, -o, "remount,ro", /]}`:          "",
		"{run: [ls,-l,'a b',/]}":                       "",

		"{run: [state]" + isUp:                     `use result.stdout.trim() == "up"`,
		`{run: [printf, 'up\n']` + isUp:            "trim()",
		`{run: printf a | grep a` + isUp:           "trim()",
		"{run: [printf, up]" + isUp:                "",
		`{run: state | tr -d '\n'` + isUp:          "",
		"{run: [curl, -sw, '%{http_code}']" + isUp: "",

		`{run: a, if: facts.version >= "12"}`:                   `use version(facts.version) >= version("12")`,
		`{run: a, if: version(facts.version) >= version("12")}`: "",
		`{run: a, if: steps.first.stderr != "x"}`:               `s.yaml:2: steps.first.stderr != "x" does not`,
	} {
		f := read(t, "- {run: a, id: first}\n- "+step)
		got, others := f.Mistakes, f.Notes
		if strings.HasPrefix(want, "if line") {
			got, others = others, got
		}
		if len(others) > 0 {
			t.Errorf("%s has the mistakes %q and the notes %q", step, f.Mistakes, f.Notes)
		}
		if len(got) != min(len(want), 1) || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s has the mistakes %q; want %q", step, got, want)
		}
	}
}
