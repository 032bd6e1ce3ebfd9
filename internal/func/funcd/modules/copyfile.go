package modules

import (
	"context"
	"crypto/sha1" //nolint:gosec // what Func's programs compare with
	"encoding/hex"
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/sys/place"
	"dominion/module"
)

func copyfile() funcd.Module {
	file := funcd.Arg{Name: "path", Type: "string", Doc: "absolute"}
	data := funcd.Arg{Name: "data", Type: "string", Doc: "the content, as an XML-RPC Binary value"}
	dress := func(mode, id any) []funcd.Arg {
		return []funcd.Arg{
			{Name: "mode", Type: "int", Optional: true, Default: mode, Doc: "a string such as 0644 is read as octal"},
			{Name: "uid", Type: "int", Optional: true, Default: id},
			{Name: "gid", Type: "int", Optional: true, Default: id},
		}
	}
	return funcd.Module{
		Name: "copyfile", Version: "0.0.1", APIVersion: "0.0.2", Doc: "Writes files.",
		Methods: []funcd.Method{
			{
				Name: "checksum", Doc: "Returns the SHA-1 of a file, or of the argument if no such file exists.", Effect: module.Read,
				Args: []funcd.Arg{{Name: "thing", Type: "string"}}, Run: checksum,
			},
			{
				Name:   "open",
				Doc:    "Creates an empty file and its parent directories; returns its path, or -1 on failure.",
				Effect: module.Change,
				Args:   append([]funcd.Arg{file}, dress(nil, -1)...), Run: openFile,
			},
			{
				Name: "append", Doc: "Appends to a file; returns 1, or -1 on failure.",
				Effect: module.Change, Secret: true,
				Args: []funcd.Arg{file, data}, Run: appendFile,
			},
			{
				Name: "copyfile",
				Doc: "Writes a file, and keeps the old one as PATH.DATE@TIME~. Returns 1 if it wrote the file, 0 if " +
					"the file already had that content, or -1 on failure.",
				Effect: module.Change, Secret: true,
				Args: append(append([]funcd.Arg{file, data}, dress(0o644, 0)...), funcd.Arg{Name: "force", Type: "boolean", Optional: true, Doc: "write it even if the content is the same"}),
				Run:  writeFile,
			},
		},
	}
}

func checksum(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	thing := funcd.Args(args).Bytes(0)
	if digest, err := fileSum(ctx, env, string(thing)); digest != "" || err != nil {
		return digest, err
	}
	return sum(thing), nil
}

func sum(b []byte) string {
	h := sha1.Sum(b) //nolint:gosec // see above
	return hex.EncodeToString(h[:])
}

// kindOf returns the kind of a path (file, directory …), or "" if it does not exist.
func kindOf(ctx context.Context, env *funcd.Env, name string) string {
	var is struct {
		Info struct {
			Kind string `json:"kind"`
		} `json:"info"`
	}
	if !strings.HasPrefix(name, "/") || env.Call(ctx, "file.stat", map[string]any{"path": name, "follow": true}, &is) != nil {
		return ""
	}
	return is.Info.Kind
}

// fileSum returns the SHA-1 of a file; empty when there is none.
func fileSum(ctx context.Context, env *funcd.Env, name string) (string, error) {
	if kindOf(ctx, env, name) == "" {
		return "", nil
	}
	var out struct {
		Digest string `json:"digest"`
	}
	err := env.Call(ctx, "file.checksum", map[string]any{"path": name, "algorithm": "sha1"}, &out)
	return out.Digest, err
}

func openFile(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	fields, err := access(a[1:], "", -1)
	if err != nil {
		return nil, err
	}
	if err := put(ctx, env, a.Text(0, ""), []byte{}, fields); err != nil {
		return failureValue(env, err, -1)
	}
	return a.Text(0, ""), nil
}

func appendFile(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	name := a.Text(0, "")
	if _, err := os.Stat(name); err != nil { // Func does not create the file.
		return failureValue(env, call.Errorf(call.Failed, "%v", err), -1)
	}
	err := env.Call(ctx, "file.append", map[string]any{"path": name, "exact": true, "content": module.Bytes(a.Bytes(1))}, nil)
	if err != nil {
		return failureValue(env, err, -1)
	}
	return 1, nil
}

func writeFile(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	name, data := a.Text(0, ""), a.Bytes(1)
	fields, err := access(a[2:], "0644", 0)
	if err != nil {
		return nil, err
	}

	// One lock covers the comparison, the backup and the write.
	unlock, err := place.Lock(ctx, name, place.Follow)
	if err != nil {
		return failureValue(env, err, -1)
	}
	defer unlock()

	old, err := fileSum(ctx, env, name)
	if err != nil {
		return failureValue(env, err, -1)
	}
	if old == sum(data) && !a.Bool(5, false) {
		return 0, nil
	}
	if old != "" {
		// The hard link keeps the old content when the new file replaces it.
		backup := name + time.Now().Format(".2006-01-02@15:04~")
		if err := env.Call(ctx, "file.link", map[string]any{"path": backup, "target": name, "hard": true, "replace": true}, nil); err != nil {
			return failureValue(env, err, -1)
		}
	}
	if err := put(ctx, env, name, data, fields); err != nil {
		return failureValue(env, err, -1)
	}
	return 1, nil
}

// put writes a file and creates its parent directories. fields holds its mode and owner.
func put(ctx context.Context, env *funcd.Env, name string, data []byte, fields map[string]any) error {
	if dir := path.Dir(name); kindOf(ctx, env, dir) == "" {
		if err := env.Call(ctx, "file.mkdir", map[string]any{"path": dir, "parents": true}, nil); err != nil {
			return err
		}
	}
	fields["path"], fields["content"] = name, module.Bytes(data)
	return env.Call(ctx, "file.write", fields, nil)
}

// access reads mode, uid and gid for file.write. -1 leaves an id unchanged.
func access(a funcd.Args, mode string, id int) (map[string]any, error) {
	out := map[string]any{"mode": mode}
	if a.Has(0) {
		out["mode"] = octal(a[0], a.Text(0, ""))
	}
	for i, field := range []string{"owner", "group"} {
		n, err := a.Int(1+i, id)
		if err != nil {
			return nil, err
		}
		if n >= 0 {
			out[field] = strconv.Itoa(n)
		}
	}
	return out, nil
}

// octal returns a mode as octal digits. An int holds the bits, as for os.chmod.
func octal(v any, text string) string {
	if bits, ok := v.(int); ok {
		return fmt.Sprintf("%04o", bits&0o7777)
	}
	return strings.TrimPrefix(text, "0o")
}
