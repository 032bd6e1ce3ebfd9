package metric

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/call"
	"dominion/internal/modules/disk"
	"dominion/internal/text/errtext"
	"dominion/module"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// proc writes a /proc of the test's own.
func proc(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	must(t, os.MkdirAll(dir+"/net", 0o755))
	must(t, os.MkdirAll(dir+"/1", 0o755))
	for name, text := range files {
		must(t, os.WriteFile(dir+"/"+name, []byte(text), 0o644))
	}
}

const titles = "Inter-|   Receive                                                |  Transmit\n face |bytes    packets errs\n"

func TestSampler(t *testing.T) {
	dir := t.TempDir()
	proc(t, dir, map[string]string{
		"stat":    "cpu  100 0 100 800 0 0 0 0 50 0\ncpu0 1\ncpu1 1\nintr 5 1 2\nprocs_running 3\nprocs_blocked 1\n",
		"loadavg": "0.50 1.25 2.00 2/300 12345\n",
		"meminfo": "MemTotal:       1000 kB\nMemFree:  100 kB\nMemAvailable:    250 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n",
		"uptime":  "3600.25 100.00\n",
		"net/dev": titles + "  eth0: 1000 1 0 0 0 0 0 0 500 1 0 0 0 0 0 0\n    lo: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n",
	})
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	s := NewSampler(nil)
	s.proc, s.now = dir, func() time.Time { return now }
	s.disks = func(context.Context, []string) (disk.Usage, error) {
		return disk.Usage{
			Filesystems: []disk.Filesystem{
				{Mount: "/", SizeBytes: 10, AvailableBytes: 4, UsedPercent: 60, InodesPercent: 2}, {Mount: "/snap/x", Type: "squashfs", UsedPercent: 100},
			}, Problems: []string{"/dead: no answer within 2s"},
		}, nil
	}
	s.Begin()
	proc(t, dir, map[string]string{
		"stat":    "cpu  110 10 110 840 20 5 5 10 60 0\ncpu0 1\ncpu1 1\nintr 5 1 2\nprocs_running 3\nprocs_blocked 1\n",
		"net/dev": titles + "  eth0: 3000 1 3 1 0 0 0 0 600 1 0 0 0 0 0 0\n    lo: 99 1 0 0 0 0 0 0 99 1 0 0 0 0 0 0\n  new: 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1\n",
	})
	now = now.Add(2 * time.Second)
	got, err := s.Read(t.Context())
	must(t, err)
	want := Sample{
		Time: now, CPU: &CPU{Percent: 45.5, User: 18.2, System: 18.2, IOWait: 18.2, Steal: 9.1, Idle: 36.4, Count: 2},
		Load:   &Load{M1: 0.5, M5: 1.25, M15: 2},
		Memory: &Memory{Percent: 75, TotalBytes: 1000 << 10, UsedBytes: 750 << 10, AvailableBytes: 250 << 10}, Swap: &Memory{},
		Disk:      map[string]Disk{"/": {Percent: 60, SizeBytes: 10, FreeBytes: 4, InodesPercent: 2}},
		Network:   map[string]Network{"eth0": {ReceivedBytes: 1000, SentBytes: 50, Errors: 2}},
		Processes: &Processes{Total: 1, Running: 3, Blocked: 1}, Uptime: 3600.25, Problems: []string{"/dead: no answer within 2s"},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("sample (-want +got):\n%s", d)
	}
}

// What is not asked for is not read, and what is not there is named.
func TestSelection(t *testing.T) {
	dir := t.TempDir()
	proc(t, dir, map[string]string{"loadavg": "1 2 3", "net/dev": titles + "lo: 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1\n"})
	s := NewSampler([]string{"load", "network:lo", "network:eth9", "disk:/nowhere"})
	s.proc = dir
	s.Begin()
	got, err := s.Read(t.Context())
	must(t, err)
	if got.Load == nil || got.CPU != nil || got.Memory != nil || len(got.Network) != 1 || len(got.Disk) != 0 {
		t.Errorf("sample %+v", got)
	}
	if all := strings.Join(got.Problems, "\n"); len(got.Problems) != 2 || !strings.Contains(all, "network:eth9") || !strings.Contains(all, "disk:/nowhere") {
		t.Errorf("problems %q", got.Problems)
	}
}

func method(t *testing.T, name string) module.Method {
	t.Helper()
	table, err := module.NewTable([]module.Module{Module})
	must(t, err)
	m, ok := table.Lookup(name)
	if !ok {
		t.Fatalf("there is no %s", name)
	}
	return m
}

func TestThisMachine(t *testing.T) {
	out, err := method(t, "metric.read").Run(t.Context(), nil, []byte(`{"over":"200ms"}`))
	must(t, err)
	var got Sample
	must(t, json.Unmarshal(out, &got))
	if got.CPU == nil || got.CPU.Count < 1 || got.CPU.Count < runtime.NumCPU() || got.Load == nil || got.Memory == nil || got.Memory.Percent <= 0 ||
		len(got.Disk) == 0 || got.Processes == nil || got.Processes.Total < 2 || got.Uptime <= 0 {
		t.Errorf("figures of this machine: %s", out)
	}
	if c := got.CPU; c != nil && (c.Percent+c.Idle+c.IOWait < 99 || c.Percent+c.Idle+c.IOWait > 101) {
		t.Errorf("processor time of %+v is not 100 per cent", *c)
	}
}

func TestWatch(t *testing.T) {
	m := method(t, "metric.watch")
	if _, err := m.Run(t.Context(), &module.Env{}, nil); call.CodeOf(err) != call.Invalid {
		t.Errorf("nobody listens: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		var lines strings.Builder
		out, err := m.Run(t.Context(), &module.Env{Stdout: &lines}, []byte(`{"names":["load"],"interval":"2s","for":"6s"}`))
		if err != nil || string(out) != `{"samples":3}` || strings.Count(lines.String(), "\n") != 3 || !strings.HasPrefix(lines.String(), `{"time":"`) {
			t.Errorf("%s, %v, wrote %q", out, err, lines.String())
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(5*time.Second, func() { cancel(errors.New("enough")) })
		out, err = m.Run(ctx, &module.Env{Stdout: io.Discard}, []byte(`{"names":["load"]}`))
		if err == nil || string(out) != `{"samples":2}` {
			t.Errorf("cancelled: %s, %v", out, err)
		}
	})
}

func TestWatchThatItsReaderLeavesIsNoFailure(t *testing.T) {
	for detail, want := range map[string]call.Code{errtext.Withdrawn: call.OK, "shutdown": call.Cancelled} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(call.Errorf(call.Cancelled, "%s", detail))
		_, err := method(t, "metric.watch").Run(ctx, &module.Env{Stdout: io.Discard}, nil)
		if call.CodeOf(err) != want {
			t.Errorf("after %q: %v; want %v", detail, err, want)
		}
	}
}

type slowWriter struct{}

func (slowWriter) Write(b []byte) (int, error) {
	time.Sleep(time.Minute)
	return len(b), nil
}

func TestWatchOnASlowMachine(t *testing.T) {
	m := method(t, "metric.watch")
	synctest.Test(t, func(t *testing.T) {
		out, err := m.Run(t.Context(), &module.Env{Stdout: slowWriter{}}, []byte(`{"names":["load"],"interval":"1s","for":"20s"}`))
		if err != nil || string(out) != `{"samples":20}` {
			t.Errorf("%s, %v; want 20 samples", out, err)
		}
	})
}
