package metric

import (
	"fmt"
	"math"
	"os"

	"github.com/prometheus/procfs"
)

// ticks is the line "cpu" of /proc/stat: the time spent in each state.
type ticks struct {
	user, system, idle, iowait, steal uint64
}

func (t ticks) all() uint64 { return t.user + t.system + t.idle + t.iowait + t.steal }

// since returns the percentages since an earlier reading, or nil if there is none.
func (t ticks) since(old ticks, count int) *CPU {
	if old.all() == 0 || t.all() <= old.all() {
		return nil
	}
	// The kernel documents that iowait, and idle with it, can decrease a little.
	part := func(now, before uint64) uint64 { return now - min(before, now) }
	d := ticks{part(t.user, old.user), part(t.system, old.system), part(t.idle, old.idle), part(t.iowait, old.iowait), part(t.steal, old.steal)}
	percent := func(n uint64) float64 { return round(float64(n) / float64(d.all()) * 100) }
	return &CPU{
		Percent: percent(d.user + d.system + d.steal), User: percent(d.user), System: percent(d.system),
		IOWait: percent(d.iowait), Steal: percent(d.steal), Idle: percent(d.idle), Count: count,
	}
}

func ticksOf(c procfs.CPUStat) ticks {
	count := func(seconds float64) uint64 { return uint64(math.Round(seconds * 100)) }
	return ticks{ // The user and nice times already include guest time.
		user: count(c.User + c.Nice), system: count(c.System + c.IRQ + c.SoftIRQ), idle: count(c.Idle),
		iowait: count(c.Iowait), steal: count(c.Steal),
	}
}

// readProc returns what read finds, or notes the problem.
func readProc[T any](s *Sampler, read func(procfs.FS) (T, error)) (value T, ok bool) {
	proc, err := procfs.NewFS(s.proc)
	if err == nil {
		value, err = read(proc)
	}
	if err != nil {
		s.problem("%v", err)
	}
	return value, err == nil
}

func (s *Sampler) readMemory() (memory, swap *Memory) {
	info, ok := readProc(s, procfs.FS.Meminfo)
	if !ok {
		return nil, nil
	}
	sum := func(fields ...*uint64) (bytes uint64) {
		for _, kib := range fields {
			if kib != nil {
				bytes += *kib << 10
			}
		}
		return bytes
	}

	free := sum(info.MemAvailable)
	if info.MemAvailable == nil { // Linux has it since 3.14.
		free = sum(info.MemFree, info.Buffers, info.Cached)
	}
	return full(sum(info.MemTotal), free), full(sum(info.SwapTotal), sum(info.SwapFree))
}

func full(total, free uint64) *Memory {
	free = min(free, total)
	m := &Memory{TotalBytes: total, AvailableBytes: free, UsedBytes: total - free}
	if total > 0 {
		m.Percent = round(float64(m.UsedBytes) / float64(total) * 100)
	}
	return m
}

// counters are an interface's totals since its creation.
type counters struct {
	received, sent, errors uint64
}

func (s *Sampler) readNetwork() map[string]counters {
	lines, _ := readProc(s, procfs.FS.NetDev)
	out := make(map[string]counters, len(lines))
	for name, l := range lines {
		out[name] = counters{
			received: l.RxBytes, sent: l.TxBytes, errors: l.RxErrors + l.RxDropped + l.TxErrors + l.TxDropped,
		}
	}
	return out
}

func (s *Sampler) readUptime() (seconds float64) {
	text, err := os.ReadFile(s.proc + "/uptime")
	if err == nil {
		_, err = fmt.Sscan(string(text), &seconds)
	}
	if err != nil {
		s.problem("%v", err)
	}
	return seconds
}
