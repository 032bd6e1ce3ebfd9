package modules

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func portinfo() funcd.Module {
	return funcd.Module{
		Name: "portinfo", Version: "0.0.2", APIVersion: "0.0.1", Doc: "Shows which programs listen on which ports.",
		Methods: []funcd.Method{
			{
				Name:   "listenports",
				Doc:    "Lists the listening ports as [address:port, protocol, command], after a header row.",
				Effect: module.Read,
				Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
					rows, err := listeners(ctx, env)
					out := []any{}
					for _, r := range rows {
						out = append(out, []any{r[0], r[1], xmlrpc.Text(r[2])})
					}
					return out, err
				},
			},
			{
				Name: "inventory", Doc: "Returns the listening ports as one string, with tabs between the columns.",
				Effect: module.Read,
				Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
					rows, err := listeners(ctx, env)
					all := make([]string, len(rows))
					for i, r := range rows {
						all[i] = strings.Join(r[:], "\t")
					}
					return xmlrpc.Text(strings.Join(all, "\n")), err
				},
			},
			{
				Name: "cmdline", Doc: "Returns the arguments of a process.", Effect: module.Read, Args: []funcd.Arg{{Name: "pid", Type: "int", Min: 1}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					pid, err := funcd.Args(args).Int(0, 0)
					if err != nil {
						return nil, err
					}
					text, err := commandOf(ctx, env, pid)
					return xmlrpc.Text(text), err
				},
			},
		},
	}
}

// commandOf returns the command line of a process, or its name if it has none.
func commandOf(ctx context.Context, env *funcd.Env, pid int) (string, error) {
	var found struct {
		Processes []struct{ Name, Command string }
	}
	if err := env.Call(ctx, "process.tree", map[string]any{"pid": pid, "limit": 1}, &found); err != nil {
		return "", err
	}
	if len(found.Processes) == 0 {
		return "", nil
	}
	p := found.Processes[0]
	return cmp.Or(p.Command, p.Name), nil
}

func listeners(ctx context.Context, env *funcd.Env) ([][3]string, error) {
	var found struct {
		Ports []struct {
			Protocol, Address, Program string
			Port, PID                  int
		}
	}
	if err := env.Call(ctx, "network.ports", nil, &found); err != nil {
		return nil, err
	}
	commands := map[int]string{0: "-"} // as netstat shows the kernel's sockets
	var rows [][3]string
	for _, p := range found.Ports {
		if commands[p.PID] == "" {
			text, err := commandOf(ctx, env, p.PID)
			if err != nil {
				text = p.Program // the process has exited
			}
			commands[p.PID] = text
		}
		rows = append(rows, [3]string{fmt.Sprintf("%s:%d", p.Address, p.Port), p.Protocol, commands[p.PID]})
	}
	slices.SortFunc(rows, func(a, b [3]string) int { // tcp comes before udp
		return slices.Compare([]string{a[1], a[0], a[2]}, []string{b[1], b[0], b[2]})
	})
	return slices.Insert(rows, 0, [3]string{"# addr:port", "protocol", "command [args]"}), nil
}
