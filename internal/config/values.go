package config

import (
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"
)

// Duration is a time.Duration written as "30s" or "5m".
type Duration time.Duration

// UnmarshalYAML implements yaml.Unmarshaler.
func (d *Duration) UnmarshalYAML(n *yaml.Node) error {
	v, err := time.ParseDuration(n.Value)
	if err != nil || v < 0 {
		return fmt.Errorf("line %d: %q is not a duration such as 30s", n.Line, n.Value)
	}
	*d = Duration(v)
	return nil
}

// Text is a string with its line number, for later validation.
type Text struct {
	Value string
	Line  int // zero: not from a file
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (t *Text) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode || n.Tag == "!!null" {
		return fmt.Errorf("line %d: a text is wanted here", n.Line)
	}
	t.Value, t.Line = n.Value, n.Line
	return nil
}

// LogFormat is the form of a daemon's log: text or json. Empty means text on a terminal, else json.
type LogFormat string

// UnmarshalYAML implements yaml.Unmarshaler.
func (f *LogFormat) UnmarshalYAML(n *yaml.Node) error {
	if n.Value != "text" && n.Value != "json" {
		return fmt.Errorf("line %d: log_format: %q is neither text nor json", n.Line, n.Value)
	}
	*f = LogFormat(n.Value)
	return nil
}
