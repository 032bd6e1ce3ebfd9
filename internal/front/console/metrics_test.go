package console

import (
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/text/config"
)

func TestSamplesNeitherDelayAStopNorOutliveIt(t *testing.T) {
	t.Parallel()
	cfg := newConfigWithoutHooks(t)
	cfg.Grace = config.Duration(time.Hour) // Down fails long before.
	f := fleettest.Start(t, cfg)
	f.Enrol("m01", minion.Config{})
	f.Await(1)
	c, err := f.Conn.Target("m01", client.Options{Timeout: -1, Stream: true})
	if err != nil {
		t.Fatal(err)
	}
	job, err := c.Call(t.Context(), watchMethod, map[string]any{"interval": "1s", "for": "10m"})
	if err != nil {
		t.Fatal(err)
	}
	defer job.Close()
	for e, err := range job.Events() {
		if err != nil {
			t.Fatal(err)
		}
		if _, isSample := e.(*client.Output); isSample {
			break
		}
	}

	f.Down()
	f.Up()
	wait.Until(t, "the job is cancelled and closed", func() bool {
		info, err := f.Conn.Job(t.Context(), job.ID)
		return err == nil && !info.Open() && !info.Cancelled.IsZero()
	})

	v := startConsole(t, Options{Conn: f.Conn})
	row := `id="job-` + job.ID.String()
	_, page := v.get("/jobs")
	checkTexts(t, page, []string{"Not listed: 1 job for graphs", `href="/jobs?graphs=on"`}, row, "No matching jobs")
	_, page = v.get("/jobs?graphs=on")
	checkTexts(t, page, []string{row}, "Not listed")
	_, page = v.get("/metrics")
	checkTexts(t, page, []string{"<h1>Metrics for all machines</h1>"})
}
