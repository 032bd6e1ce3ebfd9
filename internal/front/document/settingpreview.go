package document

import (
	"dominion/api/apipb"
	"dominion/internal/text/preview"
)

// SettingPreview is the JSON of what a change of a setting would do.
type SettingPreview struct {
	DryRun      bool                `json:"dry_run"`
	Kind        string              `json:"kind"` // Kind is group, rules, schedule or alert.
	Name        string              `json:"name"`
	Changed     bool                `json:"changed"`
	Action      string              `json:"action"` // Action is add, change, remove or none.
	Differences []SettingDifference `json:"differences"`
	Notes       []string            `json:"notes"`
}

// SettingDifference is one part of a setting that would change.
type SettingDifference struct {
	Field    string `json:"field"`
	Before   string `json:"before"`
	After    string `json:"after"`
	Machines string `json:"machines,omitempty"` // Machines is folded. Only a label has it.
}

// SettingPreviewOf converts the preview of a setting.
func SettingPreviewOf(kind, name string, p *apipb.Preview) SettingPreview {
	return SettingPreview{
		DryRun: true, Kind: kind, Name: name, Changed: preview.Changes(p), Action: p.GetAction(),
		Differences: DifferencesOf(p), Notes: append([]string{}, p.GetNotes()...),
	}
}

// DifferencesOf returns the differences of a preview. The list is not nil.
func DifferencesOf(p *apipb.Preview) []SettingDifference {
	list := []SettingDifference{}
	for _, d := range p.GetDifferences() {
		list = append(list, SettingDifference{Field: d.Field, Before: d.Before, After: d.After, Machines: d.Machines})
	}
	return list
}
