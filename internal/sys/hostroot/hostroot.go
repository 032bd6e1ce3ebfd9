// Package hostroot lets a test move the default paths, such as that of the overlord's socket, below a directory of its
// own. It is for code that takes no configuration; commands and daemons have a field Root.
package hostroot

import "context"

type key struct{}

// With returns a context in which dir goes before each default path.
func With(ctx context.Context, dir string) context.Context {
	return context.WithValue(ctx, key{}, dir)
}

// Path returns an absolute default path, below the context's directory if it has one.
func Path(ctx context.Context, path string) string {
	dir, _ := ctx.Value(key{}).(string)
	return dir + path
}
