// Package textdiff computes the diffs that methods show when they change a file.
package textdiff

import (
	"bytes"
	"context"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"

	"dominion/call"
	"dominion/module"
)

// Max is the size limit of a diff in an answer, in bytes of JSON.
const Max = 64 << 10

// Unified returns a unified diff, cut to Max, and the number of bytes cut. Both headers show name. The
// diff is empty if the texts are equal, or if one is not UTF-8 or has a zero byte.
func Unified(name string, before, after []byte) (text string, cut uint64) {
	for _, b := range [][]byte{before, after} {
		if !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0 {
			return "", 0
		}
	}
	all := diff.Diff(name, before, name, after)
	if head, rest, found := bytes.Cut(all, []byte{'\n'}); found && bytes.HasPrefix(head, []byte("diff ")) {
		all = rest // drop the "diff" command line
	}
	kept := module.Limit{Max: Max}
	_, _ = kept.Write(all)
	return string(bytes.ToValidUTF8(kept.Bytes(), nil)), kept.Cut()
}

type privateKey struct{}

// WithOrder returns the context for the methods of the order that has this salt.
func WithOrder(ctx context.Context, salt []byte) context.Context {
	if !call.Private(salt) {
		return ctx
	}
	return context.WithValue(ctx, privateKey{}, true)
}

// IsPrivate reports whether a method runs for a private order. It must then show no diff of a file's content: the diff
// would repeat the arguments in the answer, which is stored.
func IsPrivate(ctx context.Context) bool { return ctx.Value(privateKey{}) != nil }
