//go:build bench

package confd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/internal/fleettest/program"
	"dominion/internal/fleettest/wait"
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
			instanceID, diskID := fmt.Sprintf("e1e1e1e1-0000-4000-9000-%012d", i), fmt.Sprintf("d1d1d1d1-0000-4000-9000-%012d", i)
			r := strings.NewReplacer(db, instanceID, disk, diskID,
				"db.lab", fmt.Sprintf("vm%d.lab", i), "203.0.113.20", fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255))
			instances[instanceID], disks[diskID] = []byte(r.Replace(string(instance))), []byte(r.Replace(string(drbd)))
		}
		c["instances"], c["disks"] = instances, disks
	})
}

// memory returns a field of a process's status, in bytes.
func (p peer) memory(t *testing.T, field string) float64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), field+":")
	var kib float64
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		t.Fatal(err)
	}
	return kib * 1024
}

// The budget: confd serve needs at most 8 times its file, also while it reads new versions.
func TestBudgetsConfdMemory(t *testing.T) {
	binary, dir := program.Today(t), t.TempDir()
	ping := Ping().Request
	hello, err := ping.Append(nil, []byte(testKey), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	replace := func(name string, b []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path+".new", b, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
		return path
	}
	key := replace("hmac.key", []byte(testKey))
	for _, n := range []int{5000, 15_000, 50_000} {
		data, name, port := withInstances(t, n), fmt.Sprint("config", n), freePort(t)
		p := run(t, port, nil, hello, binary, "confd", "serve", "--config-data", replace(name, data), "--key", key, "--listen", "127.0.0.1:"+strconv.Itoa(port))
		c := newTestClient(t, ClientConfig{Peers: peers(1), Port: port})
		for serial := int64(43); serial <= 45; serial++ {
			replace(name, bytes.Replace(data, []byte(`"serial_no":42`), fmt.Appendf(nil, `"serial_no":%d`, serial), 1))
			wait.Until(t, "the new version is served", func() bool {
				res, err := c.Query(t.Context(), Master().Request)
				return err == nil && res.Reply.Serial == serial
			})
		}
		what, peak := fmt.Sprintf("peak memory of confd serve, times its file of %d MB", len(data)/1e6), p.memory(t, "VmHWM")
		if n == 5000 { // the shared pages of the program alone are 3 to 4 times so small a file
			what, peak = what+", without the program's pages", peak-p.memory(t, "RssFile")
		}
		budget(t, what, peak/float64(len(data)), 8, "")
	}
}
