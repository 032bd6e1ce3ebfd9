package upgrade

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/trust/pki"
)

func TestTrialTimeRunsOnlyWhileTheProgramCouldConnect(t *testing.T) {
	root, err := pki.NewRoot(time.Now())
	must(t, err)
	for _, tt := range []struct {
		name, listen string
		damaged      bool // The state has no root certificate.
		counted      time.Duration
		want         error
		after        time.Duration
	}{
		{name: "no overlord answers", want: context.DeadlineExceeded, after: time.Hour + time.Second},
		{name: "an overlord may dial", listen: "127.0.0.1:0", want: errNoProbe, after: TrialTime},
		{name: "a damaged state", damaged: true, want: errNoSession, after: TrialTime + probeEvery},
		{name: "after a reboot", damaged: true, counted: time.Minute, want: errNoSession, after: time.Minute + probeEvery},
	} {
		t.Run(tt.name, func(t *testing.T) {
			agent := installAgent(t)
			beginTrial(t, agent, onTrial(":"))
			if !tt.damaged {
				must(t, os.WriteFile(filepath.Join(agent.Dir, "root.crt"), pki.MarshalCerts(root.Cert), 0o600))
			}
			w := openWatchdog(t, agent)
			defer w.Discard()
			w.plan.Settings.Listen, w.plan.Counted = tt.listen, tt.counted
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithTimeout(t.Context(), time.Hour+time.Second)
				defer stop()
				began := time.Now()
				if err := w.count(ctx); !errors.Is(err, tt.want) || time.Since(began) != tt.after {
					t.Errorf("count = %v after %s; want %v after %s", err, time.Since(began), tt.want, tt.after)
				}
			})
			if p, err := readPlan(agent); err != nil || (p.Counted == TrialTime) != tt.damaged {
				t.Errorf("the saved plan has counted %s, %v", p.Counted, err)
			}
		})
	}
}
