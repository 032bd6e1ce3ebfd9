package backupstatus

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
)

func TestOnlyASuccessfulBackupHasATimestamp(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	part := API{Core: co}.Part()
	save := func(h History) {
		if err := h.Save(co.Dir); err != nil {
			t.Fatal(err)
		}
	}
	coretest.WantSeries(t, part, core.Scrape{})

	save(History{Failed: time.Unix(1000, 0), Error: "no space"})
	coretest.WantSeries(t, part, core.Scrape{})

	save(History{Made: time.Unix(2000, 0), Failed: time.Unix(3000, 0), Error: "no space"})
	coretest.WantSeries(t, part, core.Scrape{}, "backup_last_success_timestamp_seconds 2000")

	coretest.WriteFile(t, co, FileHistory, "{")
	coretest.WantSeries(t, part, core.Scrape{})
}
