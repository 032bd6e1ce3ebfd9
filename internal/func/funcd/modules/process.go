package modules

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func processModule() funcd.Module {
	memory := func(name string) funcd.Method {
		return funcd.Method{Name: name, Doc: "Returns the memory of programs: [private, shared, total, \"name (count)\"], and the sum.", Effect: module.Read, Run: usedMemory}
	}
	return funcd.Module{
		Name: "process", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Lists and kills processes.",
		Methods: []funcd.Method{
			{
				Name:   "info",
				Doc:    "Runs ps as the user nobody. Returns the fields of each line, followed by an empty list.",
				Effect: module.Read,
				Args:   []funcd.Arg{{Name: "flags", Type: "string", Optional: true, Default: "-auxh"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					return processes(ctx, env, funcd.Args(args).Text(0, "-auxh"))
				},
			},
			memory("mem"), memory("memory"),
			{
				Name: "kill", Doc: "Sends a signal to a process; returns 0, or 1 on failure.", Effect: module.Destroy,
				Args: []funcd.Arg{{Name: "pid", Type: "string"}, {Name: "signal", Type: "string", Optional: true, Default: "TERM"}}, Run: kill,
			},
			{
				Name: "pkill",
				Doc: "Signals the processes whose names match a regular expression; returns 0, 1 if none match, or 2 " +
					"after an error.",
				Effect: module.Destroy,
				Args:   []funcd.Arg{{Name: "name", Type: "string"}, {Name: "level", Type: "string", Optional: true, Default: "", Doc: "the signal: -9, -HUP"}}, Run: killByName,
			},
			{
				Name: "loadavg", Doc: "Returns the fields of /proc/loadavg.", Effect: module.Read,
				Run: func(context.Context, *funcd.Env, []any) (any, error) {
					b, err := os.ReadFile("/proc/loadavg")
					return wordsOf(string(b)), err
				},
			},
			{
				Name: "grep", Doc: "Searches the results of process.info and process.mem for a word.",
				Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}}, Run: grepProcesses,
			},
		},
	}
}

func wordsOf(line string) []any {
	out := []any{}
	for word := range strings.FieldsSeq(line) {
		out = append(out, xmlrpc.Text(word))
	}
	return out
}

// processes returns the output of ps. It runs in the group root, which sees all processes despite hidepid.
func processes(ctx context.Context, env *funcd.Env, flags string) ([]any, error) {
	stdout, stderr, _, err := program(ctx, env, nobody(0), "ps", strings.Fields(flags)...)
	if err != nil {
		return nil, err
	}
	if stderr != "" && !strings.HasPrefix(stderr, "Warning") {
		first, _, _ := strings.Cut(strings.TrimSpace(stderr), "\n")
		return nil, funcd.Raise("%s", first)
	}
	out := []any{}
	for line := range strings.SplitSeq(stdout, "\n") {
		out = append(out, wordsOf(line))
	}
	return out, nil
}

func usedMemory(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
	rows, err := memoryRows(ctx, env)
	return rows, err
}

func memoryRows(ctx context.Context, env *funcd.Env) ([]any, error) {
	var m struct {
		Programs []struct {
			Name      string
			Processes int
			Private   uint64 `json:"private_bytes"`
			Shared    uint64 `json:"shared_bytes"`
			Total     uint64 `json:"total_bytes"`
		}
		Total uint64 `json:"total_bytes"`
	}
	if err := env.Call(ctx, "process.memory", map[string]any{"limit": 2000}, &m); err != nil {
		return nil, err
	}
	out := []any{}
	for _, p := range slices.Backward(m.Programs) { // the smallest first
		name := p.Name
		if p.Processes > 1 {
			name += fmt.Sprintf(" (%d)", p.Processes)
		}
		out = append(out, []any{human(p.Private), human(p.Shared), human(p.Total), xmlrpc.Text(name)})
	}
	return append(out, []any{"", "", "", human(m.Total)}), nil
}

// human writes a size with at most three digits before the point: "39.4 MiB".
func human(n uint64) string {
	size, unit := float64(n)/1024, 0
	for ; size >= 1000 && unit < 3; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGT"[unit])
}

func kill(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	pid, err := strconv.Atoi(strings.TrimSpace(a.Text(0, "")))
	if err != nil {
		return failureValue(env, call.Errorf(call.Invalid, "%q is not a valid process id", a.Text(0, "")), 1)
	}
	if pid <= 0 {
		return nil, funcd.Raise("Killing pid group %d not permitted", -pid)
	}
	signal := signalName(a.Text(1, "TERM"))
	fields := map[string]any{"pid": pid, "signal": signal}
	if signal == "0" { // only checks that it exists
		fields = map[string]any{"pid": pid, "dry_run": true}
	}
	if err := env.Call(ctx, "process.kill", fields, nil); err != nil {
		return failureValue(env, err, 1)
	}
	return 0, nil
}

func killByName(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	fields := map[string]any{"program": a.Text(0, "")}
	if level := a.Text(1, ""); strings.TrimSpace(level) != "" {
		fields["signal"] = signalName(level)
	}
	var out struct{ Signalled int }
	err := env.Call(ctx, "process.match", fields, &out)
	switch {
	case out.Signalled > 0:
		return 0, nil
	case err != nil:
		return failureValue(env, err, 2)
	}
	return 1, nil
}

// signalName normalises the forms that kill accepts: -9, KILL, SIGKILL.
func signalName(s string) string {
	s = strings.TrimPrefix(strings.TrimSpace(s), "-")
	if n, err := strconv.Atoi(s); err == nil && n > 0 {
		s = unix.SignalName(syscall.Signal(n))
	}
	return strings.TrimPrefix(strings.ToUpper(s), "SIG")
}

func grepProcesses(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	info, err := processes(ctx, env, "-auxh")
	if err != nil {
		return nil, err
	}
	for i, line := range info {
		words := make([]string, len(line.([]any)))
		for j, w := range line.([]any) {
			words[j] = fmt.Sprint(w)
		}
		info[i] = xmlrpc.Text(strings.Join(words, " "))
	}
	mem, err := memoryRows(ctx, env)
	if err != nil {
		return nil, err
	}
	return grepped(funcd.Args(args).Text(0, ""), "process", map[string][]any{"info": info, "mem": mem}), nil
}
