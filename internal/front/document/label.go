package document

import "dominion/internal/machine/label"

// Label is the JSON form of one key and value, with the machines that have it.
type Label struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Count    uint64 `json:"count"`
	Machines string `json:"machines"` // The names are folded.

	// Sites has, for each sub-overlord at which the label was set, the folded machines that it has labelled.
	Sites map[string]string `json:"sites,omitempty"`
}

// LabelsChanged is the JSON form of the outcome of setting or removing labels.
type LabelsChanged struct {
	DryRun  bool     `json:"dry_run"`
	Changed []string `json:"changed"`
	Unknown []string `json:"unknown"` // These names are neither enrolled nor in the map.

	Skipped []label.SkippedRow `json:"skipped,omitempty"` // Skipped has the rows of a file that name no machine.

	// Unreachable has the machines that may match, but whose sub-overlord did not say so. Their labels stay.
	Unreachable []string `json:"unreachable,omitempty" csv:"optional"`

	// Differences is nil unless this is a dry run, at an overlord that can preview.
	Differences []SettingDifference `json:"differences,omitzero"`
}
