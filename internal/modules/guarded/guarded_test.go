//go:build linux

package guarded_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/copy"
	"dominion/internal/modules/file"
	"dominion/internal/modules/guarded"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/work/callargs"
	"dominion/module"
)

type args map[string]any

type result struct {
	callargs.GuardOut
	Changed bool
	Diff    string
	Deleted int
	err     error
}

// machine has the folders etc, for the files, and run, for the traces of commands.
type machine struct {
	t          *testing.T
	dir, state string
	keeper     *guarded.Keeper
	problem    string
	blobs      map[string][]byte
}

func newMachine(t *testing.T, state string) *machine {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	m := &machine{t: t, dir: dir, state: state, blobs: make(map[string][]byte)}
	m.shell("mkdir etc run; echo old >etc/conf; chmod 640 etc/conf; touch -d 2001-02-03 etc/conf")
	_ = unix.Setxattr(dir+"/etc/conf", "user.origin", []byte("test"), 0) // Not every file system has attributes.
	m.start()
	return m
}

// onEachDisk runs a test with the old files kept by hard links, and by copies on another file system.
func onEachDisk(t *testing.T, test func(*testing.T, *machine)) {
	t.Run("one disk", func(t *testing.T) { test(t, newMachine(t, t.TempDir())) })
	t.Run("two disks", func(t *testing.T) {
		other := "/dev/shm"
		if strings.HasPrefix(t.TempDir(), other) {
			other = "/tmp"
		}
		state, err := os.MkdirTemp(other, "guarded") //nolint:usetesting // It must be another file system.
		if err != nil {
			t.Skipf("SKIPPED there is no second file system: %v", err)
		}
		defer os.RemoveAll(state)
		test(t, newMachine(t, state))
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) start() {
	root, err := os.OpenRoot(m.state)
	must(m.t, err)
	m.t.Cleanup(func() { root.Close() })
	m.keeper = guarded.Open(guarded.Options{
		State: root, Log: slog.New(slog.DiscardHandler), Report: func(problem string) { m.problem = problem },
	})
	for _, job := range m.keeper.Recover(m.t.Context()) {
		m.keeper.Forget(job)
	}
}

func (m *machine) shell(line string) string {
	m.t.Helper()
	out, err := exec.CommandContext(m.t.Context(), "sh", "-ec", m.inDir(line)).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

func (m *machine) inDir(line string) string { return "cd " + m.dir + "; " + line }

func (m *machine) want(line, want string) {
	m.t.Helper()
	if got := m.shell(line); got != want {
		m.t.Errorf("%s prints %q; want %q", line, got, want)
	}
}

// describe returns all that an undo must restore.
func (m *machine) describe() string {
	origin := make([]byte, 10)
	n, _ := unix.Getxattr(m.dir+"/etc/conf", "user.origin", origin)
	return string(origin[:max(n, 0)]) + m.shell(`cd etc; find . -mindepth 1 -printf '%p %y %m %U %G %l\n' | sort
		find . -type f -printf '%p %T@ ' -exec cksum {} \; | sort`)
}

func (m *machine) call(method string, in args) result { return m.callIn(m.t.Context(), method, in) }

func (m *machine) callIn(ctx context.Context, method string, in args) (r result) {
	table, err := module.NewTable([]module.Module{file.Module, copy.Module})
	must(m.t, err)
	in = maps.Clone(in)
	if in["path"] == nil {
		in["path"] = m.dir + "/etc/conf"
	}
	for _, key := range []string{"validate", "apply"} {
		if line, ok := in[key].(string); ok {
			in[key] = m.inDir(line)
		}
	}
	text, err := json.Marshal(in)
	must(m.t, err)

	env := &module.Env{
		Keep: func([]byte) error { return nil },
		Blob: func(_ context.Context, digest string, offset int64) (io.ReadCloser, error) {
			if content, ok := m.blobs[digest]; ok {
				return io.NopCloser(bytes.NewReader(content[offset:])), nil
			}
			return nil, call.Errorf(call.NotFound, "no such file")
		},
	}
	run, _ := table.Lookup(method)
	output, err := run.Run(guarded.WithKeeper(ctx, m.keeper), env, text)
	m.keeper.Forget(env.Job)
	_ = json.Unmarshal(output, &r) // Some errors have no output.
	r.err = err
	return r
}

func (m *machine) addBlob(content []byte) *blob.Digest {
	d := blob.Digest(sha256.Sum256(content))
	m.blobs[d.String()] = content
	return &d
}

// copyOf returns the arguments that make etc equal to the folder that a script fills.
func (m *machine) copyOf(script string, more args) args {
	m.shell("rm -rf source; mkdir source; cd source; " + script)
	var manifest blob.Manifest
	source := m.dir + "/source"
	must(m.t, filepath.Walk(source, func(path string, info fs.FileInfo, err error) error {
		must(m.t, err)
		e := blob.Entry{Type: blob.Dir, Mode: uint32(info.Mode().Perm()), Mtime: info.ModTime().UnixNano()}
		e.Path, _ = filepath.Rel(source, path)
		if target, err := os.Readlink(path); err == nil {
			e = blob.Entry{Path: e.Path, Type: blob.Link, Target: target}
		} else if content, err := os.ReadFile(path); err == nil {
			e.Type = blob.File
			e.Size = info.Size()
			e.Digest = m.addBlob(content)
		}
		manifest.Entries = append(manifest.Entries, e)
		return nil
	}))
	text, err := manifest.Append(nil)
	must(m.t, err)

	in := args{"path": m.dir + "/etc", "manifest": m.addBlob(text).String(), "manifest_size": len(text)}
	maps.Copy(in, args{"delete": true, "mode": "source"})
	maps.Copy(in, more)
	return in
}

func (m *machine) wantFailure(r result, undone bool, texts ...string) {
	m.t.Helper()
	if call.CodeOf(r.err) != call.Failed || r.Undone != undone {
		m.t.Errorf("got %+v; want a failure with undone = %v", r, undone)
	}
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(r.err, r.Log), text) {
			m.t.Errorf("got %+v; want it to say %q", r, text)
		}
	}
}

func (m *machine) wantState(want string) {
	m.t.Helper()
	if got := m.describe(); got != want {
		m.t.Errorf("the files are\n%s\nwant\n%s", got, want)
	}
	m.want("find "+m.state+" -mindepth 2", "")
}

const (
	// applyConf notes each content that it sees, and fails for a bad one.
	applyConf = "cat etc/conf >>run/applied; ! grep -q bad etc/conf"

	oldTree = `cd etc; mkdir -p gone/deep to-file to-link; chmod 750 gone; echo 1 | tee gone/deep/f to-file/f to-link/f \
		to-dir same mode file-to-link "$(printf 'odd\377')" >/dev/null; ln -s same link; ln -s gone link-to-dir; ln -s same link-to-file`
	newTree = `mkdir -p new/deep to-dir link-to-dir/deep; echo 1 | tee same mode >/dev/null; chmod 600 mode; chmod 700 new
		echo 2 | tee conf new/deep/f to-dir/f to-file link-to-dir/deep/f link-to-file >/dev/null
		seq 100000 >large; ln -s conf link; ln -s conf file-to-link; ln -s new to-link`
)

func TestEachMethodChecksAppliesAndUndoes(t *testing.T) {
	for method, more := range map[string]args{
		"file.write": {"mode": "0600"}, "file.append": {}, "file.block": {}, "file.replace": {"pattern": "old"},
	} {
		t.Run(method, func(t *testing.T) {
			onEachDisk(t, func(t *testing.T, m *machine) {
				change := func(content, key, line string) result {
					in := args{"content": content + "\n", key: line}
					maps.Copy(in, more)
					return m.call(method, in)
				}
				old := m.describe()

				m.wantFailure(change("bad", "validate", "! grep -H bad %s"), false, "nothing was changed", "etc/conf:bad")
				m.wantState(old)
				m.wantFailure(change("bad", "validate", "! grep bad etc/conf >&2"), true, "exit 1", "bad")
				m.wantState(old)
				m.wantFailure(change("bad", "apply", applyConf), true, "apply failed")
				m.wantState(old)
				m.want("grep -c bad run/applied; tail -1 run/applied", "1\nold\n")

				r := change("good", "validate", "cp %s run/seen; ! grep good etc/conf")
				if r.err != nil || !r.Changed || r.Undone {
					t.Errorf("a good change: %+v", r)
				}
				m.want("cmp run/seen etc/conf; grep -c good etc/conf; ls -A etc", "1\nconf\n")
			})
		})
	}
}

func TestGuardedCopyEqualsAPlainOneAndIsUndoneWholly(t *testing.T) {
	onEachDisk(t, func(t *testing.T, m *machine) {
		m.shell(oldTree)
		old := m.describe()
		in := m.copyOf(newTree, args{"validate": "false"})
		m.wantFailure(m.call("copy.put", in), true)
		m.wantState(old)

		m.shell("cp -a etc saved")
		in["validate"] = "test -f %s"
		checked := m.call("copy.put", in)
		must(t, checked.err)
		got := m.describe()

		m.shell("rm -r etc; mv saved etc")
		delete(in, "validate")
		plain := m.call("copy.put", in)
		must(t, plain.err)
		m.wantState(got)
		if !checked.Changed || checked.Deleted != plain.Deleted {
			t.Errorf("the guarded copy says %+v, and the plain one %+v", checked, plain)
		}
	})
}

func TestUndoRemovesANewFile(t *testing.T) {
	m := newMachine(t, t.TempDir())
	old := m.describe()
	for _, method := range []string{"file.write", "file.append"} {
		m.wantFailure(m.call(method, args{"path": m.dir + "/etc/new", "content": "x", "validate": "false"}), true)
		m.wantState(old)
	}
}

func TestValidatorGetsEachNameAsOneWord(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.shell(`mkdir "etc/a b'; c"`)
	in := m.copyOf(`mkdir "a b'; c"; echo 1 >"a b'; c/f"; echo old >conf`, args{"validate": "cat %s >>run/seen; echo %%s >run/word"})
	must(t, m.call("copy.put", in).err)
	m.want("cat run/seen run/word", "1\nold\n%s\n")
}

func TestValidatorSeesTheSuffixAndModeOfAFile(t *testing.T) {
	m := newMachine(t, t.TempDir())
	validate := "f=%s; case $f in *.sh) $f; stat -c %a $f; esac >>run/seen"
	must(t, m.call("copy.put", m.copyOf("echo 'echo ran' >a.sh; chmod 750 a.sh", args{"validate": validate})).err)
	m.want("cat run/seen; ls -A etc | grep -c dominion || true", "ran\n750\n0\n")
}

func TestUnchangedFileIsValidatedAndNotApplied(t *testing.T) {
	m := newMachine(t, t.TempDir())
	for _, validate := range []string{"! grep old %s", "! grep old etc/conf"} {
		m.wantFailure(m.call("file.write", args{"content": "old\n", "validate": validate}), false, "nothing was changed")
	}
	r := m.call("copy.put", m.copyOf("echo old >conf; chmod 640 conf", args{"apply": applyConf})) // Only the time differs.
	if r.err != nil || r.Changed || len(r.Actions) > 0 {
		t.Errorf("got %+v; want no change", r)
	}
	m.want("ls run", "")
}

func TestDryRunNamesTheActionsAndRunsNothing(t *testing.T) {
	m := newMachine(t, t.TempDir())
	old := m.describe()
	dry := args{"dry_run": true, "diff": true, "validate": "touch run/validated", "apply": applyConf, "must_reconnect": true}
	write := args{"content": "new\n"}
	maps.Copy(write, dry)
	for method, in := range map[string]args{"file.write": write, "copy.put": m.copyOf("echo new >conf", dry)} {
		r := m.call(method, in)
		if r.err != nil || !r.Changed || fmt.Sprint(r.Actions) != "[apply]" || !strings.Contains(r.Diff, "+new") {
			t.Errorf("%s: %+v; want the diff and the action", method, r)
		}
	}
	m.wantState(old)
	m.want("ls run", "")
}

func TestFailedUndoKeepsTheOldFileUntilItIsRepaired(t *testing.T) {
	onEachDisk(t, func(t *testing.T, m *machine) {
		r := m.call("file.write", args{"content": "new\n", "apply": "echo edited >etc/conf; false"})
		m.wantFailure(r, false, "the undo failed", "somebody else has changed it", r.OldFiles)
		m.want("cat etc/conf "+r.OldFiles+"/old/*; stat -c %a "+r.OldFiles, "edited\nold\n700\n")

		m.start()
		if !r.Changed || !strings.Contains(m.problem, m.dir+"/etc/conf") {
			t.Errorf("got %+v, and the problem %q; want a change, and the path", r, m.problem)
		}
		must(t, m.call("file.write", args{"path": m.dir + "/run/other", "content": "x", "apply": "true"}).err)
		must(t, m.call("file.write", args{"content": "edited\n", "validate": "true"}).err)
		if m.problem == "" {
			t.Error("a change of another file, or one without an action, has closed the problem")
		}

		for range 2 { // No file changes, and only the first call has to act.
			must(t, m.call("file.write", args{"content": "edited\n", "apply": applyConf}).err)
		}
		m.want("cat run/applied; find "+m.state+" -mindepth 2", "edited\n")
		if m.problem != "" {
			t.Errorf("the problem %q stays", m.problem)
		}
	})
}

func TestAppendIsUndoneOnlyIfNothingHasFollowed(t *testing.T) {
	m := newMachine(t, t.TempDir())
	r := m.call("file.append", args{"content": "ours\n", "validate": "echo theirs >>etc/conf; false"})
	m.wantFailure(r, false, "the undo failed")
	m.want("cat etc/conf", "old\nours\ntheirs\n")

	must(t, os.RemoveAll(r.OldFiles))
	if m.keeper.Review(); m.problem != "" {
		t.Errorf("the problem %q outlasts its folder", m.problem)
	}
}

func TestEditDuringTheValidationIsNotOverwritten(t *testing.T) {
	m := newMachine(t, t.TempDir())
	r := m.call("file.block", args{"content": "ours", "validate": "echo theirs >>etc/conf; test -s %s"})
	m.wantFailure(r, true, "somebody else has changed it")
	m.want("cat etc/conf", "old\ntheirs\n")
}

func TestUndoOutlastsACancellation(t *testing.T) {
	m := newMachine(t, t.TempDir())
	old := m.describe()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan result)
	go func() {
		done <- m.callIn(ctx, "file.write", args{"content": "bad\n", "apply": applyConf + " || sleep 600"})
	}()
	wait.Until(t, "apply runs", func() bool { return m.shell("cat run/applied 2>/dev/null || :") != "" })
	cancel()

	m.wantFailure(<-done, true)
	m.wantState(old)
	m.want("cat run/applied", "bad\nold\n")
}

