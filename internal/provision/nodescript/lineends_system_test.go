//go:build system

package nodescript_test

import (
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/provision/nodescript"
)

// Two outputs together do on the node what they do one after the other.
func TestOutputsStayApart(t *testing.T) {
	if _, err := exec.LookPath("busybox"); err != nil {
		t.Skip("SKIPPED busybox is missing; tools/setup.sh installs it")
	}
	run := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "busybox", "sh")
		cmd.Stdin = strings.NewReader(script)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%q: %v: %s", script, err, out)
		}
		return string(out)
	}
	const second = "if true; then echo second; fi"
	for _, first := range []string{
		"", "\n", "export SITE=berlin", "echo first", "echo first\n", "echo first # comment", "# comment \\",
		"echo first \\\n", "echo first\\\\", "cat <<E\nfirst\nE", "f() { :; }",
	} {
		dir := put(t, sh("ready/all/10-a", `cat "${STATEDIR}nodescripts/first"`), plain("first", first), sh("ready/all/20-b", "printf '"+second+"'"))
		s := assemble(t, nodescript.Config{Statedir: dir})
		if got, want := run(string(s.Text)), run(first)+run(second); got != want {
			t.Errorf("after %q the script is %q and prints %q; want %q", first, s.Text, got, want)
		}
		s = assemble(t, nodescript.Config{Statedir: dir, Rules: nodescript.Perceus193})
		if want := nodescript.ScriptStart + first + second + nodescript.ScriptEnd; string(s.Text) != want || s.Ran[1].Warning == "" {
			t.Errorf("under Perceus's rules the script is %q, with warning %q; want %q and a warning", s.Text, s.Ran[1].Warning, want)
		}
	}
}
