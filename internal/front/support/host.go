package support

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/sys/diskfree"
	"dominion/internal/trust/pki"
)

const (
	maxRead    = 16 << 20 // maxRead limits the bytes of a file, or of a program's output.
	maxEntries = 200      // maxEntries limits the files that are listed of a directory.

	overlordUnit = "dominion-overlord.service"
	minionUnit   = "dominion-minion.service"
)

func listHostSources(s Sources) []source {
	return []source{
		{"host.txt", func(context.Context) ([]byte, error) { return describeHost(s.Version), nil }},
		{"state.txt", func(context.Context) ([]byte, error) { return describeStates(s.State, s.Root) }},
		{"services.txt", describeServices},
		{"overlord.yaml", func(context.Context) ([]byte, error) { return readConfig(s.Root + settings.DefaultConfig) }},
		{"minion.yaml", func(context.Context) ([]byte, error) { return readConfig(s.Root + minion.DefaultConfig) }},
		{"overlord.log", func(ctx context.Context) ([]byte, error) { return readJournal(ctx, overlordUnit) }},
		{"minion.log", func(ctx context.Context) ([]byte, error) { return readJournal(ctx, minionUnit) }},
	}
}

func describeHost(version string) []byte {
	name, _ := os.Hostname() // Each of these may be missing.
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	release, _ := os.ReadFile("/etc/os-release")
	_, system, _ := strings.Cut(string(release), "PRETTY_NAME=")
	system, _, _ = strings.Cut(system, "\n")

	return fmt.Appendf(nil, "host: %s\ntime: %s\nprogram: %s (%s, %s/%s)\nsystem: %s\nkernel: %s\ncpus: %d\nuid: %d\n",
		name, time.Now().Format(time.RFC3339), version, runtime.Version(), runtime.GOOS, runtime.GOARCH,
		strings.Trim(system, `"`), bytes.TrimSpace(kernel), runtime.NumCPU(), os.Geteuid())
}

// describeStates describes the given state directory, or else those of both daemons.
func describeStates(given, root string) ([]byte, error) {
	dirs := []string{given}
	if given == "" {
		overlord, _ := settings.LoadConfig(root + settings.DefaultConfig) // readConfig reports the errors.
		agent, _ := minion.LoadConfig(root + minion.DefaultConfig)
		dirs = []string{
			cmp.Or(overlord.State, root+settings.DefaultState), cmp.Or(agent.State, root+minion.DefaultState),
		}
	}

	var out bytes.Buffer
	var failures []error
	for _, dir := range dirs {
		if err := describeState(&out, dir); err != nil {
			failures = append(failures, err)
			fmt.Fprintf(&out, "%s: %s\n\n", dir, keepPhrases(err.Error()))
		}
	}
	if len(failures) == len(dirs) {
		return nil, failures[len(failures)-1]
	}
	return out.Bytes(), nil
}

// describeState writes the free space, the files' names and sizes, and the dates of the certificates.
func describeState(out *bytes.Buffer, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	free, total, _ := diskfree.Of(dir)
	fmt.Fprintf(out, "%s: %d of %d MiB are free\n", dir, free>>20, total>>20)
	for _, e := range entries[:min(len(entries), maxEntries)] {
		if info, err := e.Info(); err == nil { // The daemon may have deleted it.
			changed := info.ModTime().UTC().Format(time.RFC3339)
			fmt.Fprintf(out, "  %s %10d %s %s\n", info.Mode(), info.Size(), changed, keepPlain(e.Name()))
		}
	}

	for _, folder := range []string{".", "ca", "certs"} {
		files, _ := os.ReadDir(filepath.Join(dir, folder)) // Each daemon has only one of the two below.
		for _, f := range files[:min(len(files), maxEntries)] {
			if name := filepath.Join(folder, f.Name()); filepath.Ext(name) == ".crt" {
				fmt.Fprintf(out, "  %s: %s\n", keepPlain(name), describeCert(filepath.Join(dir, name)))
			}
		}
	}
	out.WriteString("\n")
	return nil
}

func describeCert(path string) string {
	content, err := readEnd(path)
	if err != nil {
		return keepPhrases(err.Error())
	}
	certs, err := pki.ParseCerts(content)
	if err != nil {
		return "not an X.509 certificate"
	}
	return fmt.Sprintf("%q, valid from %s to %s, key %s", certs[0].Subject.CommonName,
		certs[0].NotBefore.Format(time.RFC3339), certs[0].NotAfter.Format(time.RFC3339), pki.FingerprintOf(certs[0]))
}

// describeServices leaves out the units' command lines and environments.
func describeServices(ctx context.Context) ([]byte, error) {
	const properties = "Id,LoadState,UnitFileState,ActiveState,SubState,Result,NRestarts,ExecMainStatus," +
		"ExecMainStartTimestamp,MemoryCurrent,TasksCurrent"
	return runProgram(ctx, "systemctl", "show", "--property="+properties, overlordUnit, minionUnit)
}

// runProgram returns the end of a program's output.
func runProgram(ctx context.Context, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...) //nolint:gosec // The callers give constants.
	var out lastBytes
	cmd.Stdout, cmd.WaitDelay = &out, time.Second
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("run %s: %w", name, err)
	}
	return out.kept, nil
}

// lastBytes keeps at least the last half of maxRead bytes, and at most maxRead.
type lastBytes struct{ kept []byte }

// Write implements io.Writer.
func (l *lastBytes) Write(p []byte) (int, error) {
	l.kept = append(l.kept, p...)
	if len(l.kept) > maxRead {
		l.kept = slices.Delete(l.kept, 0, len(l.kept)-maxRead/2)
	}
	return len(p), nil
}

// readEnd returns the last maxRead bytes of a regular file.
func readEnd(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("not a regular file")
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxRead), maxRead))
}
