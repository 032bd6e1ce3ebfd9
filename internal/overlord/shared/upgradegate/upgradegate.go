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
	// IsOneFleet reports whether the overlord has run with one_fleet: true.
	IsOneFleet bool
	// Readers are the operators who could read everything because no policy line has the key read, and no longer can.
	Readers []string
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
	sites       []string  // These would become part of one fleet.
	readers     []string  // These would lose rights to read.
}

// Judge returns the reasons against the upgrade, or nil. The warnings name what the store cannot tell.
func Judge(f Fleet) (refusal *Refusal, warnings []string) {
	r := Refusal{readers: f.Readers}
	var unknown []Machine
	for _, m := range f.Machines {
		if m.IsSite && !f.IsOneFleet {
			r.sites = append(r.sites, m.Name)
		}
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
	if len(r.unsupported) == 0 && len(r.sites) == 0 && len(r.readers) == 0 {
		return nil, warnings
	}
	return &r, warnings
}

// Summary names the reasons in one line.
func (r *Refusal) Summary() string {
	var reasons []string
	if len(r.unsupported) > 0 {
		reasons = append(reasons, "machines last ran a release before "+release.Oldest)
	}
	if len(r.sites) > 0 {
		reasons = append(reasons, "it has sites, but not one_fleet: true")
	}
	if len(r.readers) > 0 {
		reasons = append(reasons, "operators would lose rights to read")
	}
	return "this release does not start on the overlord's store, because " + strings.Join(reasons, ", and ")
}

// Effects names what the upgrade does to whom.
func (r *Refusal) Effects() string {
	var paragraphs []string
	if len(r.unsupported) > 0 {
		lines := strings.Join(describeMachines(r.unsupported), "\n  ")
		paragraphs = append(paragraphs, fmt.Sprintf(unsupportedEffect, lines))
	}
	if len(r.sites) > 0 {
		paragraphs = append(paragraphs, fmt.Sprintf(sitesEffect, target.Fold(r.sites)))
	}
	if len(r.readers) > 0 {
		paragraphs = append(paragraphs, fmt.Sprintf(readersEffect, strings.Join(r.readers, ", ")))
	}
	return strings.Join(paragraphs, "\n\n")
}

// Error has the summary, the effects, and the steps to take.
func (r *Refusal) Error() string {
	steps := "Before you upgrade:"
	if len(r.unsupported) > 0 {
		steps += unsupportedSteps
	}
	if len(r.sites) > 0 {
		steps += sitesStep
	}
	if len(r.readers) > 0 {
		steps += readersStep
	}
	return fmt.Sprintf("%s. Nothing was changed.\n\n%s\n\n%s\n\nOr accept these effects with: "+
		"dominion store upgrade --yes", r.Summary(), r.Effects(), steps)
}

const (
	unsupportedEffect = `The overlord will refuse these machines. They will get no order, cancellation or revocation:
  %s`
	unsupportedSteps = `
  * Install release ` + release.Oldest + ` on this overlord and on each site.
  * With its command, find all machines: dominion map build
  * Then upgrade the agents: dominion upgrade '*' --delegate
  * Rebuild the capsules, images and user data that contain the program.
  * Remove the machines that are gone: dominion machines remove NAME`

	sitesEffect = `These sites will be one fleet with this overlord: %s
  Orders to a pattern or group, also from scripts, will reach their machines.
  Shared rules and alerts will apply to their machines.
  If this overlord has a policy, a site without one will refuse operators.`
	sitesStep = `
  * Check scripts, rules and the sites' policies. Then write one_fleet: true into overlord.yaml.`

	readersEffect = `These operators can read everything, because no line of the policy has the key read: %s
  They will see their own jobs, and the names of the machines that their lines cover.
  They will not see other people's jobs, the audit log, labels, events or the whole status.`
	readersStep = `
  * Give the key read to those who need it, as in: - {operators: alice, read: "*", targets: "*"}`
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
