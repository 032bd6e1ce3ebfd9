package notify

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"dominion/api/apipb"
	"dominion/internal/text/lazyregexp"
)

// settingsLine begins the line of a hook's file that holds its settings as JSON.
const settingsLine = "\n# settings: "

// ErrOwnProgram is wrapped by the error about a file that dominion alert add did not write.
var ErrOwnProgram = errors.New("a program of your own")

// ErrDamaged is wrapped by the error about a file of dominion alert add that can send nothing.
var ErrDamaged = errors.New("its settings are corrupt")

// Nothing runs after exec, so whatever follows the settings makes no difference.
var plainScript = lazyregexp.New(`^#!/bin/sh\nexec ('[^'\n]*'|[^\s']+) hook send "\$0"\n# settings: `)

// Script returns the file of a destination. It is a hook that runs program, which must be quoted for a shell.
func (h Hook) Script(program string) []byte {
	return fmt.Appendf(nil, "#!/bin/sh\nexec %s hook send \"$0\"%s%s\n", program, settingsLine, h.encode())
}

// ReadFile returns the destination in a hook's file. plain reports that the script does nothing else, so that the
// overlord can deliver in its place. A script that somebody has added lines to must be run.
func ReadFile(path string) (h Hook, plain bool, err error) {
	own := fmt.Errorf("%s is %w, which this command does not manage", path, ErrOwnProgram)
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // Opening a pipe would block.
		return h, false, own
	}
	f, err := os.Open(path)
	if err != nil {
		return h, false, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 64<<10))
	if err != nil {
		return h, false, err
	}
	switch h, plain, err = parseScript(text); {
	case errors.Is(err, ErrOwnProgram):
		return Hook{}, false, own
	case err != nil:
		return Hook{}, false, fmt.Errorf("%s cannot send alerts: %w; replace it with dominion alert add", path, err)
	}
	return h, plain, nil
}

// DescribeFile describes an event hook. It returns a description even with an error.
func DescribeFile(path string) (*apipb.Destination, error) {
	h, _, err := ReadFile(path)
	if errors.Is(err, ErrDamaged) {
		return &apipb.Destination{Name: filepath.Base(path), File: path, Does: "nothing", Problem: err.Error()}, nil
	}
	if err != nil {
		return &apipb.Destination{Name: filepath.Base(path), File: path, Does: ErrOwnProgram.Error()}, err
	}
	return h.Describe(filepath.Base(path), path), nil
}

func parseScript(text []byte) (h Hook, plain bool, err error) {
	_, settings, _ := bytes.Cut(text, []byte(settingsLine))
	settings, _, _ = bytes.Cut(settings, []byte("\n"))
	if err := json.Unmarshal(settings, &h); err != nil {
		if bytes.Contains(text, []byte(` hook send "$0"`)) {
			return h, false, fmt.Errorf("%w: expected a single line of JSON",
				ErrDamaged) // The error may quote a secret.
		}
		return h, false, ErrOwnProgram
	}
	if err := h.Check(); err != nil {
		return h, false, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return h, plainScript().Match(text), nil
}
