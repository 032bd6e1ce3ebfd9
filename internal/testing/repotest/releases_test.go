package repotest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestMakeBuildsTheReleasesThatTestsMayUse(t *testing.T) {
	c, all := newCheckout(t), program.AllReleases(t)
	c.write("show.mk", "show: ; @echo $(patsubst bin/dominion-%,%,$(filter $(RELEASED),$(PROGRAMS)))\n")
	for setting, want := range map[string][]string{"": {all[0], all[len(all)-1]}, "1": all} {
		t.Setenv("DOMINION_NIGHT", setting)
		built, usable := strings.Fields(c.mustRun("make -s -f Makefile -f show.mk show")), program.Releases(t)
		if !slices.Equal(built, want) || !slices.Equal(usable, want) {
			t.Errorf("with DOMINION_NIGHT=%s, make builds %q and tests use %q; want %q", setting, built, usable, want)
		}
	}
}

// fatalRecorder keeps the message of Fatalf, and lets the test go on.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) { r.message = fmt.Sprintf(format, args...) }

func TestMiddleReleaseFailsByDayEvenIfItIsBuilt(t *testing.T) {
	built := checkout{t, t.TempDir()}
	built.write("dominion-"+program.Release020, "")
	t.Setenv("DOMINION_PROGRAMS", built.dir)
	t.Setenv("DOMINION_NIGHT", "")

	recorder := &fatalRecorder{TB: t}
	program.Release(recorder, program.Release020)
	if !strings.Contains(recorder.message, "night.Only") {
		t.Errorf("the failure is %q; want one that names night.Only", recorder.message)
	}
}
