package settings

import (
	"cmp"
	"fmt"

	"dominion/internal/wire/session"
)

// StreamsConfig is the key streams of overlord.yaml.
type StreamsConfig struct {
	// Limit of one operator's open terminals and tunnels. The last eighth is for terminals.
	// Default: `128`. Example: `20`.
	PerOperator int `yaml:"per_operator"`
	// Time without a byte in either direction, after which the overlord ends a stream.
	// Default: `0`, no limit. Example: `30m`.
	Idle Duration `yaml:"idle"`
	// Limit of bytes in flight to and from a machine, for each stream: 32K to 8M.
	// Default: `0`, it grows with the link. Example: `1M`.
	Window Bytes `yaml:"window"`
}

func (c *StreamsConfig) applyDefaults() error {
	c.PerOperator = cmp.Or(c.PerOperator, 128)
	switch {
	case c.PerOperator < 0:
		return fmt.Errorf("streams: per_operator: %d is less than 1", c.PerOperator)
	case c.Window != 0 && (c.Window < session.MinWindow || c.Window > session.MaxDuplexWindow):
		return fmt.Errorf("streams: window: %d bytes are not between 32K and 8M", c.Window)
	}
	return nil
}
