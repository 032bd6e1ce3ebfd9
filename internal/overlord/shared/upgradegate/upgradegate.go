// Package upgradegate decides whether the upgrade of an older store would surprise its administrator, and says how.
package upgradegate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/internal/text/release"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Fleet is what an older store and its configuration say about the fleet.
type Fleet struct {
	Machines []Machine
	// EmptyPools are the pools whose machines have all retired. The store has no version of those.
	EmptyPools []string
	// SkipsOldest reports whether the overlord itself last ran a release before release.Oldest.
	SkipsOldest bool
}

// Machine is an enrolled machine or sub-overlord.
type Machine struct {
	Name       string
	Version    string    // Version is empty if the machine has never connected.
	LastSeen   time.Time // LastSeen is zero if the machine was online when the overlord last ran.
	IsSite     bool
	IsDiskless bool
	Pool       string // Pool is empty unless the machine is ephemeral.
}

// Refusal is the error of an upgrade that needs consent.
type Refusal struct {
	unsupported []Machine // These last ran a release that the overlord refuses.
	skipsOldest bool
}

// Judge returns the reasons against the upgrade, or nil. The warnings name what the store cannot tell.
func Judge(f Fleet) (refusal *Refusal, warnings []string) {
	r := Refusal{skipsOldest: f.SkipsOldest}
	var unknown []Machine
	for _, m := range f.Machines {
		switch {
		case release.IsUnsupported(m.Version):
			r.unsupported = append(r.unsupported, m)
		case m.Version != "" && !release.IsKnown(m.Version):
			unknown = append(unknown, m)
		}
	}

	const effect = "; the overlord refuses agents from before " + release.Oldest
	for _, line := range describeMachines(unknown) {
		warnings = append(warnings, "cannot tell the release of "+line+effect)
	}
	for _, pool := range f.EmptyPools {
		warnings = append(warnings, "cannot tell the release of the pool "+pool+", which has no machines now"+effect)
	}
	if len(r.unsupported) == 0 && !r.skipsOldest {
		return nil, warnings
	}
	return &r, warnings
}

// Summary names the reason in one line.
func (r *Refusal) Summary() string {
	who := "machines"
	if r.skipsOldest {
		who = "the overlord"
	}
	return "this release does not start on the overlord's store, because " + who + " last ran a release before " +
		release.Oldest
}

// Effects names what the upgrade does to whom.
func (r *Refusal) Effects() string {
	var paragraphs []string
	if r.skipsOldest {
		paragraphs = append(paragraphs, skippingEffect)
	}
	if len(r.unsupported) > 0 {
		lines := strings.Join(describeMachines(r.unsupported), "\n  ")
		paragraphs = append(paragraphs, fmt.Sprintf(unsupportedEffect, lines))
	}
	return strings.Join(paragraphs, "\n\n")
}

// Error has the summary, the effects, and the steps to take.
func (r *Refusal) Error() string {
	steps := firstStep
	if len(r.unsupported) > 0 {
		steps += unsupportedSteps
	}
	return fmt.Sprintf("%s. Nothing was changed.\n\n%s\n\n%s\n\nOr accept these effects with: "+
		"dominion store upgrade --yes", r.Summary(), r.Effects(), steps)
}

const (
	skippingEffect = `The upgrade skips the checks of release ` + release.Oldest + `, whose changelog has these changes:
  Orders to a pattern or group, shared rules and alerts will reach the machines of sites.
  If no line of the policy has the key read, operators will see little but their own jobs.`
	unsupportedEffect = `The overlord will refuse these machines. They will get no order, cancellation or revocation:
  %s`

	firstStep = `Before you upgrade:
  * Run release ` + release.Oldest + ` on this overlord and on each site.`
	unsupportedSteps = `
  * With its command, upgrade the agents: dominion upgrade '*'
  * Rebuild the capsules, images and user data that contain the program.
  * Remove the machines that are gone: dominion machines remove NAME`
)

// describeMachines returns one line for the machines that share a kind, a version and the day of their last session.
func describeMachines(machines []Machine) []string {
	names := make(map[string][]string)
	for _, m := range machines {
		about := describeMachine(m)
		names[about] = append(names[about], m.Name)
	}

	var lines []string
	for about, same := range names {
		lines = append(lines, target.Fold(same)+" ("+about+")")
	}
	slices.Sort(lines)
	return lines
}

func describeMachine(m Machine) string {
	const maxVersion = 64 // The agent has chosen this text.
	parts := []string{truncate.Line(m.Version, maxVersion)}
	switch {
	case m.IsSite:
		parts = append(parts, "site")
	case m.IsDiskless:
		parts = append(parts, "diskless node")
	case m.Pool != "":
		parts = append(parts, "pool "+m.Pool)
	}
	if !m.LastSeen.IsZero() {
		parts = append(parts, "last seen "+m.LastSeen.UTC().Format(time.DateOnly))
	} else {
		parts = append(parts, "online when the overlord last ran")
	}
	return strings.Join(parts, ", ")
}
