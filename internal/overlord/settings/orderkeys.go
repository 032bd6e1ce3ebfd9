package settings

import "dominion/internal/text/config"

// findWrittenKeys returns the top-level keys to which a valid configuration file gives a value.
func findWrittenKeys(text []byte) (map[string]bool, error) {
	document, err := config.Document(text)
	if document == nil {
		return nil, err
	}
	var values map[string]any
	if err := document.Decode(&values); err != nil {
		return nil, err
	}

	written := make(map[string]bool)
	for key, value := range values {
		written[key] = value != nil
	}
	return written, nil
}

// applyOneFleet turns on the keys that one_fleet implies, except those that the file writes.
func (c *Config) applyOneFleet() {
	if !c.OneFleet {
		return
	}
	c.Delegate = c.Delegate || !c.written["delegate"]
	c.DelegateViews = c.DelegateViews || !c.written["delegate_views"]
	c.LiveMap = c.LiveMap || !c.written["live_map"]
}
