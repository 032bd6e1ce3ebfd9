package provision

import (
	"cmp"
	"time"

	"dominion/call"
	"dominion/internal/provision/wire"
)

// Booted records the capsule of a node's boots. A boot reads the setting twice, and it may change in between.
type Booted struct {
	Kernel string    `json:"kernel"` // Kernel is the capsule that was set when the newest boot began.
	Image  string    `json:"image"`  // Image is the capsule of the newest script in the state init.
	At     time.Time `json:"at"`     // At is when the node got that script.
	// HasEnrolled reports whether an agent has used the token of an earlier boot.
	HasEnrolled bool `json:"has_enrolled,omitempty"`
}

// Status has all that the overlord knows about the system on a node.
type Status struct {
	Node   Node
	Nonce  Nonce // Nonce is that of the newest boot, or zero.
	Booted Booted
	// AgentBirth is when the journal of the connected agent began. It is zero if none is connected.
	AgentBirth time.Time
}

// FindRunning returns the capsule of the system whose agent is connected, or "".
func (s Status) FindRunning() string {
	if s.AgentBirth.After(s.Booted.At) {
		return s.Booted.Image
	}
	return ""
}

// IsDiskless reports whether the node was provisioned at its last boot, and will be at its next.
func (s Status) IsDiskless() bool { return s.Node.DecideBoot() == BootProvision && s.wasProvisioned() }

func (s Status) wasProvisioned() bool { return !s.Nonce.Used.IsZero() || s.FindRunning() != "" }

// explainHold says why a node that runs from memory would wait in its boot loader, or returns "".
func (s Status) explainHold() string {
	switch n := s.Node; {
	case !s.wasProvisioned() || !n.Installed.IsZero():
		return ""
	case n.Boot == BootHold:
		return "the node has boot=hold; run: dominion node set " + n.Name + " boot=provision" + holdOrLocal
	case n.Stopped():
		return "it is " + n.whyStopped()
	}
	return ""
}

// IsReimagedSince reports whether the connected agent is from a good boot of the set capsule that began after a time.
func (s Status) IsReimagedSince(t time.Time) bool {
	isBack, _ := s.JudgeRestart(Departure{At: t, Failures: s.Node.Failures, VNFS: s.Node.VNFS})
	return isBack && s.Nonce.Created.After(t)
}

// Departure is the state of a node just before it restarts.
type Departure struct {
	At       time.Time `json:"at"`
	LastBoot time.Time `json:"last_boot"` // LastBoot is Nonce.Created, and only identifies that boot.
	Failures int       `json:"failures"`
	VNFS     string    `json:"vnfs"` // VNFS is the capsule that was set.
}

// HasBootedSince reports whether a network boot has begun after a departure.
func (s Status) HasBootedSince(d Departure) bool {
	return !s.Nonce.Created.IsZero() && !s.Nonce.Created.Equal(d.LastBoot)
}

// JudgeRestart reports whether a node has been re-imaged since a departure. An error says that this has failed.
func (s Status) JudgeRestart(d Departure) (isBack bool, err error) {
	hasBooted, set := s.HasBootedSince(d), s.Node.VNFS
	// The token has revoked all other keys of the name, so an agent that is younger than its boot enrolled by it.
	hasEnrolled := hasBooted && !s.Nonce.Used.IsZero()
	isBack = hasEnrolled && s.AgentBirth.After(s.Nonce.Created)
	hasFailed := s.Nonce.Outcome == wire.Failed || s.Node.Failures > d.Failures && !isBack

	switch {
	case hasBooted && hasFailed:
		return false, call.Errorf(call.Failed, "the node's boot failed: %s",
			cmp.Or(s.Node.FailureReason, "the node is not enabled"))
	case hasBooted && set != d.VNFS: // A canary that was rescued proves nothing.
		return false, call.Errorf(call.Failed, "the node's capsule was changed from %q to %q during the restart",
			d.VNFS, set)
	case isBack && (s.Booted.Kernel != set || s.Booted.Image != set):
		return false, call.Errorf(call.Failed,
			"the node is back online, but the capsule %q was set only after its boot had started", set)
	case !hasEnrolled && s.AgentBirth.After(d.At):
		return false, call.Errorf(call.Unknown, "the node is back online without its job journal, but did not boot "+
			"from the network")
	}
	return isBack, nil
}

// ExplainSilence says how far a node that is not back has come.
func (s Status) ExplainSilence(d Departure) string {
	switch {
	case !s.HasBootedSince(d):
		return "the node has not started a network boot"
	case s.Nonce.Claimed.IsZero():
		return "the node has started to boot, but has not requested its node script"
	case s.Nonce.Outcome == "":
		return "the node script has not finished"
	}
	return "the node script has finished, but no agent has connected"
}
