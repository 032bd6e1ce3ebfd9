package logs

import (
	"bytes"
	"os"
	"testing"

	"dominion/module"
)

func TestTailWrongSize(t *testing.T) {
	for _, name := range []string{"/proc/self/limits", "/sys/devices/system/cpu/possible"} {
		all, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		got, err := tail(t.Context(), &module.Env{}, TailIn{Path: name, Lines: 1})
		if err != nil || got.Lines != 1 || !bytes.HasSuffix(all, got.Text) {
			t.Errorf("tail(%s) = %+v, %v; want the last line of %q", name, got, err, all)
		}
	}
}
