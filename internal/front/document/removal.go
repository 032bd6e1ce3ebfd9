package document

// Removal is the JSON form of the removal of a target.
type Removal struct {
	DryRun    bool       `json:"dry_run"`
	Removed   []string   `json:"removed"`
	LeftOut   []Kept     `json:"left_out"`
	Failed    []Kept     `json:"failed"`
	Remaining []string   `json:"remaining"` // The command stopped before it knew that these machines were removed.
	Effects   Revocation `json:"effects"`   // Effects covers all machines, and has no serial numbers and no labels.
}

// Kept is the JSON form of machines that were not removed, or not completely.
type Kept struct {
	Machines string `json:"machines"` // folded
	Reason   string `json:"reason"`
}
