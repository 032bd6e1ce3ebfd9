package config

import (
	"errors"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
)

// Duration is a time.Duration written as "30s", "5min" or "2d".
type Duration time.Duration

// UnmarshalYAML implements yaml.Unmarshaler.
func (d *Duration) UnmarshalYAML(n *yaml.Node) error {
	v, err := input.Duration(n.Value)
	if err != nil {
		return Wrong(n, err)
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
		return errOneValue
	}
	t.Value, t.Line = n.Value, n.Line
	return nil
}

// LogFormat is the form of a daemon's log: text or json. Empty means text on a terminal, else json.
type LogFormat string

// UnmarshalYAML implements yaml.Unmarshaler.
func (f *LogFormat) UnmarshalYAML(n *yaml.Node) error {
	format := input.Lower(n.Value)
	if format != "text" && format != "json" {
		return Wrong(n, errors.New("expected text or json"))
	}
	*f = LogFormat(format)
	return nil
}

// Bytes is a number of bytes, written as "500M" or "20G".
type Bytes int64

// UnmarshalYAML implements yaml.Unmarshaler.
func (b *Bytes) UnmarshalYAML(n *yaml.Node) error {
	v, err := input.Size(n.Value, 1)
	if err != nil {
		return Wrong(n, err)
	}
	*b = Bytes(v)
	return nil
}