func TestDamagedRecordKeepsItsOldFiles(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.shell("cd " + m.state + "; mkdir -p guarded/x/old; echo '{' >guarded/x/begun; echo kept >guarded/x/old/0-conf")
	m.start()
	m.want("cat "+m.state+"/guarded/x/old/*", "kept\n")
	if !strings.Contains(m.problem, "guarded/x") {
		t.Errorf("the problem is %q; want it to name the folder", m.problem)
	}
	must(t, m.call("file.write", args{"content": "new\n", "apply": applyConf}).err)
}

func TestValidatorSeesTheSuffixOfAFileInANewDirectory(t *testing.T) {
	m := newMachine(t, t.TempDir())
	old := m.describe()
	const validate = "case %s in *.json) stat -c %a %s >run/mode; grep -q good %s;; esac"
	r := m.call("copy.put", m.copyOf("mkdir -p new/deep; echo bad >new/deep/a.json", args{"validate": validate}))
	m.wantFailure(r, false, "nothing was changed")
	m.wantState(old)
	m.want("cat run/mode", "600\n")
}

func TestNameThatQuotesWouldExposeIsRefused(t *testing.T) {
	m := newMachine(t, t.TempDir())
	for _, validate := range []string{"test -f '%s'", `test -f "%s"`, "sh -c 'test -f %s'", "echo `cat %s`"} {
		in := args{"path": m.dir + "/etc/x.$(touch ran)", "content": validate, "validate": validate}
		m.wantFailure(m.call("file.write", in), false, "remove those quotes")
		delete(in, "path")
		must(t, m.call("file.write", in).err)
	}
	m.want("ls . etc | grep -c ran || :", "0\n")
	must(t, m.call("file.write", args{"path": m.dir + "/etc/a b", "content": "x", "validate": "grep 'x' %s"}).err)
}

