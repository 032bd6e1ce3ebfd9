package confddata

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/cluster"
	"dominion/internal/wire/session"
)

// Limits and timeouts for announcing cluster data.
const (
	announceWidth = 32              // concurrent announcements
	announceSlot  = 2 * time.Second // a machine that has not answered by then frees its slot
	announceTime  = 2 * time.Minute // timeout for a machine to fetch and serve a version
	announceFirst = time.Second     // first retry delay; it doubles up to announceMost
	announceMost  = 15 * time.Second
	maxRaise      = cluster.MaxSerial / 2 // a serial beyond it is no accident
)

// The states of a candidate.
const (
	candidateCurrent = "current" // serves the version in force
	candidateBehind  = "behind"  // has an older version or none, and is being updated
	candidateAway    = "away"    // has no session
	candidateRefuses = "refuses" // gave a reason for not accepting or serving it
)

// candidates tracks the machines that serve the cluster data. Each machine with a pending announcement has
// a goroutine until it accepts the announcement or its session ends.
type candidates struct {
	k *Keeper

	slots   chan struct{} // semaphore of size announceWidth
	raising sync.Mutex    // held while the serial is raised

	mu      sync.Mutex // guards the fields below
	holders map[string]*candidate
	version *version // the version that digest belongs to
	digest  [sha256.Size]byte
}

// candidate is a machine that serves the data, should serve them, or used to.
type candidate struct {
	busy   bool          // its goroutine is running
	again  chan struct{} // capacity 1: there is something new to announce
	pieces pieceMeter

	heard   time.Time // time of its last answer; zero: never
	serial  uint64    // of the header it showed; 0: none
	made    time.Time
	serving bool
	listen  string
	reason  string           // why it rejected the announcement or does not serve
	done    *session.Session // the session on which it learnt that it is not a candidate
}

// candidateState is a candidate's last reported state.
type candidateState struct {
	state  string    // current, behind, away, refuses
	serial uint64    // of the data it holds; 0: none known
	made   time.Time // of the data it holds
	heard  time.Time // zero: never
	reason string    // why it refuses or does not serve
	listen string    // its confd address; empty: none, or unknown
}

// announce announces a version to the current and former candidates. It does not block.
func (c *candidates) announce(v *version) {
	names := slices.Clone(v.candidates)
	for _, s := range c.k.Fleet.Sessions() {
		if s.PeerHello().Cluster {
			names = append(names, s.Peer().Name)
		}
	}
	c.mu.Lock()
	for name := range c.holders {
		if _, known := c.k.Fleet.State(name); !known && !slices.Contains(v.candidates, name) {
			delete(c.holders, name)
			continue
		}
		names = append(names, name)
	}
	c.mu.Unlock()
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s := c.k.Fleet.Session(name); s != nil {
			c.notify(v, name, s)
		}
	}
}

// AnnounceAgain asks the candidates whether they still serve the version in force.
func (k *Keeper) AnnounceAgain() {
	if v := k.current(); v != nil {
		k.candidates.announce(v)
	}
}

// Arrived announces the cluster data to a machine whose session has begun.
func (k *Keeper) Arrived(s *session.Session) {
	k.InventoryChanged()
	v := k.current()
	if v != nil && (s.PeerHello().Cluster || slices.Contains(v.candidates, s.Peer().Name)) {
		k.candidates.notify(v, s.Peer().Name, s)
	}
}

// notify schedules an announcement of the current version to one machine.
func (c *candidates) notify(v *version, name string, s *session.Session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.holders[name]
	if h == nil {
		h = &candidate{again: make(chan struct{}, 1)}
		c.holders[name] = h
	}
	if h.done == s && !slices.Contains(v.candidates, name) {
		return
	}
	await.Notify(h.again)
	if !h.busy {
		h.busy = true
		c.k.Background.Go(func() { c.announceUntilTaken(name, h) })
	}
}

// states returns the last reported state of each candidate of v, by name.
func (c *candidates) states(v *version) map[string]candidateState {
	out := make(map[string]candidateState, len(v.candidates))
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range v.candidates {
		h := c.holders[name]
		if h == nil {
			h = new(candidate)
		}
		s := candidateState{state: candidateBehind, serial: h.serial, made: h.made, heard: h.heard, reason: h.reason, listen: h.listen}
		switch {
		case c.k.Fleet.Session(name) == nil:
			s.state, s.reason, s.listen = candidateAway, "", ""
		case h.reason != "":
			s.state = candidateRefuses
		case h.serial == v.serial && h.serving:
			s.state = candidateCurrent
		}
		out[name] = s
	}
	return out
}

// announceUntilTaken retries the announcement until the machine accepts it or has no session.
func (c *candidates) announceUntilTaken(name string, h *candidate) {
	backoff := retry.Backoff{First: announceFirst, Most: announceMost}
	for {
		select {
		case <-h.again: // the announcement below covers this signal
			backoff.Reset()
		default:
		}
		v, s := c.k.current(), c.k.Fleet.Session(name)
		done := v == nil || s == nil || c.announceOnce(v, s, name, h)
		if done && c.stopIfIdle(h) {
			return
		}
		if done {
			continue
		}
		timer := time.NewTimer(backoff.Next())
		select {
		case <-timer.C:
		case <-h.again:
			backoff.Reset()
		case <-s.Done():
		case <-c.k.Life.Done():
		}
		timer.Stop()
		if c.k.Life.Err() != nil {
			return
		}
	}
}

// stopIfIdle clears h.busy and returns true, unless another announcement is pending.
func (c *candidates) stopIfIdle(h *candidate) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(h.again) > 0 && c.k.Life.Err() == nil {
		return false
	}
	h.busy = false
	return true
}

