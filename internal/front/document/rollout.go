package document

import (
	"fmt"
	"time"

	"dominion/client"
	"dominion/rollout"
)

// RolloutProgress is the JSON form of a rollout's progress.
type RolloutProgress struct {
	State     string     `json:"state"`
	Until     *time.Time `json:"until,omitempty"` // when a pause is over, or health is checked
	Stage     int        `json:"stage"`           // the last stage that has begun, or 0
	Stages    int        `json:"stages"`
	Next      int        `json:"next_machines"`
	Failures  int        `json:"failures"`
	Tolerated int        `json:"tolerated"`
	PausedBy  string     `json:"paused_by,omitempty"`
	WaitsFor  string     `json:"waits_for,omitempty"` // the rollout whose turn it is
}

// RolloutProgressOf converts a rollout's progress.
func RolloutProgressOf(p *rollout.Progress) RolloutProgress {
	return RolloutProgress{
		p.Step.String(), Time(p.Until), p.Stage, p.Stages, p.Coming, p.Failures, p.Tolerated, p.PausedBy, p.WaitsFor,
	}
}

// Rollout is the JSON form of a rollout and its stages. Lists are folded.
type Rollout struct {
	Rules  string          `json:"rules"`
	Now    RolloutProgress `json:"now"`
	Stages []Stage         `json:"stages"`
}

// Stage is one stage of a rollout.
type Stage struct {
	Stage       int    `json:"stage"`
	Key         string `json:"key,omitempty"` // the rack or group of the stage
	Machines    string `json:"machines"`
	Count       int    `json:"count"`
	Answered    int    `json:"answered"`
	Failed      string `json:"failed,omitempty"`
	Unreachable string `json:"unreachable,omitempty"`
	Skipped     string `json:"skipped,omitempty"`
}

// RolloutOf converts a rollout. It returns nil for nil.
func RolloutOf(r *client.Rollout) *Rollout {
	if r == nil {
		return nil
	}
	return &Rollout{Rules: r.Rules, Now: RolloutProgressOf(&r.Now), Stages: StagesOf(r)}
}

// StagesOf converts the stages of a rollout. It returns nil for nil.
func StagesOf(r *client.Rollout) []Stage {
	if r == nil {
		return nil
	}
	stages := make([]Stage, len(r.Stages))
	for i, s := range r.Stages {
		stages[i] = Stage{i + 1, s.Key, s.Names, s.Machines, s.Answered, s.Failed, s.Unreachable, s.Skipped}
	}
	return stages
}

// Describe returns the line that a dry run shows for a stage.
func (s Stage) Describe() string { return fmt.Sprintf("stage %d: %s", s.Stage, s.Machines) }
