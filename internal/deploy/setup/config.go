// Package setup turns a daemon into a service. It writes the configuration, installs the program and its
// unit, and starts the unit. Each step leaves existing work alone.
package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"dominion/internal/sys/place"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/packaging"
)

// Key is a key that a configuration should have.
type Key struct {
	Name    string
	Value   any    // a string, a list of strings or a bool; "": skip this key
	Yield   bool   // a different value in the file wins; otherwise it is an error
	Replace bool   // overwrite a different value in the file
	Advice  string // This next step ends the error about a different value. Empty means to edit the file.
	Remove  bool   // turn the key into a comment, whatever Value is
}

// Config is a configuration file with the missing keys added.
type Config[T any] struct {
	Value   T    // what the daemon will read
	Changed bool // Save has something to write

	path string
	text []byte
}

// Configure adds keys to the text of the file at path, or to the sample of that name if the file is
// missing. It writes nothing.
func Configure[T any](path string, keys ...Key) (*Config[T], error) {
	old, err := place.ReadFile(path, config.MaxSize)
	text := old
	if _, missing := os.Lstat(path); errors.Is(missing, fs.ErrNotExist) {
		text, err = packaging.Files.ReadFile("etc/" + filepath.Base(path))
	}
	if err != nil {
		return nil, err
	}
	if _, err := config.Parse[T](path, text); err != nil {
		return nil, err
	}
	if bytes.IndexByte(text, 0) >= 0 { // UTF-16; keys are added as UTF-8
		text, _ = input.Text(text) // Parse has passed it
		old = text
	}
	var has map[string]yaml.Node
	if err := yaml.Unmarshal(text, &has); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	for _, k := range keys {
		switch node, there := has[k.Name]; {
		case k.Remove:
			text = withoutKey(text, k.Name)
		case k.Value == "", there && (k.Yield || k.Value == node.Value):
		case there && k.Replace:
			if text, err = withKey(withoutKey(text, k.Name), k); err != nil {
				return nil, err
			}
		case there:
			return nil, fmt.Errorf("%s:%d already sets %s to a different value, and setup does not overwrite "+
				"settings; %s",
				path, node.Line, k.Name, cmp.Or(k.Advice, "change it in that file"))
		default:
			if text, err = withKey(text, k); err != nil {
				return nil, err
			}
		}
	}
	c := &Config[T]{Changed: !bytes.Equal(old, text), path: path, text: text}
	if c.Value, err = config.Parse[T](path, text); err != nil {
		return nil, fmt.Errorf("cannot add keys to %s; put each key on its own line: %w", path, err)
	}
	return c, nil
}

// withoutKey turns the line of a key into a comment.
func withoutKey(text []byte, name string) []byte {
	return regexp.MustCompile(`(?m)^`+name+`: `).ReplaceAll(text, []byte("#$0"))
}

// withKey replaces the sample's commented-out line for a key, or appends the key.
func withKey(text []byte, k Key) ([]byte, error) {
	line, err := yaml.Marshal(map[string]any{k.Name: k.Value})
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", k.Name, err)
	}
	if at := regexp.MustCompile(`(?m)^#` + k.Name + `: .*\n`).FindIndex(text); at != nil {
		return slices.Concat(text[:at[0]], line, text[at[1]:]), nil
	}
	return slices.Concat(text, []byte("\n"), line), nil
}

// Save writes the file if it has changed, and reports that through did. An existing file keeps its mode
// and owner.
func (c *Config[T]) Save(did func(format string, args ...any)) error {
	if !c.Changed {
		return nil
	}
	if err := write(c.path, c.text, place.As{}); err != nil {
		return err
	}
	did("wrote %s", c.path)
	return nil
}

// WriteSecret writes one line to a file that only its owner can read.
func WriteSecret(path, secret string) error {
	return write(path, []byte(secret+"\n"), place.As{Mode: new(fs.FileMode(0o600)), Fresh: true})
}

func write(path string, content []byte, as place.As) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if err := place.MkdirAll(filepath.Dir(path), 0o755); err != nil { // Everybody reads /etc and /usr.
		return err
	}
	return place.WriteFile(path, content, as)
}
