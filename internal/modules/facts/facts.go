// Package facts gathers a machine's facts for the method facts.all and for the overlord's inventory. It
// changes nothing.
//
// It also works inside a container. There the kernel mostly shows the host's memory, CPUs and boot time.
package facts

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/module"
)

// Module is the module's method table, without the facts of a site.
var Module = NewModule(Gather)

// Gatherer collects the facts for an agent of some version.
type Gatherer func(ctx context.Context, version string) (Facts, error)

// NewModule returns the module whose method asks gather.
func NewModule(gather Gatherer) module.Module {
	return module.Module{
		Name: "facts",
		Doc:  "Shows the facts of a machine.",
		Methods: []module.Method{
			module.Func("all", "Gathers the machine's facts now.", module.Read, gather.all, module.MethodOptions{}),
		},
	}
}

// Facts describe a machine. They do not change from one second to the next.
// At most 128 disks and 256 interfaces are listed.
type Facts struct {
	Hostname       string      `json:"hostname" doc:"the kernel's host name"`
	OS             string      `json:"os" doc:"ID of os-release, such as debian"`
	Version        string      `json:"version" doc:"VERSION_ID of os-release, such as 13; empty for a rolling release"`
	Kernel         string      `json:"kernel" doc:"release of the kernel"`
	Architecture   string      `json:"architecture" doc:"machine type as in uname, such as x86_64"`
	CPU            CPU         `json:"cpu" doc:"the processors"`
	MemoryBytes    uint64      `json:"memory_bytes" doc:"memory that the kernel manages"`
	MemoryGB       uint64      `json:"memory_gb" doc:"memory in units of 10^9 bytes, rounded down"`
	SwapBytes      uint64      `json:"swap_bytes" doc:"swap space"`
	Disks          []Disk      `json:"disks,omitempty" doc:"the mounted local file systems, sorted by mount point; one that is mounted several times appears once"`
	Addresses      []string    `json:"addresses,omitempty" doc:"addresses at which others can reach the machine, sorted"`
	Interfaces     []Interface `json:"interfaces,omitempty" doc:"interfaces that have such addresses, by name"`
	Virtualisation string      `json:"virtualisation" doc:"the hypervisor or container, such as kvm or docker; none for hardware"`
	BootedAt       time.Time   `json:"booted_at" doc:"boot time, to the second"`
	AgentVersion   string      `json:"agent_version" doc:"version of the agent"`
	Problems       []string    `json:"problems,omitempty" doc:"facts that could not be gathered, with the reasons"`

	Site map[string]json.RawMessage `json:"site,omitempty" doc:"your own facts, from /etc/dominion/facts.d"`
}

// CPU describes the processors.
type CPU struct {
	Model string `json:"model" doc:"model of the first processor"`
	Count int    `json:"count" doc:"logical processors"`
}

// Disk is a mounted local file system.
type Disk struct {
	Mount      string `json:"mount" doc:"mount point"`
	Device     string `json:"device" doc:"the device or dataset"`
	Filesystem string `json:"filesystem" doc:"type of the file system"`
	SizeBytes  uint64 `json:"size_bytes" doc:"its size; 0 if it did not respond in time"`
}

// Interface is a network interface.
type Interface struct {
	Name      string   `json:"name" doc:"name"`
	MAC       string   `json:"mac,omitempty" doc:"MAC address"`
	Addresses []string `json:"addresses" doc:"addresses with their prefix lengths"`
}

// Digest returns the SHA-256 of the facts as JSON. It rounds the boot time to the minute, because the
// kernel recomputes that time and may be a second off.
func (f Facts) Digest() [sha256.Size]byte {
	f.BootedAt = f.BootedAt.Round(time.Minute).UTC()
	b, err := json.Marshal(f)
	if err != nil {
		panic(err) // strings, numbers and a realistic time always encode
	}
	return sha256.Sum256(b)
}

// All is the answer of facts.all.
type All struct {
	Facts
	UptimeSeconds int64 `json:"uptime_seconds" doc:"time since boot"`
}

type none struct{}

func (gather Gatherer) all(ctx context.Context, env *module.Env, _ none) (All, error) {
	f, err := gather(ctx, env.Version)
	if err != nil {
		return All{}, err
	}
	up := int64(time.Since(f.BootedAt) / time.Second)
	if f.BootedAt.IsZero() || up < 0 {
		return All{}, call.Errorf(call.Failed, "cannot determine the boot time")
	}
	return All{Facts: f, UptimeSeconds: up}, nil
}

// Schema describes the fields of Facts, which a machine reports to its overlord.
func Schema() []module.Field {
	out := Module.Methods[0].Schema().Output
	return slices.DeleteFunc(out, func(f module.Field) bool { return f.Name == "uptime_seconds" })
}
