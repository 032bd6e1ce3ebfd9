package provisiond

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// ran is the outcome of a script.
type ran struct {
	exit   int
	took   time.Duration
	detail string // empty when all went well
}

// scriptDir is a private directory that lasts as long as one script.
type scriptDir struct {
	dir string
	env []string
}

// makeScriptDir writes the files for a script: getfile, its session, and the minion's join file.
func makeScriptDir(self string, s *script, sess session, environ []string) (*scriptDir, error) {
	dir, err := privateDir()
	if err != nil {
		return nil, fmt.Errorf("create a directory for the script: %w", err)
	}
	r := &scriptDir{dir: dir}
	if err := r.fill(self, s, sess, environ); err != nil {
		return nil, errors.Join(fmt.Errorf("create a directory for the script: %w", err), r.remove())
	}
	return r, nil
}

// privateDir prefers memory to a disk, because the directory holds secrets. RUNTIME_DIRECTORY is systemd's
// name for a service's own such folder.
func privateDir() (string, error) {
	if dir, err := os.MkdirTemp(cmp.Or(os.Getenv("RUNTIME_DIRECTORY"), "/run"), "provisiond-"); err == nil {
		return dir, nil
	}
	return os.MkdirTemp("", "provisiond-")
}

func (r *scriptDir) fill(self string, s *script, sess session, environ []string) error {
	bin := filepath.Join(r.dir, "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		return err
	}
	if err := os.Symlink(self, filepath.Join(bin, Unpack)); err != nil {
		return err
	}
	if err := os.Symlink(self, filepath.Join(bin, Getfile)); err != nil {
		return err
	}
	if err := os.Symlink(self, filepath.Join(bin, Name)); err != nil { // for --report
		return err
	}
	b, err := json.Marshal(sess)
	if err != nil {
		return err
	}
	file := filepath.Join(r.dir, "session")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		return err
	}
	path := "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	for _, kv := range environ {
		name, v, _ := strings.Cut(kv, "=")
		switch name {
		case "PATH":
			path = v
		case sessionEnv, joinEnv:
		default:
			r.env = append(r.env, kv)
		}
	}
	r.env = append(r.env, "PATH="+bin+":"+path, sessionEnv+"="+file)
	if s.join != nil {
		file := filepath.Join(r.dir, "join")
		if err := os.WriteFile(file, s.join, 0o600); err != nil {
			return err
		}
		r.env = append(r.env, joinEnv+"="+file)
	}
	return nil
}

func (r *scriptDir) remove() error { return os.RemoveAll(r.dir) }

// run pipes the script to a shell. When ctx ends, the shell gets SIGINT, and SIGKILL 5 s later.
func (r *scriptDir) run(ctx context.Context, shell string, text []byte, out, errs *os.File) ran {
	began := time.Now()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", shell) //nolint:gosec // the shell is the administrator's own word, and running what the overlord sends is the purpose
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = bytes.NewReader(text), out, errs, r.env
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	res := ran{took: time.Since(began)}
	switch state := cmd.ProcessState; {
	case state == nil:
		res.exit, res.detail = 127, fmt.Sprintf("start the shell: %v", err)
	case state.Success():
	default:
		res.exit = state.ExitCode()
		res.detail = "the script ended with status " + fmt.Sprint(res.exit)
		if ws, ok := state.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
			res.exit = 128 + int(ws.Signal())
			res.detail = "the shell was killed: " + ws.Signal().String()
		}
	}
	return res
}
