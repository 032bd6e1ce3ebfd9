package modules

import (
	"context"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"dominion/internal/func/funcd"
	"dominion/internal/sys/await"
	"dominion/module"
)

func cpu() funcd.Module {
	return funcd.Module{
		Name: "cpu", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows CPU usage.",
		Methods: []funcd.Method{
			{
				Name: "jiffies", Doc: "Returns the ticks of all CPUs (cpu) and of each (cpu0 …): {user, nice, system, idle …, total}.", Effect: module.Read,
				Run: func(context.Context, *funcd.Env, []any) (any, error) {
					all, err := jiffies()
					out := map[string]any{}
					for name, ticks := range all {
						fields := map[string]any{"total": number(total(ticks))}
						for i, n := range ticks {
							fields[states[i]] = number(n)
						}
						out[name] = fields
					}
					return out, err
				},
			},
			{
				Name:   "usage",
				Doc:    "Returns the CPU usage in percent of the sample time, without the entry total.",
				Effect: module.Read,
				Args:   []funcd.Arg{{Name: "sampletime", Type: "float", Optional: true, Default: 5, Min: 0, Max: 18, Doc: "seconds"}}, Run: load,
			},
		},
	}
}

// states are the fields of a processor in /proc/stat (proc_stat(5)).
var states = [...]string{"user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal", "guest", "guest_nice"}

const counted = 8 // the states in the total: guest time is also counted in user and nice

func total(ticks []uint64) (sum uint64) {
	for _, n := range ticks[:min(counted, len(ticks))] {
		sum += n
	}
	return sum
}

func jiffies() (map[string][]uint64, error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return nil, err
	}
	out := map[string][]uint64{}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 5 || !strings.HasPrefix(f[0], "cpu") {
			continue
		}
		for _, word := range f[1:min(len(f), 1+len(states))] {
			n, err := strconv.ParseUint(word, 10, 64)
			if err != nil {
				return nil, err
			}
			out[f[0]] = append(out[f[0]], n)
		}
	}
	return out, nil
}

func load(ctx context.Context, _ *funcd.Env, args []any) (any, error) {
	seconds, err := funcd.Args(args).Float(0, 5)
	if err != nil {
		return nil, err
	}
	if !(seconds <= 18) {
		return nil, funcd.Raise("sampletime maximum is 18")
	}
	before, err := jiffies()
	if err != nil {
		return nil, err
	}
	if err := await.Sleep(ctx, time.Duration(max(seconds, 0.1)*float64(time.Second))); err != nil {
		return nil, err
	}
	after, err := jiffies()
	if err != nil {
		return nil, err
	}
	out := map[string]any{}
	for name, now := range after {
		then := before[name]
		if len(then) != len(now) { // it came online meanwhile
			continue
		}
		all := float64(total(now)) - float64(total(then))
		fields := map[string]any{}
		for i := range now {
			part := 0.0 // some counters can go back a little
			if now[i] > then[i] && all > 0 {
				part = min(100, math.Round(float64(now[i]-then[i])/all*10000)/100)
			}
			fields[states[i]] = part
		}
		out[name] = fields
	}
	return out, nil
}
