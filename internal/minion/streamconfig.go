package minion

import (
	"cmp"
	"fmt"
	"time"

	"dominion/internal/modules/terminal"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
)

// Terminal configures the recordings of terminals.
type Terminal struct {
	// Which terminals are recorded: always, never, or choice (those opened with `--record`).
	// Default: `choice`. Example: `always`.
	Record string `yaml:"record"`
	// How long recordings are kept in `STATE/recordings`; 0 keeps them for ever.
	// Default: `90d`. Example: `365d`.
	Keep *config.Duration `yaml:"keep"`
	// Maximum total size of the recordings; the oldest are deleted first. The agent closes a terminal whose recording
	// reaches a quarter of this size.
	// Default: `1G`. Example: `10G`.
	KeepSize config.Bytes `yaml:"keep_size"`
}

// Check validates the keys. The error names the key at fault.
func (t Terminal) Check() error {
	if p := t.settings().Policy; p != terminal.Always && p != terminal.Never && p != terminal.Choice {
		return fmt.Errorf("terminal: record: %q is not valid; use always, never or choice", t.Record)
	}
	return nil
}

func (t Terminal) settings() terminal.Settings {
	s := terminal.Settings{
		Policy: cmp.Or(terminal.Policy(input.Lower(t.Record)), terminal.Choice), Keep: 90 * 24 * time.Hour, MaxSize: cmp.Or(int64(t.KeepSize), 1<<30),
	}
	if t.Keep != nil {
		s.Keep = time.Duration(*t.Keep)
	}
	return s
}

func (s *settings) setStreams(c Config) (err error) {
	s.terminal = c.Terminal
	s.streams, err = bound("max_streams", c.MaxStreams, max(s.running/2, 1), s.running)
	return cmp.Or(err, c.Terminal.Check())
}
