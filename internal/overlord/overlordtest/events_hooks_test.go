package overlordtest_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/testing/fleettest/wait"
)

// The hook of the first event is held until that of the last has run, which concerns another machine.
func TestHooksGetTheEventsOfAMachineInOrder(t *testing.T) {
	t.Parallel()
	co, dir := coretest.Open(t), t.TempDir()
	co.Config.Hooks.Dir = dir
	script := "#!/bin/sh\ncd " + dir + "\n[ $DOMINION_EVENT_ID != 1 ] || until grep -qs 4 log; do sleep 0.1; done\n" +
		"[ $DOMINION_EVENT_ID != 4 ] || sleep 0.5\necho $DOMINION_EVENT_ID >>log\n"
	if err := os.Mkdir(dir+"/event", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"/event/note", []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	keeper := eventstore.New(co, nil)
	programs := eventhooks.New(co, keeper)
	programs.Prepare()
	programs.Runner.Timeout = wait.Patience
	err := co.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return metatest.Set(t.Context(), tx, "events_hooked", "0")
	})
	rows := []store.Event{{Machine: "a3", Machines: "a[3,4]"}, {Machine: "a4"}, {Machine: "a4"}, {Machine: "b1"}}
	for i := range rows {
		rows[i].Name, rows[i].Level = "away", int(event.Critical)
		rows[i].Time, rows[i].Received = time.UnixMilli(int64(i+1)), time.Now()
	}
	if err != nil || keeper.Raise(t.Context(), rows) != nil {
		t.Fatal("the events are not stored", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { programs.Run(ctx) })
	var order []string
	wait.Until(t, "all hooks have run", func() bool {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		order = strings.Fields(string(log))
		return len(order) == len(rows)
	})
	if got := strings.Join(order, " "); got != "4 1 2 3" {
		t.Errorf("the hooks ended in the order %s; want 4 1 2 3", got)
	}
}
