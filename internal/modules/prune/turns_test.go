package prune

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

func TestCopyThatDeletesRunsAloneAndNeverAfterANewerOne(t *testing.T) {
	for name, tt := range map[string]struct {
		first, second Copy
		conflicts     bool
	}{
		"two deployments":    {Copy{Path: "/a/site", Deletes: true}, Copy{Path: "/a/site", Deletes: true}, true},
		"a file inside":      {Copy{Path: "/a/site", Deletes: true}, Copy{Path: "/a/site/x"}, true},
		"a tree around":      {Copy{Path: "/a"}, Copy{Path: "/a/site", Deletes: true}, true},
		"a neighbour":        {Copy{Path: "/a/site", Deletes: true}, Copy{Path: "/a/site2", Deletes: true}, false},
		"two without delete": {Copy{Path: "/a/site"}, Copy{Path: "/a/site"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, older, newer := WithTurns(t.Context(), new(Turns)), tt.first, tt.second
			older.Job, newer.Job = call.NewJobID(time.Now()), call.NewJobID(time.Now().Add(time.Second))
			endOlder, _ := AwaitTurn(ctx, older)
			started := make(chan func(), 1)
			go func() {
				end, _ := AwaitTurn(ctx, newer)
				started <- end
			}()

			synctest.Wait()
			if waits := len(started) == 0; waits != tt.conflicts {
				t.Errorf("%s: the second waits: %t", name, waits)
			}
			endOlder()
			(<-started)()

			endOlder, err := AwaitTurn(ctx, older)
			if (err != nil) != tt.conflicts {
				t.Errorf("%s: after the newer one, the older gets %v", name, err)
			}
			if err == nil {
				endOlder()
			}
			time.Sleep(2 * endedLife)
			if _, err := AwaitTurn(ctx, older); err != nil {
				t.Errorf("%s: much later, as with --at, the older gets %v", name, err)
			}
		})
	}
}

func TestOlderCopyIsRefusedAfterARestart(t *testing.T) {
	for _, finishes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			dir, err := pki.OpenDir(t.TempDir() + "/state")
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			awaitAfterRestart := func(ordered time.Time) (func(), error) {
				turns := new(Turns)
				turns.KeepIn(dir, slog.New(slog.DiscardHandler))
				return AwaitTurn(WithTurns(t.Context(), turns), Copy{Job: call.NewJobID(ordered), Path: "/a", Deletes: true})
			}

			older := time.Now()
			end, _ := awaitAfterRestart(older.Add(time.Second))
			if finishes {
				end()
			}
			if _, err := awaitAfterRestart(older); err == nil {
				t.Errorf("the older copy runs; the newer one had finished: %t", finishes)
			}
			time.Sleep(2 * endedLife)
			if _, err := awaitAfterRestart(older); finishes && err != nil {
				t.Errorf("much later, as with --at, the older gets %v", err)
			}
		})
	}
}
