// Package process is the module for processes. It reads proc(5). It sends signals through a pidfd (Linux
// 5.3), so it notices when a pid has been reused.
package process

import (
	"time"

	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "process",
	Doc:  "Lists and signals processes. A process is identified by its pid and its start time, because the kernel reuses pids. The agent, process 1 and kernel threads are never signalled.",
	Methods: []module.Method{
		module.Func("list", "Lists processes.", module.Read, list, module.MethodOptions{}),
		module.Func("tree", "Shows a process and its descendants.", module.Read, tree, module.MethodOptions{}),
		module.Func("memory", "Shows the memory of each program, summed over its processes.", module.Read, memory, module.MethodOptions{}),
		module.Func("kill", "Sends a signal to one process.", module.Destroy, kill, module.MethodOptions{}),
		module.Func("match", "Sends a signal to every process that matches. With dry_run, it only lists them.", module.Destroy, match, module.MethodOptions{}),
	},
}

// Process describes one process.
type Process struct {
	PID         int       `json:"pid" doc:"its pid"`
	Parent      int       `json:"parent" doc:"pid of its parent; 0 if it has none"`
	User        string    `json:"user" doc:"the user that it runs as; the uid if there is no name"`
	State       string    `json:"state" doc:"one letter, as in proc_pid_stat(5): R running, S sleeping, D waiting for a device, Z zombie, T stopped, I idle kernel thread"`
	Name        string    `json:"name" doc:"its name, at most 15 bytes"`
	Command     string    `json:"command,omitempty" doc:"its arguments, separated by spaces, at most 1024 bytes; empty for kernel threads"`
	Started     time.Time `json:"started" doc:"its start time, to about a second"`
	Start       uint64    `json:"start" doc:"its start time in ticks of 10 ms since boot, for process.kill"`
	CPUSeconds  float64   `json:"cpu_seconds" doc:"processor time that it has used"`
	MemoryBytes uint64    `json:"memory_bytes" doc:"resident memory"`
	Threads     int       `json:"threads" doc:"number of threads"`
	Depth       int       `json:"depth,omitempty" doc:"only in process.tree: its depth below the root process"`
}

// Filter is the input of methods that select processes. A process must match every field that is set.
type Filter struct {
	Name    string `json:"name" doc:"only processes whose name matches this glob, with *, ? and [a-z]; a name that the kernel has cut to 15 bytes also matches in full" max:"64"`
	Program string `json:"program" doc:"only processes whose name contains a match of this regular expression (RE2), as in pkill(1)" max:"512"`
	Command string `json:"command" doc:"only processes whose arguments contain a match of this regular expression (RE2)" max:"512"`
	User    string `json:"user" doc:"only processes that run as this user, given by name or uid" max:"256"`
}

type listIn struct {
	Filter
	Sort  string `json:"sort" doc:"the order: by pid, or by memory, processor time or age, highest first" default:"pid" enum:"pid,memory,cpu,age"`
	Limit int    `json:"limit" doc:"maximum number of processes" default:"500" min:"1" max:"2000"`
}

// List is the answer of list and tree.
type List struct {
	Processes []Process `json:"processes" doc:"the processes"`
	Total     int       `json:"total" doc:"number of processes, including those omitted from the list"`
	Warning   string    `json:"warning,omitempty" doc:"set if the list is cut"`
}

type treeIn struct {
	PID   int `json:"pid" doc:"pid of the root process" default:"1" min:"1" max:"4194304"`
	Limit int `json:"limit" doc:"maximum number of processes" default:"500" min:"1" max:"2000"`
}

type killIn struct {
	PID    int           `json:"pid" doc:"pid of the process" required:"true" min:"1" max:"4194304"`
	Start  uint64        `json:"start" doc:"the value of start that process.list shows for the process. The call is then refused if the pid now belongs to another process; 0 skips this check"`
	Signal string        `json:"signal" doc:"the signal" default:"TERM" enum:"TERM,KILL,INT,HUP,QUIT,USR1,USR2,STOP,CONT,ABRT,WINCH"`
	Wait   time.Duration `json:"wait" doc:"how long to wait for the process to exit" default:"0s" min:"0s" max:"10m"`
	DryRun bool          `json:"dry_run" doc:"only show what would change"`
}

// Killed is the answer of kill.
type Killed struct {
	Changed bool    `json:"changed" doc:"whether the signal was sent, or would be"`
	Ended   bool    `json:"ended,omitempty" doc:"whether the process exited while the call waited"`
	Process Process `json:"process" doc:"the process before the signal"`
}

type matchIn struct {
	Filter
	Older  time.Duration `json:"older" doc:"only processes that are at least this old" default:"0s" min:"0s"`
	Signal string        `json:"signal" doc:"the signal" default:"TERM" enum:"TERM,KILL,INT,HUP,QUIT,USR1,USR2,STOP,CONT,ABRT,WINCH"`
	DryRun bool          `json:"dry_run" doc:"only show what would change"`
}

// Matched is the answer of match.
type Matched struct {
	Changed   bool      `json:"changed" doc:"whether a signal was sent, or would be"`
	Signalled int       `json:"signalled" doc:"number of processes that received the signal, or would receive it"`
	Processes []Process `json:"processes" doc:"the signalled processes; the list is truncated if the result would be too large"`
	Problems  []string  `json:"problems,omitempty" doc:"processes that could not be signalled, and why"`
}
