//go:build system

package nodescript_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/provision/nodescript"
)

// TestReport: the script of a failure says so on the node, whatever is in the
// names, and ends with status 1.
func TestReport(t *testing.T) {
	for _, rules := range []nodescript.Rules{nodescript.Documented, nodescript.Perceus193} {
		dir := put(t, sh("ready/all/10-a", "echo touch DIR/harm"), sh("ready/all/20-a'; touch 'harm\nexit 0 #\\n$(touch harm)", "echo half; exit 9"))
		if rules == nodescript.Perceus193 {
			dir = put(t, sh("ready/all/20-x", "echo half; exit 9"))
		}
		s := assemble(t, nodescript.Config{Statedir: dir, Rules: rules, OnFailure: nodescript.Stop})
		if s.Failure == "" || bytes.Contains(s.Text, []byte("half\n")) {
			t.Errorf("%v: %q, %q", rules, s.Failure, s.Text)
		}
		for _, shell := range shells(t) {
			cmd := exec.CommandContext(t.Context(), shell[0], shell[1:]...)
			cmd.Stdin, cmd.Dir = bytes.NewReader(s.Text), t.TempDir()
			var out, errs bytes.Buffer
			cmd.Stdout, cmd.Stderr = &out, &errs
			err := cmd.Run()
			if ee, ok := errors.AsType[*exec.ExitError](err); !ok || ee.ExitCode() != 1 || out.Len() > 0 || strings.Count(errs.String(), "\n") != 1 ||
				!strings.HasPrefix(errs.String(), "dominion: no script for n1 in state ready: ready/all/20-") || !strings.HasSuffix(errs.String(), ": the script exited with status 9\n") {
				t.Errorf("%v: %v, %q, %q from %q", shell, err, &out, &errs, s.Text)
			}
			if left, err := os.ReadDir(cmd.Dir); err != nil || len(left) > 0 {
				t.Errorf("%v: it made %v, %v", shell, left, err)
			}
		}
	}
}
