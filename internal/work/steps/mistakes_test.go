package steps_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestLikelyMistakesInStepsAreNamed(t *testing.T) {
	const reboot, template = "use {call: reboot.now, with: {wait: true}}", "steps have no templates"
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

		`{run: "mkdir {{ app }}"}`:                                                template,
		`{run: [mkdir, "{{ item['a'] | lower }}"]}`:                               template,
		`{call: file.mkdir, with: {path: "/{{ facts.name }}"}}`:                   template,
		`{run: "docker ps --format '{{.ID}} {{ .Names }}'"}`:                      "",
		`{run: "echo {{x}} {{ lookup('a') }}"}`:                                   template,
		`{run: "echo {{ hosts['a'].b }}"}`:                                        template,
		`{run: "docker inspect -f '{{range .A}}{{json .}}{{println}}{{end -}}'"}`: "",
		`{run: "awk '{{ print $1 }}'"}`:                                           "",

		`{call: file.write, with: {path: /a, content: "@mistakes.go"}}`: "content names a local file",
		`{call: file.write, with: {path: /a, content: "@reboot"}}`:      "",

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
		got := read(t, "- {run: a, id: first}\n- "+step).Mistakes
		if len(got) != min(len(want), 1) || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s has the mistakes %q; want %q", step, got, want)
		}
	}
}

func TestRunStopsAtItsFirstFailingCommand(t *testing.T) {
	for step, stops := range map[string]bool{
		`{run: "cd /a; rm b"}`:                   true,
		`{run: "#!/bin/sh\ncd /a\nrm b"}`:        true,
		`{run: "if a; then\n cd /a\n rm b\nfi"}`: true,
		`{run: "for d in a b; do rm $d; done"}`:  true,
		`{run: "set -x\na\nb"}`:                  true,
		`{run: "a; b", with: {shell: bash}}`:     true,

		`{run: "a && b | c"}`:                          false,
		`{run: "set +e\na\nb"}`:                        false,
		`{run: "set -eu\na\nb"}`:                       false,
		`{run: "a; b", always: true}`:                  false,
		`{run: "a; b", with: {shell: python3}}`:        false,
		`{run: [sh, -c, "a; b"]}`:                      false,
		`{call: command.shell, with: {script: "a;b"}}`: false,
	} {
		signed := string(read(t, "- "+step).Steps[0].With)
		if strings.Contains(signed, `"set -e; `) != stops {
			t.Errorf("%s is signed as %s", step, signed)
		}
	}
}
