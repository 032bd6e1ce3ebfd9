package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// TestMemory: two processes of one program, whose name is longer than the kernel says
// it, are one entry.
func TestMemory(t *testing.T) {
	const name = "a-program-with-a-long-name"
	program, err := os.ReadFile("/usr/bin/cat")
	must(t, err)
	file := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(file, program, 0o755))
	for range 2 {
		cmd := exec.CommandContext(t.Context(), file)
		in, err := cmd.StdinPipe()
		must(t, err)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
		_, err = in.Write([]byte("x")) // it runs when it answers
		must(t, err)
		_, err = out.Read(make([]byte, 1))
		must(t, err)
	}
	got, err := run[Memory](t, "memory", `{}`)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(got.Programs, func(p Program) bool { return p.Name == name })
	if i < 0 {
		t.Fatalf("%s is not among %+v", name, got.Programs)
	}
	if p := got.Programs[i]; p.Processes != 2 || p.PrivateBytes == 0 || p.SharedBytes == 0 || p.TotalBytes != p.PrivateBytes+p.SharedBytes {
		t.Errorf("%+v", p)
	}
	if !slices.IsSortedFunc(got.Programs, func(a, b Program) int { return int(b.TotalBytes) - int(a.TotalBytes) }) {
		t.Error("not sorted")
	}
	one, err := run[Memory](t, "memory", `{"limit": 1}`)
	if err != nil || len(one.Programs) != 1 || one.Total < 2 || one.TotalBytes < one.Programs[0].TotalBytes {
		t.Errorf("limit 1: %+v, %v", one, err)
	}
}

func TestParseMemory(t *testing.T) {
	got := parseMemory([]byte("55d0-7ffc ---p 00000000 00:00 0 [rollup]\nRss: 900 kB\nPss: 300 kB\nPss_Dirty: 7 kB\nPrivate_Clean: 10 kB\nPrivate_Dirty: 90 kB\nPrivate_Hugetlb: 2048 kB\nPss: x kB\nPss:"))
	if want := (Program{PrivateBytes: 2148 << 10, SharedBytes: 200 << 10, TotalBytes: 2348 << 10}); got != want {
		t.Errorf("parseMemory = %+v; want %+v", got, want)
	}
}

func TestProgramFilter(t *testing.T) {
	start(t, "plain", "findable")
	for filter, want := range map[string]int{`^findable$`: 1, `inda`: 1, `^inda`: 0} {
		if got, err := run[List](t, "list", `{"program": "`+filter+`"}`); err != nil || got.Total != want {
			t.Errorf("list program=%s: %d, %v; want %d", filter, got.Total, err, want)
		}
	}
	if _, err := run[List](t, "list", `{"program": "("}`); err == nil {
		t.Error("a bracket that is not closed is no error")
	}
}
