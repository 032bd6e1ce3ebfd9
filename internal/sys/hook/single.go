package hook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Dir returns the directory of a point.
func (r *Runner) Dir(point string) string { return filepath.Join(r.dir, point) }

// Check returns the reason why a file of a point would not be run, or nil.
func (r *Runner) Check(point, name string) error {
	if _, err := r.safe(r.Dir(point)); err != nil {
		return fmt.Errorf("hooks cannot run: %w", err)
	}
	file := filepath.Join(r.Dir(point), name)
	if _, err := os.Lstat(file); err != nil {
		return err
	}
	if why := problemOf(file); why != "" {
		return errors.New(why)
	}
	if !Counts(name) || !runs(file) {
		return fmt.Errorf("%s is disabled by its file name, or is not executable", file)
	}
	return nil
}

// RunOne is Run for one file of a point. A program that cannot be started is an error.
func (r *Runner) RunOne(ctx context.Context, point, name string, args, env []string, input []byte) error {
	if err := r.Check(point, name); err != nil {
		return err
	}
	ctx, stop, env := r.prepare(ctx, point, env)
	defer stop()
	_, err := r.runProgram(ctx, filepath.Join(r.Dir(point), name), args, env, input)
	return err
}