// announceOnce announces a version to one machine and records the answer. done means no retry.
func (c *candidates) announceOnce(v *version, s *session.Session, name string, h *candidate) (done bool) {
	select {
	case c.slots <- struct{}{}:
		release := sync.OnceFunc(func() { <-c.slots })
		defer release()
		defer time.AfterFunc(announceSlot, release).Stop()
	case <-s.Done():
		return true
	case <-c.k.Life.Done():
		return true
	}
	args := session.ClusterArgs{Header: v.header}
	serves := slices.Contains(v.candidates, name)
	if serves {
		args.Key = v.key
	}
	ctx, cancel := context.WithTimeoutCause(c.k.Life, announceTime, fmt.Errorf("no answer within %s", announceTime))
	defer cancel()
	began := time.Now()
	var r session.ClusterResult
	if err := s.Ask(ctx, session.MethodCluster, args, &r); err != nil {
		return c.noAnswer(s, name, h, err)
	}
	seen, reason := c.checkAnswer(v, &r, name)
	switch {
	case seen == nil:
	case serves:
		done = seen.Serial == v.serial && reason == "" && r.Serving
	default: // it has dropped our data, or never had any
		done = seen.Serial == v.serial && reason == "" || !v.sameOrigin(seen, c.k.Config.Name)
	}
	outdated := c.k.current() != v // an error about a replaced version does not count
	c.mu.Lock()
	was := h.reason
	if outdated && reason != "" {
		reason = was
	}
	h.heard, h.serving, h.listen, h.reason = time.Now(), r.Serving, truncate.Bytes(r.Listen, 300), reason
	h.serial, h.made = 0, time.Time{}
	if seen != nil {
		h.serial, h.made = seen.Serial, seen.Made
	}
	if done && !serves {
		h.done = s
	}
	c.mu.Unlock()
	switch {
	case reason != "" && reason != was && serves:
		c.k.Log.Warn("a candidate is not serving the current cluster data; announcing it again", "machine",
			name, "serial", v.serial, "why", reason)
	case done && serves:
		c.k.Log.Info("a candidate is serving the cluster data", "machine", name, "serial", v.serial, "listen",
			r.Listen, "took", time.Since(began).String())
	}
	return done
}

// noAnswer records that a machine gave no readable answer.
func (c *candidates) noAnswer(s *session.Session, name string, h *candidate, err error) (done bool) {
	select {
	case <-s.Done(): // Arrived announces again when it reconnects
		return true
	default:
	}
	reason := truncate.Bytes(err.Error(), 1000)
	c.mu.Lock()
	h.reason, h.serving = reason, false
	c.mu.Unlock()
	c.k.Log.Warn("cannot announce the cluster data", "machine", name, "error", err)
	return false
}

// checkAnswer returns a machine's header if it verifies, and the reason why the machine does not serve v
// (empty: it does or will). A header with a higher serial, or the same serial and other content, was
// signed before this store was restored from a backup. checkAnswer then makes a version above it.
func (c *candidates) checkAnswer(v *version, r *session.ClusterResult, name string) (seen *cluster.Signed, reason string) {
	reason = truncate.Bytes(r.Error, 1000)
	if len(r.Header) == 0 {
		return nil, reason
	}
	seen, err := cluster.Verify(c.k.Trust, r.Header, time.Time{})
	if err != nil {
		return nil, truncate.Bytes("cannot verify the header of its cluster data: "+err.Error(), 1000)
	}
	mine, err := cluster.Verify(c.k.Trust, v.header, time.Time{})
	if err != nil {
		return seen, truncate.Bytes("cannot verify the header of the overlord's own cluster data: "+err.Error(), 1000)
	}
	switch {
	case !v.sameOrigin(seen, mine.Signer):
		if reason == "" {
			reason = fmt.Sprintf("it has data of cluster %s signed by overlord/%s", seen.Cluster, seen.Signer)
		}
	case seen.Serial > mine.Serial:
		return seen, c.raiseAboveCandidate(name, seen, "")
	case seen.Serial == mine.Serial && !seen.Same(&mine.Header):
		c.k.Log.Error("two versions of the cluster data have the same serial, so the store is an older copy; "+
			"replacing both with a newer version", "machine", name, "serial", seen.Serial)
		return seen, c.raiseAboveCandidate(name, seen, "with other content ")
	}
	return seen, reason
}

// sameOrigin reports whether h belongs to v's cluster and was signed by the given overlord.
func (v *version) sameOrigin(h *cluster.Signed, overlord string) bool {
	return h.Cluster == v.doc.UUID() && h.Signer == overlord
}

// raiseAboveCandidate makes a version above the one that a machine has. It returns the reason for a failure, or "".
func (c *candidates) raiseAboveCandidate(name string, seen *cluster.Signed, how string) string {
	if seen.Serial > maxRaise {
		return fmt.Sprintf("its cluster data has serial %d (signed by overlord/%s), which is too high for this "+
			"overlord to create a newer version; stop its agent, remove cluster/header from its state directory and "+
			"start it again",
			seen.Serial, seen.Signer)
	}
	c.raising.Lock()
	defer c.raising.Unlock()
	ctx, cancel := context.WithTimeout(c.k.Life, sessiontable.CallTimeout)
	defer cancel()
	if err := c.k.raiseSerial(ctx, seen.Serial, fmt.Sprintf("%s holds it %ssigned by %s", name, how, pki.Identity{Role: pki.Overlord, Name: seen.Signer})); err != nil {
		c.k.Log.Error("cannot create a version of the cluster data that is newer than a candidate's", "machine",
			name, "serial", seen.Serial, "error", err)
		return truncate.Bytes(fmt.Sprintf("its cluster data has serial %d, and a newer version could not be "+
			"created: %v", seen.Serial, err), 1000)
	}
	return "" // the new version is announced
}
