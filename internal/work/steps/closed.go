package steps

import (
	"bytes"
	"encoding/json"
	"slices"

	"dominion/blob"
	"dominion/internal/work/callargs"
)

// HasSecret reports whether the list itself has the input of a command, or the content of a file that is closed by its
// mode, in the source or at the destination.
func (l *List) HasSecret() bool {
	return slices.ContainsFunc(l.Steps, func(s Step) bool {
		var in struct {
			Content  json.RawMessage `json:"content"`
			Stdin    json.RawMessage `json:"stdin"`
			Manifest string          `json:"manifest"`
			Mode     string          `json:"mode"`
			NewMode  string          `json:"new_mode"`
		}
		_ = json.Unmarshal(s.With, &in) // The arguments of other methods may have other types.
		hasClosedMode := callargs.IsClosedMode(in.Mode) || callargs.IsClosedMode(in.NewMode)

		m, err := blob.ReadManifest(bytes.NewReader(l.Files[in.Manifest]))
		if err != nil {
			hasInput := !slices.Contains([]string{``, `""`, `null`}, string(in.Stdin))
			return hasInput || in.Content != nil && hasClosedMode
		}
		return hasClosedMode || callargs.HasClosedEntry(m)
	})
}
