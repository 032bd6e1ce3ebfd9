package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/module"
)

type memoryIn struct {
	Limit int `json:"limit" doc:"maximum number of programs" default:"500" min:"1" max:"2000"`
}

// Memory is the answer of memory.
type Memory struct {
	Programs   []Program `json:"programs" doc:"the programs, largest first"`
	Total      int       `json:"total" doc:"number of programs, including those omitted from the list"`
	TotalBytes uint64    `json:"total_bytes" doc:"memory of all programs"`
	Unread     int       `json:"unread,omitempty" doc:"number of processes whose memory usage the agent is not permitted to read"`
	Warning    string    `json:"warning,omitempty" doc:"set if the list is cut"`
}

// Program sums up all processes that run one program.
type Program struct {
	Name         string `json:"name" doc:"its name"`
	Processes    int    `json:"processes" doc:"number of processes that run it"`
	PrivateBytes uint64 `json:"private_bytes" doc:"their private memory"`
	SharedBytes  uint64 `json:"shared_bytes" doc:"their proportional part of shared memory"`
	TotalBytes   uint64 `json:"total_bytes" doc:"private plus shared memory"`
}

// memory adds up proportional set sizes (proc_pid_smaps(5)), so the total counts each shared page once.
func memory(ctx context.Context, _ *module.Env, in memoryIn) (Memory, error) {
	proc, err := os.OpenRoot("/proc")
	if err != nil {
		return Memory{}, fmt.Errorf("read processes: %w", err)
	}
	defer proc.Close()
	if _, err := proc.Stat("self/smaps_rollup"); errors.Is(err, fs.ErrNotExist) {
		return Memory{}, call.Errorf(call.Failed, "this kernel does not provide /proc/PID/smaps_rollup; Linux 4.14 "+
			"or newer is required")
	}
	pids, err := numbers(proc)
	if err != nil {
		return Memory{}, err
	}
	out := Memory{Programs: []Program{}}
	all := map[string]*Program{}
	for _, pid := range pids {
		if err := context.Cause(ctx); err != nil {
			return Memory{}, err
		}
		p, err := used(proc, pid)
		switch {
		case errors.Is(err, fs.ErrPermission):
			out.Unread++
			continue
		case gone(err):
			continue
		case err != nil:
			return Memory{}, fmt.Errorf("read memory of process %d: %w", pid, err)
		case p.TotalBytes == 0: // a kernel thread, or an exiting process
			continue
		}
		out.TotalBytes += p.TotalBytes
		sum := all[p.Name]
		if sum == nil {
			sum = &Program{Name: p.Name}
			all[p.Name] = sum
		}
		sum.Processes++
		sum.PrivateBytes += p.PrivateBytes
		sum.SharedBytes += p.SharedBytes
		sum.TotalBytes += p.TotalBytes
	}
	out.Total = len(all)
	size := 0
	for _, p := range slices.SortedFunc(maps.Values(all), func(a, b *Program) int {
		return cmp.Or(cmp.Compare(b.TotalBytes, a.TotalBytes), cmp.Compare(a.Name, b.Name))
	}) {
		if size += 200 + jsonCost(p.Name); len(out.Programs) == in.Limit || size > maxAnswer {
			out.Warning = phrase.CutList(len(out.Programs), "program", "to see more, raise limit")
			break
		}
		out.Programs = append(out.Programs, *p)
	}
	return out, nil
}

// used reads the memory usage of one process.
func used(proc *os.Root, pid int) (Program, error) {
	dir, err := proc.OpenRoot(strconv.Itoa(pid))
	if err != nil {
		return Program{}, err
	}
	defer dir.Close()
	comm, err := readFile(dir, "comm")
	if err != nil {
		return Program{}, err
	}
	maps, err := readFile(dir, "smaps_rollup")
	if err != nil {
		return Program{}, err
	}
	p := parseMemory(maps)
	p.Name = strings.ToValidUTF8(strings.TrimSuffix(string(comm), "\n"), "\ufffd")
	// comm is cut at 15 bytes, but exe has the full name. For a script, exe names the interpreter.
	if file, err := dir.Readlink("exe"); err == nil {
		if base := path.Base(strings.TrimSuffix(file, " (deleted)")); strings.HasPrefix(base, p.Name) {
			p.Name = strings.ToValidUTF8(base, "\ufffd")
		}
	}
	return p, nil
}

// parseMemory reads lines such as "Pss:    1234 kB".
func parseMemory(b []byte) Program {
	var p Program
	for line := range bytes.Lines(b) {
		f := strings.Fields(string(line))
		if len(f) != 3 || f[2] != "kB" {
			continue
		}
		n, err := strconv.ParseUint(f[1], 10, 64)
		if err != nil || n > 1<<50 {
			continue
		}
		switch f[0] {
		case "Pss:", "Private_Hugetlb:": // huge pages are not in Pss
			p.TotalBytes += n << 10
		}
		if strings.HasPrefix(f[0], "Private_") {
			p.PrivateBytes += n << 10
		}
	}
	p.SharedBytes = p.TotalBytes - min(p.PrivateBytes, p.TotalBytes)
	return p
}
