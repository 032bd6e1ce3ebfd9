package process

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// leftoverTime is how long killLeftovers waits. A killed process cannot exit while it waits for a disk, but it never
// runs again.
const leftoverTime = 5 * time.Second

// programs identifies the processes of some programs. The key is a tag that all processes of one program inherit: the
// name of its cgroup, or else its mark.
type programs map[string]leader

// leader is the first process of a program, and leads its process group. It is zero for a program with a cgroup.
type leader struct {
	PID     int    `json:"pid,omitempty"`
	Started uint64 `json:"started,omitempty"` // Started counts clock ticks since the boot, and so exposes a reused PID.
}

// listedProcess is a row of the process table.
type listedProcess struct {
	procfs.ProcStat
	tags []string // tags has its environment, and the names in the paths of its cgroups.
}

// leftoverSearch finds the processes of programs in successive listings of the process table.
type leftoverSearch struct {
	programs programs
	// groups has the process groups that are known to belong to the programs. A leader's number is no proof, because
	// it is free again when its group is empty.
	groups map[int]bool

	// An interrupted command may have started this agent. The agent depends on its ancestors, and on its own process
	// group, which has the reader of its log in "dominion minion | logger".
	lineage  []int
	ownGroup int
}

// selectProcesses returns the processes to kill. Parents come first, so that no script sees its command die and runs
// the next one.
func (s *leftoverSearch) selectProcesses(table []listedProcess) (found []listedProcess) {
	isOwned := make(map[int]bool)
	for _, p := range table {
		for tag, first := range s.programs {
			if !slices.Contains(p.tags, tag) && first != (leader{p.PID, p.Starttime}) {
				continue
			}
			isOwned[p.PID] = true
			if first.PID != 0 && p.PGRP == first.PID {
				s.groups[p.PGRP] = true
			}
		}
	}

	slices.SortStableFunc(table, func(a, b listedProcess) int { return cmp.Compare(a.Starttime, b.Starttime) })
	for _, p := range table {
		// Only its parent gives away a child of su or sudo, which has a new session and a new environment.
		isOwned[p.PID] = isOwned[p.PID] || isOwned[p.PPID] || s.groups[p.PGRP]
		isSpared := p.PGRP == s.ownGroup || slices.Contains(s.lineage, p.PID)
		if isOwned[p.PID] && !isSpared && p.State != "Z" {
			found = append(found, p)
		}
	}
	return found
}

// parentOf returns the parent of a process, or 0.
func parentOf(pid int) int { return readStat(pid).PPID }

// killLeftovers sends SIGKILL to the processes of the programs. It reports whether all that this user may signal have
// exited within leftoverTime.
func killLeftovers(of programs) bool {
	if len(of) == 0 {
		return true
	}
	s := &leftoverSearch{programs: of, groups: make(map[int]bool), ownGroup: syscall.Getpgrp()}
	for pid := os.Getpid(); pid != 0; pid = parentOf(pid) {
		s.lineage = append(s.lineage, pid)
	}

	done := make(chan struct{})
	go func() { // It may outlast the call, since reading the environment of a hung process can block.
		for end := time.Now().Add(leftoverTime); time.Now().Before(end); time.Sleep(emptyTick) {
			if killProcesses(s.selectProcesses(listProcesses())) == 0 {
				close(done)
				return
			}
		}
	}()
	select {
	case <-done:
		return true
	case <-time.After(leftoverTime):
		return false
	}
}

func listProcesses() (table []listedProcess) {
	all, _ := procfs.AllProcs() // Without /proc nothing can be found.
	for _, p := range all {
		stat, err := p.Stat()
		if err != nil {
			continue // It has exited.
		}
		env, _ := p.Environ() // Only root may read that of another user.
		groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.PID))
		names := strings.Fields(strings.ReplaceAll(string(groups), "/", " "))
		table = append(table, listedProcess{stat, append(env, names...)})
	}
	return table
}

// killProcesses returns the number of processes that it has signalled.
func killProcesses(all []listedProcess) (n int) {
	for _, listed := range all {
		p, err := os.FindProcess(listed.PID) // It holds a pidfd, so the id cannot be reused after the check.
		if err != nil {
			continue
		}
		if readStat(listed.PID).Starttime == listed.Starttime && p.Kill() == nil {
			n++
		}
		_ = p.Release() // It only closes the pidfd.
	}
	return n
}

// readStat returns zeros for a process that has exited.
func readStat(pid int) procfs.ProcStat {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}
	}
	stat, _ := p.Stat()
	return stat
}
