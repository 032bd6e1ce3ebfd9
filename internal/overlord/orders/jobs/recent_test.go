package jobs

import (
	"context"
	"fmt"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/wire/session"
)

func TestRecentOutputComesInBoundedPages(t *testing.T) {
	for _, machines := range []int{1, 9, 1024, 1025, 100_000} {
		names := make([]string, machines)
		for i := range names {
			names[i] = fmt.Sprint("m", i)
		}
		pieces, problems, printed := 0, 0, make([]byte, session.MaxRecent)
		reader := (&Running{}).newRecentReader(func(ev *apipb.CallEvent) error {
			if ev.GetRecent().GetProblem() != "" {
				problems++
			} else {
				pieces++
			}
			return nil
		})
		// Each machine repeats its output, although the second round asks only for what follows it.
		reader.fetch = func(_ context.Context, asked map[string]session.Offsets, limit int) session.OutputsResult {
			if len(asked) > session.MaxRecentMachines || len(asked)*limit > session.MaxRecentPage {
				t.Fatalf("a page asks %d machines for %d bytes each", len(asked), limit)
			}
			out := session.OutputsResult{"m0": {Problem: "away"}}
			for name := range asked {
				if name != "m0" {
					out[name] = session.RecentOutput{Data: [2][]byte{printed[:limit]}}
				}
			}
			return out
		}
		for range 2 {
			if err := reader.readRound(t.Context(), names, session.MaxRecent, func() error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if pieces != machines-1 || problems != 1 {
			t.Errorf("%d machines: %d pieces and %d problems; want one for each", machines, pieces, problems)
		}
	}
}
