package confd

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// withInstances returns the lab's configuration with n instances, each with a NIC and a DRBD disk.
func withInstances(t *testing.T, n int) []byte {
	t.Helper()
	const disk = "d1d1d1d1-0000-4000-8000-000000000003"
	return changed(t, func(c map[string]any) {
		one := in(c, "instances", db)
		one["nics"] = one["nics"].([]any)[:1]
		instance, _ := json.Marshal(one)
		drbd, _ := json.Marshal(in(c, "disks", disk))
		instances, disks := make(map[string]json.RawMessage), make(map[string]json.RawMessage)
		for i := range n {
			instanceID := fmt.Sprintf("e1e1e1e1-0000-4000-9000-%012d", i)
			diskID := fmt.Sprintf("d1d1d1d1-0000-4000-9000-%012d", i)
			r := strings.NewReplacer(db, instanceID, disk, diskID,
				"db.lab", fmt.Sprintf("vm%d.lab", i),
				"203.0.113.20", fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255))
			instances[instanceID], disks[diskID] = []byte(r.Replace(string(instance))), []byte(r.Replace(string(drbd)))
		}
		c["instances"], c["disks"] = instances, disks
	})
}

// The server holds two versions while it reads a new one, so their size decides its peak memory.
func TestParsedClusterIsSmallBesideItsFile(t *testing.T) {
	const want = 2.5
	countLiveBytes := func() float64 {
		runtime.GC()
		runtime.GC() // The second collection empties the pools.
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}

	data := withInstances(t, 1000)
	before := countLiveBytes()
	cluster, err := ParseConfig(data)
	if got := (countLiveBytes() - before) / float64(len(data)); err != nil || got > want {
		t.Errorf("the cluster takes %.2f times its file, with the error %v; want at most %v", got, err, want)
	}
	runtime.KeepAlive(cluster)
	runtime.KeepAlive(data)
}
