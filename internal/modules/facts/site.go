package facts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/singleflight"

	"dominion/internal/machine/label"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/hook"
	"dominion/internal/sys/process"
	"dominion/internal/text/input"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
)

// DefaultDir holds the files and programs of a site's own facts.
const DefaultDir = "/etc/dominion/facts.d"

// The limits of a site's facts.
const (
	maxSiteFacts = 64
	maxFactBytes = 16 << 10
	maxSiteBytes = 64 << 10 // It counts the JSON of all facts.
	maxFactDepth = 8
	// SiteTimeout is the time that each program has.
	SiteTimeout = 10 * time.Second
)

// Site reads a site's own facts. It is safe for concurrent use.
type Site struct {
	Dir     string        // It is required, and need not exist.
	Timeout time.Duration // It is required.

	running singleflight.Group // A program that cannot even be killed is not started a second time.
}

// siteFact is what one file gave.
type siteFact struct {
	file, name string
	value      json.RawMessage
	err        error
}

// Read returns a fact for each file of the directory, and a line about each file that gave none. The programs run at
// the same time.
func (s *Site) Read(ctx context.Context) (values map[string]json.RawMessage, problems []string) {
	all, err := s.list()
	if err != nil {
		problems = append(problems, fmt.Sprintf("%s: %v", s.Dir, err))
	}
	var wg sync.WaitGroup
	for i := range all {
		if f := &all[i]; f.err == nil {
			wg.Go(func() { f.value, f.err = s.await(ctx, f.file) })
		}
	}
	wg.Wait()
	// The smallest come first, so that a large fact displaces no other.
	slices.SortStableFunc(all, func(a, b siteFact) int { return len(a.value) - len(b.value) })
	values, size := make(map[string]json.RawMessage), 0
	for _, f := range all {
		if size += len(f.value); f.err == nil && size > maxSiteBytes {
			f.err = fmt.Errorf("this fact would bring the total size of custom facts above the limit of %d KiB",
				maxSiteBytes>>10)
		}
		if f.err == nil {
			values[f.name] = f.value
		} else {
			problems = append(problems, truncate.Line(mask.Text(fmt.Sprintf("%s: %v", f.file, f.err)), maxText))
		}
	}
	return values, problems
}

// list names a fact after each file. With an error it may still return some.
func (s *Site) list() (all []siteFact, err error) {
	entries, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fileop.Cause(err)
	}
	for _, e := range entries {
		isCopy := slices.Contains([]string{".bak", ".old", ".orig", ".save", ".disabled"}, filepath.Ext(e.Name()))
		if !hook.Counts(e.Name()) || isCopy || e.IsDir() {
			continue
		}
		if len(all) == maxSiteFacts {
			return all, fmt.Errorf("only the first %d files are read", maxSiteFacts)
		}
		f := siteFact{file: filepath.Join(s.Dir, e.Name()), name: strings.TrimSuffix(e.Name(), filepath.Ext(e.Name()))}
		f.err = label.CheckKey(f.name)
		if at := slices.IndexFunc(all, func(o siteFact) bool { return o.name == f.name }); at >= 0 {
			f.err = fmt.Errorf("this fact is already defined by %s", filepath.Base(all[at].file))
		}
		all = append(all, f)
	}
	return all, nil
}

// await waits for one fact. Its reading may outlast the wait, as it does on a dead mount.
func (s *Site) await(ctx context.Context, file string) (json.RawMessage, error) {
	late := fmt.Errorf("it did not finish within %s", s.Timeout)
	done := s.running.DoChan(file, func() (any, error) {
		own, stop := context.WithTimeoutCause(context.WithoutCancel(ctx), s.Timeout, late)
		defer stop()
		text, err := readOrRun(own, file)
		if own.Err() != nil {
			return nil, late
		} else if err != nil {
			return nil, err
		}
		return parseFact(text, filepath.Ext(file))
	})
	select {
	case r := <-done:
		value, _ := r.Val.(json.RawMessage) // There is none after an error.
		return value, r.Err
	case <-time.After(s.Timeout):
		return nil, late
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func readOrRun(ctx context.Context, file string) ([]byte, error) {
	info, err := process.SafeSource(file)
	if err != nil {
		return nil, err
	}
	if info.Mode()&0o111 != 0 {
		c := process.Tool(nil, file)
		c.KeepStdout, c.Whole = maxSiteBytes, true
		return process.System.Output(ctx, c)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, fileop.Cause(err)
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFactBytes+1))
}

// parseFact turns the content of a file, or the output of a program, into JSON.
func parseFact(text []byte, extension string) (json.RawMessage, error) {
	if len(text) > maxFactBytes {
		return nil, fmt.Errorf("the fact is larger than %d KiB", maxFactBytes>>10)
	}
	text, err := input.Text(text)
	switch text = bytes.TrimSpace(text); {
	case err != nil:
		return nil, err
	case !utf8.Valid(text):
		return nil, errors.New("the fact is not valid UTF-8")
	case bytes.HasPrefix(text, []byte("#!")): // Its source may hold a password.
		return nil, errors.New("the file looks like a script, but is not executable; run chmod +x on it")
	case extension == ".yaml" || extension == ".yml":
		return nil, errors.New("YAML is not supported; use JSON or plain text")
	case extension != ".json" && !bytes.HasPrefix(text, []byte("{")):
		return json.Marshal(string(text))
	}
	if err := input.CheckJSON(text); err != nil {
		return nil, err
	}
	var value any
	if err := json.Unmarshal(text, &value); err != nil { // Such a number would spoil the other facts for conditions.
		return nil, errors.New("the fact contains a number that is too large")
	}
	if value == nil || depthOf(value) > maxFactDepth {
		return nil, fmt.Errorf("the fact is null, or is nested more than %d levels deep", maxFactDepth)
	}
	return json.Marshal(json.RawMessage(text))
}

func depthOf(value any) (depth int) {
	switch value := value.(type) {
	case []any:
		for _, v := range value {
			depth = max(depth, depthOf(v)+1)
		}
	case map[string]any:
		for _, v := range value {
			depth = max(depth, depthOf(v)+1)
		}
	}
	return depth
}
