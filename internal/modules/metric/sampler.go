package metric

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"dominion/internal/modules/disk"
	"dominion/internal/text/truncate"
)

const (
	maxEntries = 200 // file systems or interfaces
	maxText    = 256 // bytes of a problem
)

// A Sampler reads figures. Rates and CPU percentages cover the time since its previous reading. It is not
// safe for concurrent use.
type Sampler struct {
	proc     string              // "/proc", or a test's directory
	names    map[string]bool     // "cpu", "disk"
	only     map[string][]string // the selected disks and interfaces; none: all
	now      func() time.Time
	at       time.Time // when cpu and network were read
	cpu      ticks
	network  map[string]counters
	disks    func(ctx context.Context, points []string) (disk.Usage, error)
	problems []string // of the current sample
}

// Names returns the names of all figures.
func Names() []string {
	return []string{"cpu", "load", "memory", "swap", "disk", "network", "processes", "uptime"}
}

// NewSampler returns a Sampler for the named figures, or for all if names is empty. A name is one of
// Names, disk:MOUNTPOINT or network:INTERFACE.
func NewSampler(names []string) *Sampler {
	s := &Sampler{proc: "/proc", names: map[string]bool{}, only: map[string][]string{}, now: time.Now, disks: disk.Measure}
	if len(names) == 0 {
		names = Names()
	}
	whole := map[string]bool{}
	for _, n := range names {
		kind, one, part := strings.Cut(n, ":")
		s.names[kind] = true
		if part {
			s.only[kind] = append(s.only[kind], one)
		} else {
			whole[kind] = true
		}
	}
	for kind := range whole {
		delete(s.only, kind)
	}
	return s
}

// Rates reports whether a selected figure needs two readings.
func (s *Sampler) Rates() bool { return s.names["cpu"] || s.names["network"] }

// Begin takes the baseline for the next sample. Without it, the first sample lacks cpu and network.
func (s *Sampler) Begin() {
	s.at = s.now()
	if s.names["cpu"] {
		st, _ := readProc(s, procfs.FS.Stat)
		s.cpu = ticksOf(st.CPUTotal)
	}
	if s.names["network"] {
		s.network = s.readNetwork()
	}
	s.problems = nil // Read reports them
}

// Read returns the current figures. It fails only if ctx ends; other failures go into Problems.
func (s *Sampler) Read(ctx context.Context) (Sample, error) {
	s.problems = nil
	now := s.now()
	out := Sample{Time: now.UTC()}
	if s.names["cpu"] || s.names["processes"] {
		st, _ := readProc(s, procfs.FS.Stat)
		if s.names["cpu"] {
			cpu := ticksOf(st.CPUTotal)
			out.CPU = cpu.since(s.cpu, len(st.CPU))
			s.cpu = cpu
		}
		if s.names["processes"] {
			all, _ := readProc(s, procfs.FS.AllProcs)
			out.Processes = &Processes{
				Total: len(all), Running: int(st.ProcessesRunning), Blocked: int(st.ProcessesBlocked),
			}
		}
	}
	if s.names["load"] {
		if load, ok := readProc(s, procfs.FS.LoadAvg); ok {
			out.Load = &Load{M1: load.Load1, M5: load.Load5, M15: load.Load15}
		}
	}
	if s.names["memory"] || s.names["swap"] {
		memory, swap := s.readMemory()
		if s.names["memory"] {
			out.Memory = memory
		}
		if s.names["swap"] {
			out.Swap = swap
		}
	}
	if s.names["uptime"] {
		out.Uptime = s.readUptime()
	}
	if s.names["network"] {
		fresh := s.readNetwork()
		out.Network = s.traffic(fresh, now.Sub(s.at))
		s.network = fresh
	}
	s.at = now
	if s.names["disk"] {
		if err := s.fileSystems(ctx, &out); err != nil {
			return Sample{}, err
		}
	}
	out.Problems = s.problems
	return out, nil
}

func (s *Sampler) problem(format string, args ...any) {
	if len(s.problems) < 20 {
		s.problems = append(s.problems, truncate.Bytes(fmt.Sprintf(format, args...), maxText))
	}
}

func (s *Sampler) fileSystems(ctx context.Context, out *Sample) error {
	usage, err := s.disks(ctx, s.only["disk"])
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		s.problem("%v", err)
		return nil
	}
	for _, p := range usage.Problems {
		s.problem("%s", p)
	}
	out.Disk = map[string]Disk{}
	for _, f := range usage.Filesystems {
		image := f.Type == "squashfs" || f.Type == "iso9660" || f.Type == "erofs" || f.Type == "cramfs"
		if image && !slices.Contains(s.only["disk"], f.Mount) || len(out.Disk) == maxEntries {
			continue
		}
		out.Disk[f.Mount] = Disk{Percent: f.UsedPercent, SizeBytes: f.SizeBytes, FreeBytes: f.AvailableBytes, InodesPercent: f.InodesPercent}
	}
	for _, name := range s.only["disk"] {
		if _, ok := out.Disk[name]; !ok {
			s.problem("disk:%s: no file system with a non-zero size is mounted there, or it is not responding", name)
		}
	}
	return nil
}

// traffic computes rates from the counters. A new or recreated interface has no rate yet.
func (s *Sampler) traffic(fresh map[string]counters, took time.Duration) map[string]Network {
	if s.network == nil || took <= 0 {
		return nil
	}
	out := map[string]Network{}
	for name, c := range fresh {
		old, known := s.network[name]
		named := len(s.only["network"]) == 0 && name != "lo" || slices.Contains(s.only["network"], name)
		if !known || !named || len(out) == maxEntries || c.received < old.received || c.sent < old.sent || c.errors < old.errors {
			continue
		}
		rate := func(now, before uint64) float64 { return round(float64(now-before) / took.Seconds()) }
		out[name] = Network{ReceivedBytes: rate(c.received, old.received), SentBytes: rate(c.sent, old.sent), Errors: rate(c.errors, old.errors)}
	}
	for _, name := range s.only["network"] {
		if _, ok := fresh[name]; !ok {
			s.problem("network:%s: no such interface", name)
		}
	}
	return out
}

// round rounds to one decimal place.
func round(f float64) float64 { return math.Round(f*10) / 10 }
