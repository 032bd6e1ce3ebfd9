package disk

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/mountinfo"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// df(1) is the oracle for this machine's own file systems.
func TestUsageIsThatOfDf(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "df", "--block-size=1", "--output=target,size,used,avail,pcent,itotal,iused", "/").Output()
	if err != nil {
		t.Skipf("SKIPPED df is missing: %v", err)
	}
	f := strings.Fields(strings.Split(string(out), "\n")[1])
	got, err := usage(t.Context(), nil, usageIn{Path: "/"})
	if err != nil || len(got.Filesystems) != 1 {
		t.Fatalf("usage = %+v, %v", got, err)
	}
	g := got.Filesystems[0]
	// Others write meanwhile, so only what stays is compared exactly.
	if f[0] != g.Mount || f[1] != fmt.Sprint(g.SizeBytes) || f[5] != fmt.Sprint(g.Inodes) {
		t.Errorf("df says %q; usage %+v", f, g)
	}
	var used uint64
	_, err = fmt.Sscan(f[2], &used)
	must(t, err)
	if d := int64(used) - int64(g.UsedBytes); d > 1<<30 || d < -1<<30 {
		t.Errorf("df says %d bytes used; usage %d", used, g.UsedBytes)
	}
}

func TestUsageOfEverything(t *testing.T) {
	some, err := usage(t.Context(), nil, usageIn{})
	must(t, err)
	all, err := usage(t.Context(), nil, usageIn{All: true})
	must(t, err)
	if len(some.Filesystems) == 0 || len(all.Filesystems) <= len(some.Filesystems) {
		t.Errorf("%d of %d file systems", len(some.Filesystems), len(all.Filesystems))
	}
	if _, err := usage(t.Context(), nil, usageIn{Path: "/nowhere/at/all"}); err == nil {
		t.Error("usage of nothing: no error")
	}
}

func TestUsageOfADeadDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		dead := func(point string) (unix.Statfs_t, error) {
			if point == "/dead" {
				<-release
			}
			return unix.Statfs_t{Blocks: 1, Frsize: 4096}, nil
		}
		mounts := []mountinfo.Mount{{Device: "1:1", Root: "/", Point: "/dead"}, {Device: "1:2", Root: "/", Point: "/alive"}}
		got, err := measure(t.Context(), usageIn{}, mounts, dead, 20*time.Millisecond)
		if err != nil || len(got.Filesystems) != 1 || len(got.Problems) != 1 || !strings.Contains(got.Problems[0], "/dead: no response within 20ms") {
			t.Errorf("usage = %+v, %v", got, err)
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(call.Errorf(call.Cancelled, "enough"))
		if _, err := measure(ctx, usageIn{}, mounts, dead, time.Hour); call.CodeOf(err) != call.Cancelled {
			t.Errorf("cancelled: %v", err)
		}
		close(release)
		for range cap(stuck) { // nobody hangs any more
			stuck <- struct{}{}
		}
		for range cap(stuck) {
			<-stuck
		}
	})
}

func TestVisible(t *testing.T) {
	got := visible([]mountinfo.Mount{
		{ID: 1, Root: "/part", Point: "/a"}, {ID: 2, Root: "/", Point: "/b"}, {ID: 3, Root: "/", Point: "/c"}, {ID: 4, Root: "/", Point: "/b"},
	})
	var ids []int
	for _, m := range got {
		ids = append(ids, m.ID)
	}
	if !slices.Equal(ids, []int{3, 4, 1}) {
		t.Errorf("visible %v; want 3, 4, 1", ids)
	}
}

// TestDevices reads a /sys of the test's own, laid out as the kernel's.
func TestDevices(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"sda/size": "2000", "sda/dev": "8:0", "sda/ro": "0", "sda/removable": "1", "sda/queue/rotational": "1", "sda/queue/logical_block_size": "512",
		"sda/device/model": "DISK  ", "sda/device/serial": "S1", "sda/sda1/size": "1000", "sda/sda1/partition": "1", "sda/sda1/dev": "8:1", "sda/sda1/ro": "1",
		"sda/sda1/holders/dm-0/x": "", "dm-0/size": "1000", "dm-0/dm/name": "vg-root", "dm-0/dev": "253:0", "loop0/size": "0", "sr0/size": "0", "sdb/size": "x",
	} {
		file := dir + "/devices/" + name
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must(t, os.WriteFile(file, []byte(text+"\n"), 0o644))
	}
	must(t, os.Mkdir(dir+"/block", 0o755))
	for _, name := range []string{"sda", "dm-0", "loop0", "sr0", "sdb"} {
		must(t, os.Symlink("../devices/"+name, dir+"/block/"+name))
	}
	must(t, os.Symlink("/etc", dir+"/block/evil"))
	sys, err := os.OpenRoot(dir)
	must(t, err)
	defer sys.Close()
	got, err := scan(t.Context(), sys, false, mountPoints(sys, []mountinfo.Mount{{Device: "253:0", Point: "/"}, {Device: "253:0", Point: "/x"}}, "", deviceNumber))
	must(t, err)
	b, err := json.Marshal(got)
	must(t, err)
	const want = `{"devices":[{"name":"dm-0","type":"mapped","size_bytes":512000,"label":"vg-root","mounts":["/","/x"]},` +
		`{"name":"evil","type":"disk","size_bytes":0},` +
		`{"name":"sda","type":"disk","size_bytes":1024000,"sector":512,"removable":true,"rotational":true,"model":"DISK","serial":"S1"},` +
		`{"name":"sda1","type":"partition","parent":"sda","size_bytes":512000,"read_only":true,"holders":["dm-0"]},` +
		`{"name":"sdb","type":"disk","size_bytes":0},{"name":"sr0","type":"rom","size_bytes":0}]}`
	if string(b) != want {
		t.Errorf("devices\n%s\nwant\n%s", b, want)
	}
}
