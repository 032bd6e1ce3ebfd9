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
	"dominion/internal/sys/await"
	"dominion/internal/text/errtext"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "metric",
	Doc: "Shows the machine's load and usage. The metrics are cpu, load, memory, swap, disk, network, processes " +
		"and uptime. To select one file system, add its mount point, as in disk:/srv. To select one interface, " +
		"add its name, as in network:eth0.",
	Methods: []module.Method{
		module.Func("read", "Shows the current metrics.", module.Read, readNow, module.MethodOptions{Timeout: 90 * time.Second}),
		module.Func("watch", "Streams the metrics as live output. Each sample is one line of JSON, in the format of metric.read.", module.Read, watch, module.MethodOptions{Timeout: -1}),
	},
}

// WatchMethod streams samples. It has no effect without its reader.
const WatchMethod = "metric.watch"

type readIn struct {
	Names []string      `json:"names" doc:"the metrics to read; default: all" max:"64" pattern:"cpu|load|memory|swap|processes|uptime|disk(:/.*)?|network(:.+)?"`
	Over  time.Duration `json:"over" doc:"sampling time for processors and interfaces" default:"1s" min:"100ms" max:"1m"`
}

type watchIn struct {
	Names    []string      `json:"names" doc:"the metrics to read; default: all" max:"64" pattern:"cpu|load|memory|swap|processes|uptime|disk(:/.*)?|network(:.+)?"`
	Interval time.Duration `json:"interval" doc:"time between two samples" default:"2s" min:"200ms" max:"1h"`
	For      time.Duration `json:"for" doc:"how long to keep sampling" default:"1h" min:"200ms" max:"24h"`
}

// Watched is the answer of watch.
type Watched struct {
	Samples int `json:"samples" doc:"number of lines"`
}

// Sample holds a machine's figures at one moment. It omits those that were not requested or could not be
// read.
type Sample struct {
	Time      time.Time          `json:"time" doc:"time of the sample, by the machine's clock"`
	CPU       *CPU               `json:"cpu,omitempty" doc:"usage of all processors since the previous sample, in percent"`
	Load      *Load              `json:"load,omitempty" doc:"average number of processes that ran or waited for a device"`
	Memory    *Memory            `json:"memory,omitempty" doc:"memory"`
	Swap      *Memory            `json:"swap,omitempty" doc:"swap space"`
	Disk      map[string]Disk    `json:"disk,omitzero" doc:"file systems that have a size, by mount point; at most 200. Images that are always full, such as squashfs, are omitted"`
	Network   map[string]Network `json:"network,omitzero" doc:"interfaces except lo, by name; at most 200"`
	Processes *Processes         `json:"processes,omitempty" doc:"processes"`
	Uptime    float64            `json:"uptime,omitempty" doc:"seconds since boot"`
	Problems  []string           `json:"problems,omitempty" doc:"metrics that could not be read, with the reasons"`
}

// CPU breaks down the processors' time, in per cent.
type CPU struct {
	Percent float64 `json:"percent" doc:"CPU time in all states except idle and iowait"`
	User    float64 `json:"user" doc:"CPU time in user mode, including niced processes and guests"`
	System  float64 `json:"system" doc:"CPU time in the kernel, including interrupts"`
	IOWait  float64 `json:"iowait" doc:"CPU time spent idle while waiting for I/O"`
	Steal   float64 `json:"steal" doc:"CPU time stolen by the hypervisor"`
	Idle    float64 `json:"idle" doc:"idle time"`
	Count   int     `json:"count" doc:"number of processors"`
}

// Load is the load average.
type Load struct {
	M1  float64 `json:"m1" doc:"load average over 1 minute"`
	M5  float64 `json:"m5" doc:"load average over 5 minutes"`
	M15 float64 `json:"m15" doc:"load average over 15 minutes"`
}

// Memory is the usage of memory or swap space.
type Memory struct {
	Percent        float64 `json:"percent" doc:"percentage used"`
	TotalBytes     uint64  `json:"total_bytes" doc:"total size"`
	UsedBytes      uint64  `json:"used_bytes" doc:"amount in use: total minus available"`
	AvailableBytes uint64  `json:"available_bytes" doc:"amount available to programs without swapping"`
}

// Disk is the usage of a file system.
type Disk struct {
	Percent       int    `json:"percent" doc:"percentage used, rounded up, as in df(1)"`
	SizeBytes     uint64 `json:"size_bytes" doc:"its size"`
	FreeBytes     uint64 `json:"free_bytes" doc:"space available to users"`
	InodesPercent int    `json:"inodes_percent" doc:"percentage of inodes used, rounded up"`
}

// Network is an interface's traffic per second since the previous sample.
type Network struct {
	ReceivedBytes float64 `json:"received_bytes" doc:"bytes received per second"`
	SentBytes     float64 `json:"sent_bytes" doc:"bytes sent per second"`
	Errors        float64 `json:"errors" doc:"packet errors and drops per second"`
}

// Processes counts processes.
type Processes struct {
	Total   int `json:"total" doc:"number of processes"`
	Running int `json:"running" doc:"runnable threads"`
	Blocked int `json:"blocked" doc:"number of threads blocked on I/O"`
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
		return Watched{}, call.Errorf(call.Invalid, "this method requires live output; request it, or use metric.read")
	}
	out, err := sendSamples(ctx, env, in)
	if ctx.Err() != nil && call.DetailOf(context.Cause(ctx)) == errtext.Withdrawn {
		return out, nil // A reader who has seen enough cancels the job, and the machine has not failed.
	}
	return out, err
}

func sendSamples(ctx context.Context, env *module.Env, in watchIn) (Watched, error) {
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
			return out, fmt.Errorf("encode metrics: %w", err)
		}
		if _, err := env.Stdout.Write(append(line, '\n')); err != nil {
			return out, err
		}
	}
}
