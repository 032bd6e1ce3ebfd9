package modules

import (
	"context"
	"encoding/base64"

	"dominion/internal/func/funcd"
	"dominion/module"
)

// chunk is the size of the pieces in which files are fetched, in bytes.
const chunk = 60000

func getfile() funcd.Module {
	file := funcd.Arg{Name: "path", Type: "string", Doc: "absolute"}
	return funcd.Module{
		Name: "getfile", Version: "0.0.0", APIVersion: "0.0.0", Doc: "Reads files in chunks.",
		Methods: []funcd.Method{
			{
				Name: "chunkslen", Doc: "Returns the number of 60000-byte chunks in a file, or -1 on failure.",
				Effect: module.Read, Args: []funcd.Arg{file},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					p, err := piece(ctx, env, funcd.Args(args).Text(0, ""), -1, 1) // reading from the end measures files in /proc, too
					if err != nil {
						return failureValue(env, err, -1)
					}
					return number((p.Size + chunk - 1) / chunk), nil
				},
			},
			{
				Name:   "getchunk",
				Doc:    "Returns chunk n of a file as [SHA-1 of the base64 text, base64 text], or [-1, \"\"] on failure.",
				Effect: module.Read,
				Args:   []funcd.Arg{{Name: "n", Type: "int", Min: 0, Doc: "from 0 on"}, file},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					a := funcd.Args(args)
					n, err := a.Int(0, 0)
					if err != nil {
						return nil, err
					}
					if n < 0 || n > 1<<40 {
						return []any{-1, ""}, nil
					}
					p, err := piece(ctx, env, a.Text(1, ""), n*chunk, chunk)
					if err != nil {
						return failureValue(env, err, []any{-1, ""})
					}
					text := base64.StdEncoding.EncodeToString(p.Content)
					return []any{sum([]byte(text)), text}, nil
				},
			},
		},
	}
}

type content struct {
	Content module.Bytes `json:"content"`
	Size    uint64       `json:"size"`
	End     bool         `json:"end"`
}

// piece reads size bytes of a file, or fewer at its end.
func piece(ctx context.Context, env *funcd.Env, name string, offset, size int) (content, error) {
	var all content
	for {
		var p content
		err := env.Call(ctx, "file.read", map[string]any{"path": name, "offset": offset + len(all.Content), "limit": size - len(all.Content)}, &p)
		if err != nil {
			return content{}, err
		}
		all.Content, all.Size, all.End = append(all.Content, p.Content...), p.Size, p.End
		if p.End || len(p.Content) == 0 || len(all.Content) == size { // file.read stops before a partial character
			return all, nil
		}
	}
}