func TestUndoLeavesAndNamesADirectoryThatAnActionHasFilled(t *testing.T) {
	m := newMachine(t, t.TempDir())
	const apply = "[ ! -e etc/pkg/a.py ] || { mkdir etc/pkg/__pycache__; false; }"
	r := m.call("copy.put", m.copyOf("mkdir pkg; touch pkg/a.py", args{"apply": apply}))
	m.wantFailure(r, true)
	m.want("ls etc/pkg; cat etc/conf", "__pycache__\nold\n")
	if fmt.Sprint(r.LeftBehind) != "["+m.dir+"/etc/pkg]" {
		t.Errorf("the result names %q", r.LeftBehind)
	}
}

func TestActionsRebuildWhatDependsOnTheTimeOfAFile(t *testing.T) {
	onEachDisk(t, func(t *testing.T, m *machine) {
		// The kernel's clock for files is coarse, so each build waits for its next tick.
		const build = "if [ etc/conf -nt run/db ]; then cp etc/conf run/db; sleep 0.02; fi; ! grep -q bad run/db"
		m.shell("cp etc/conf run/db; touch -d 2020-01-01 run/db")
		old := m.describe()
		m.wantFailure(m.call("copy.put", m.copyOf("echo bad >conf; touch -d 2002-01-01 conf", args{"apply": build})), true)
		m.wantState(old)
		m.want("cat run/db", "old\n")

		must(t, m.call("copy.put", m.copyOf("echo good >conf; touch -d 2002-01-01 conf", args{"apply": build})).err)
		m.want("cat run/db; date -r etc/conf +%Y", "good\n2002\n")
	})
}

func TestMustReconnectWithoutAnActionIsRefused(t *testing.T) {
	m := newMachine(t, t.TempDir())
	old := m.describe()
	m.wantFailure(m.call("file.write", args{"content": "new", "must_reconnect": true}), false, "tests nothing")
	m.wantState(old)
}
