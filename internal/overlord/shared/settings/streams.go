package settings

import (
	"cmp"
	"fmt"

	"dominion/internal/wire/session"
)

// StreamsConfig is the key streams of overlord.yaml.
type StreamsConfig struct {
	// Maximum number of terminals and tunnels that one operator may have open. The last eighth of this number is
	// reserved for terminals, so that tunnels cannot use it all up.
	// Default: `128`. Example: `20`.
	PerOperator int `yaml:"per_operator"`
	// Idle timeout: the overlord closes a terminal or tunnel that has carried no data in either direction for this
	// long.
	// Default: `0`, no limit. Example: `30m`.
	Idle Duration `yaml:"idle"`
	// Flow-control window of each terminal or tunnel: the maximum number of bytes in flight to and from the machine,
	// from 32K to 8M.
	// Default: `0`, the window adapts to the network link. Example: `1M`.
	Window Bytes `yaml:"window"`
}

func (c *StreamsConfig) applyDefaults() error {
	c.PerOperator = cmp.Or(c.PerOperator, 128)
	switch {
	case c.PerOperator < 0:
		return fmt.Errorf("streams: per_operator: %d is too small (the minimum is 1)", c.PerOperator)
	case c.Window != 0 && (c.Window < session.MinWindow || c.Window > session.MaxDuplexWindow):
		return fmt.Errorf("streams: window: must be between 32K and 8M, not %d bytes", c.Window)
	}
	return nil
}
