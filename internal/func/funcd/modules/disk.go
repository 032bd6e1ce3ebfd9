package modules

import (
	"context"
	"strconv"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func disk() funcd.Module {
	return funcd.Module{
		Name: "disk", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows the usage of file systems.",
		Methods: []funcd.Method{{
			Name: "usage", Doc: "Returns {device, fstype, total, used, available, percentage} by mount point, in units of 1024 bytes.", Effect: module.Read,
			Args: []funcd.Arg{{Name: "partition", Type: "string", Optional: true, Doc: "only this device, or the " +
				"one that contains this path"}}, Run: usage,
		}},
	}
}

func usage(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	type filesystem struct {
		Mount, Device, Type string
		Size                uint64 `json:"size_bytes"`
		Used                uint64 `json:"used_bytes"`
		Available           uint64 `json:"available_bytes"`
		Percent             int    `json:"used_percent"`
	}
	var all, one struct{ Filesystems []filesystem }
	if err := env.Call(ctx, "disk.usage", nil, &all); err != nil {
		return nil, err
	}
	if part := funcd.Args(args).Text(0, ""); part != "" {
		for _, f := range all.Filesystems {
			if f.Device == part {
				one.Filesystems = append(one.Filesystems, f)
			}
		}
		if len(one.Filesystems) == 0 {
			if err := env.Call(ctx, "disk.usage", map[string]any{"path": part}, &one); err != nil {
				return nil, err
			}
		}
		all = one
	}
	out := map[string]any{}
	units := func(n uint64) string { return strconv.FormatUint((n+1023)/1024, 10) }
	for _, f := range all.Filesystems {
		point := f.Mount
		if _, ok := xmlrpc.Text(point).(string); !ok { // any user who may mount can choose such a name
			point = strconv.Quote(point)
		}
		out[point] = map[string]any{
			"device": xmlrpc.Text(f.Device), "fstype": f.Type, "total": units(f.Size), "used": units(f.Used), "available": units(f.Available), "percentage": f.Percent,
		}
	}
	return out, nil
}
