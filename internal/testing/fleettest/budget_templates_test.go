//go:build bench

package fleettest_test

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/testing/fleettest/budget"
)

// Signing ends when the overlord has accepted the order. That starts much later, because simulated machines write no
// files.
func TestBenchTemplates(t *testing.T) {
	most := budget.Size(2000, 20)
	r := newRig(t)
	r.crowd(most)
	r.await(most)
	source := filepath.Join(t.TempDir(), "app.conf")
	text := `node {{ .name }} {{ .vars.round }} {{ .labels.rack | default "none" }}
{{ range machines "s*1" }}server {{ .name }}
{{ end }}`
	if err := os.WriteFile(source, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	defer r.profiled()()
	round := 0
	for _, n := range []int{most / 10, most} {
		var uploads []time.Duration
		took := budget.Repeat(3, func() time.Duration {
			round++
			whole, upload := r.orderTemplate(source, n, strconv.Itoa(round))
			uploads = append(uploads, upload)
			return whole - upload
		})
		budget.Overlord.Time(t, "rendering and signing for "+formatMachines(n), took, time.Duration(n)*time.Millisecond)
		budget.Overlord.Time(t, "the upload of their files", budget.Median(uploads), time.Duration(n)*time.Millisecond)
	}
}

func (r *rig) orderTemplate(source string, machines int, round string) (whole, upload time.Duration) {
	ctx, start := r.t.Context(), time.Now()
	c, err := r.conn.Target("*", client.Options{
		Sample: client.Sample{Count: machines, Seed: 1}, At: start.Add(time.Hour),
		Confirm: func(_ context.Context, g client.Guarded) (int, error) { return len(g.Names), nil },
	})
	if err != nil {
		r.t.Fatal(err)
	}
	each := client.Each{Template: true, Vars: client.Vars{Values: map[string]string{"round": round}}}
	findUploadStart := sync.OnceValue(time.Now)
	sent, err := c.SendEach(ctx, source, each, client.SendOptions{Progress: func(_, _ int64) { findUploadStart() }})
	if err != nil || len(sent.Manifests) != machines {
		r.t.Fatalf("SendEach: %v", err)
	}
	upload = time.Since(findUploadStart())
	job, err := c.Call(ctx, "copy.put", map[string]any{"path": "/etc/app.conf", "manifests": sent.Manifests})
	if err != nil {
		r.t.Fatal(err)
	}
	whole = time.Since(start)

	defer job.Close()
	if _, err := job.Cancel(ctx); err != nil {
		r.t.Fatal(err)
	}
	_, _ = job.Groups() // The next round begins when the job is over.
	return whole, upload
}
