// Package metric is the module that reports a machine's load and resource usage. The figures come from the
// kernel, through proc(5) and statfs(2).
//
// A Sampler reads them repeatedly.
package metric

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"dominion/call"
	"dominion/internal/await"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "metric",
	Doc:  "How busy the machine is, and how full. Names of figures are cpu, load, memory, swap, disk, network, processes and uptime; disk:/srv is one file system, by its mount point, and network:eth0 one interface.",
	Methods: []module.Method{
		module.Func("read", "Tells the figures now.", module.Read, readNow, module.MethodOptions{Timeout: 90 * time.Second}),
		module.Func("watch", "Shows the figures again and again as live output, each time as a line of JSON that is as the answer of read.", module.Read, watch, module.MethodOptions{Timeout: -1}),
	},
}

type readIn struct {
	Names []string      `json:"names" doc:"which figures; all when left out" max:"64" pattern:"cpu|load|memory|swap|processes|uptime|disk(:/.*)?|network(:.+)?"`
	Over  time.Duration `json:"over" doc:"for how long processors and interfaces are watched" default:"1s" min:"100ms" max:"1m"`
}

type watchIn struct {
	Names    []string      `json:"names" doc:"which figures; all when left out" max:"64" pattern:"cpu|load|memory|swap|processes|uptime|disk(:/.*)?|network(:.+)?"`
	Interval time.Duration `json:"interval" doc:"between two lines" default:"2s" min:"200ms" max:"1h"`
	For      time.Duration `json:"for" doc:"for how long" default:"1h" min:"200ms" max:"24h"`
}

// Watched is the answer of watch.
type Watched struct {
	Samples int `json:"samples" doc:"how many lines there were"`
}

// Sample holds a machine's figures at one moment. It omits those that were not requested or could not be
// read.
type Sample struct {
	Time      time.Time          `json:"time" doc:"when, by the machine's clock"`
	CPU       *CPU               `json:"cpu,omitempty" doc:"what the processors did since the figures before, all together, in per cent"`
	Load      *Load              `json:"load,omitempty" doc:"processes that ran or waited for a device, on average"`
	Memory    *Memory            `json:"memory,omitempty" doc:"memory"`
	Swap      *Memory            `json:"swap,omitempty" doc:"swap space"`
	Disk      map[string]Disk    `json:"disk,omitzero" doc:"file systems that have a size, by mount point; at most 200. Images that are always full, such as squashfs, are left out"`
	Network   map[string]Network `json:"network,omitzero" doc:"interfaces but lo, by name; at most 200"`
	Processes *Processes         `json:"processes,omitempty" doc:"processes"`
	Uptime    float64            `json:"uptime,omitempty" doc:"seconds since the kernel started"`
	Problems  []string           `json:"problems,omitempty" doc:"what could not be read, and why"`
}

// CPU breaks down the processors' time, in per cent.
type CPU struct {
	Percent float64 `json:"percent" doc:"all but idle and iowait"`
	User    float64 `json:"user" doc:"programs, those of lower priority and of guests among them"`
	System  float64 `json:"system" doc:"the kernel, interrupts among it"`
	IOWait  float64 `json:"iowait" doc:"nothing to do but to wait for a device"`
	Steal   float64 `json:"steal" doc:"taken by the machine that this one runs on"`
	Idle    float64 `json:"idle" doc:"nothing to do"`
	Count   int     `json:"count" doc:"how many processors there are"`
}

// Load is the load average.
type Load struct {
	M1  float64 `json:"m1" doc:"over a minute"`
	M5  float64 `json:"m5" doc:"over 5 minutes"`
	M15 float64 `json:"m15" doc:"over 15 minutes"`
}

// Memory is the usage of memory or swap space.
type Memory struct {
	Percent        float64 `json:"percent" doc:"used, in per cent of all"`
	TotalBytes     uint64  `json:"total_bytes" doc:"all"`
	UsedBytes      uint64  `json:"used_bytes" doc:"what is not available"`
	AvailableBytes uint64  `json:"available_bytes" doc:"what programs could still get without swapping"`
}

// Disk is the usage of a file system.
type Disk struct {
	Percent       int    `json:"percent" doc:"used of what users could have, rounded up, as by df(1)"`
	SizeBytes     uint64 `json:"size_bytes" doc:"its size"`
	FreeBytes     uint64 `json:"free_bytes" doc:"what is left for users"`
	InodesPercent int    `json:"inodes_percent" doc:"inodes that are used, rounded up"`
}

// Network is an interface's traffic per second since the previous sample.
type Network struct {
	ReceivedBytes float64 `json:"received_bytes" doc:"bytes received in a second"`
	SentBytes     float64 `json:"sent_bytes" doc:"bytes sent in a second"`
	Errors        float64 `json:"errors" doc:"packets in a second that were broken or dropped"`
}

// Processes counts processes.
type Processes struct {
	Total   int `json:"total" doc:"all there are"`
	Running int `json:"running" doc:"threads that run or could"`
	Blocked int `json:"blocked" doc:"threads that wait for a device"`
}

func readNow(ctx context.Context, _ *module.Env, in readIn) (Sample, error) {
	s := NewSampler(in.Names)
	if s.Rates() {
		s.Begin()
		if await.Sleep(ctx, in.Over) != nil {
			return Sample{}, context.Cause(ctx)
		}
	}
	return s.Read(ctx)
}

func watch(ctx context.Context, env *module.Env, in watchIn) (Watched, error) {
	if env == nil || env.Stdout == nil {
		return Watched{}, call.Errorf(call.Invalid, "nobody listens: ask for live output, or take metric.read")
	}
	s := NewSampler(in.Names)
	s.Begin()
	tick := time.NewTicker(in.Interval)
	defer tick.Stop()
	// Count the samples: on a busy machine, a timer would race with the last tick.
	want := int((in.For + in.Interval/2) / in.Interval)
	for out := (Watched{}); ; out.Samples++ {
		if out.Samples == want {
			return out, nil
		}
		select {
		case <-ctx.Done():
			return out, context.Cause(ctx)
		case <-tick.C:
		}
		now, err := s.Read(ctx)
		if err != nil {
			return out, err
		}
		line, err := json.Marshal(now)
		if err != nil {
			return out, fmt.Errorf("encode figures: %w", err)
		}
		if _, err := env.Stdout.Write(append(line, '\n')); err != nil {
			return out, err
		}
	}
}
