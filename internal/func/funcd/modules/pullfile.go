package modules

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/module"
)

func pullfile() funcd.Module {
	return funcd.Module{
		Name: "pullfile", Version: "0.0.2", APIVersion: "0.0.1", Doc: "Fetches files from URLs.",
		Methods: []funcd.Method{
			{
				Name: "get", Doc: "Fetches a file; returns 0.", Effect: module.Change, Timeout: 30 * time.Minute,
				Args: []funcd.Arg{{Name: "url", Type: "string", Doc: "an https or http URL"}, {
					Name: "outfile",
					Type: "string", Doc: "absolute path",
				}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					a := funcd.Args(args)
					return 0, pull(ctx, env, a.Text(0, ""), a.Text(1, ""))
				},
			},
			{
				Name: "update", Doc: "Fetches files, one after the other; returns 0.", Effect: module.Change, Timeout: 2 * time.Hour,
				Args: []funcd.Arg{{Name: "files", Type: "hash", Doc: "the destination path for each URL"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					files := funcd.Args(args).Map(0)
					if files == nil {
						return nil, funcd.Raise("update expects a struct that maps each URL to a path")
					}
					for _, url := range slices.Sorted(maps.Keys(files)) {
						if err := pull(ctx, env, url, files[url]); err != nil {
							return nil, err
						}
					}
					return 0, nil
				},
			},
		},
	}
}

// pull fetches one file. Func's messages say only which side failed, so the reason is appended.
func pull(ctx context.Context, env *funcd.Env, url, file string) error {
	if dir := path.Dir(file); kindOf(ctx, env, dir) != "directory" {
		return fmt.Errorf("%w: the directory %s does not exist", funcd.Raise("Error opening local file"), dir)
	}
	err := env.Call(ctx, "file.download", map[string]any{"url": url, "path": file}, nil)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %s", funcd.Raise("Error retrieving file"), call.DetailOf(err))
	}
	return err
}
