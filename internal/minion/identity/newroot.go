package identity

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"slices"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/sys/retry"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/hosturl"
)

const (
	eventRoster = rules.OwnPrefix + "roster"

	firstRosterLook = 6 * time.Second
	rosterLook      = 6 * time.Minute
	fetchTime       = 30 * time.Second
)

// newRoot records that a roster has moved this machine.
type newRoot struct {
	Pin string `json:"pin"`
	// Configured has the addresses of minion.yaml at that time. Whoever changes them takes over again.
	Configured []string `json:"configured"`
	Former     []string `json:"former"` // They may still bring a version that corrects a wrong address.
	To         []string `json:"to"`
}

// applyNewRoot lets the pin and the addresses of a roster win over the configured ones.
func (s *Settings) applyNewRoot() error {
	err := readStateFile(s.State, fileNewRoot, &s.newRoot)
	configured := s.Overlords
	if s.newRoot.Pin != "" && slices.Equal(s.newRoot.Configured, configured) {
		s.Overlords = s.newRoot.To
	}
	s.Pin, s.newRoot.Configured = cmp.Or(s.newRoot.Pin, s.Pin), configured
	return err
}

// planNewRoot returns where a version wants this machine to enrol, if that is news.
func (s *Store) planNewRoot(v *roster.Version, pin string, isEnrolled bool) (next newRoot, isNews bool) {
	if next = s.cfg.newRoot; v == nil || slices.Contains(v.Roots, pin) && (isEnrolled || next.Pin == "") {
		return next, false
	}
	if next.Pin != pin && next.Pin == v.Roots[0] { // A crash has cut the move short.
		return next, true
	}
	if isEnrolled || next.Pin == "" {
		next.Former = s.Addresses()
	}
	if next.Pin, next.To = v.Roots[0], v.Address; next.To == nil || v.Stay != nil && v.Stay.Matches(s.cfg.Name) {
		next.To = next.Former
	}
	return next, next.Pin != pin || !slices.Equal(next.To, s.cfg.newRoot.To)
}

// followNewRoot sets aside all that a root has signed which the roster no longer names: a thief can sign the highest
// numbers. The journal stays, so that no order runs twice. Each step can be repeated.
func (s *Store) followNewRoot() error {
	v, _ := roster.OpenTrusted(agent.ReadIfPresent(s.dir, agent.FileRoster)) // The agent reports a damaged one.
	pin, root := s.cfg.Pin, s.dir.Root()
	certs, err := pki.ParseCerts(agent.ReadIfPresent(s.dir, FileRoot))
	if err == nil {
		pin = pki.Pin(certs[0])
	}
	next, isNews := s.planNewRoot(v, pin, err == nil)
	if !isNews || s.cfg.IsOnTrial {
		return nil
	}
	aside := dirsOldRoot.For(roster.Shorten(pin)).Name
	if err := cmp.Or(root.MkdirAll(aside, 0o700), fileNewRoot.Write(s.dir, next)); err != nil {
		return err
	}
	for _, name := range listNames(s.cfg.Files, statefile.OfRoot, FileRoot.Name) {
		if _, err := root.Lstat(name); err != nil {
			continue
		}
		if err := cmp.Or(root.RemoveAll(aside+"/"+name), root.Rename(name, aside+"/"+name)); err != nil {
			return err
		}
	}
	s.cfg.newRoot, s.cfg.Pin, s.cfg.Overlords, s.cfg.configured, s.cfg.moves = next, next.Pin, next.To, next.To, nil
	s.log.Warn("the roster specifies a new root key; enrolling again under that key", "pin", next.Pin, "addresses",
		next.To)
	return nil
}

// tendRoster reports the roster's problems, looks for versions while there is no session, and restarts the daemon
// under a new root.
func (k *Keeper) tendRoster(ctx context.Context) {
	changed, doubted := k.agent.WatchRoster()
	backoff := retry.Backoff{First: firstRosterLook, Most: rosterLook}
	var asked time.Time
	for {
		var later <-chan time.Time
		if now := k.agent.Roster(); now != nil {
			later = time.After(backoff.Next())
			k.reviewRoster(ctx, now)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			backoff.Reset()
			continue
		case <-doubted:
		case <-later:
			if k.agent.HasSession() {
				continue
			}
		}
		if time.Since(asked) > time.Second {
			k.fetchRosters(ctx)
			asked = time.Now()
		}
	}
}

func (k *Keeper) reviewRoster(ctx context.Context, now *agent.RosterView) {
	a := k.agent
	switch {
	case now.Fork != "" || now.Version == nil && agent.ReadIfPresent(k.dir, agent.FileRoster) != nil:
		events.Report(a, eventRoster, event.Critical, cmp.Or(now.Fork, now.Problem))
	case now.Problem == "":
		events.Report(a, eventRoster, event.OK, "the roster is in effect")
	}
	if now.Version != nil && now.Problem != "" {
		a.SaveRosterAgain(ctx, now)
		return
	}
	if _, isNews := k.planNewRoot(now.Version, k.trust.Pin(), len(k.enrolledWith()) > 0); isNews && !k.cfg.IsOnTrial {
		k.cfg.Stop(ErrRestart)
	}
}

// fetchRosters asks whoever answers at this machine's addresses, since a version proves itself.
func (k *Keeper) fetchRosters(ctx context.Context) {
	a, addresses := k.agent, slices.Concat(k.Addresses(), k.undialled())
	if len(k.enrolledWith()) == 0 {
		addresses = append(addresses, without(k.cfg.newRoot.Former, addresses)...)
	}
	for _, address := range addresses {
		for v := a.RosterVersion(); v != nil; v = a.RosterVersion() {
			if isNew, _ := a.TakeRoster(k.fetchSuccessor(ctx, address, v.Digest)); !isNew { // Most have none.
				break
			}
			a.Review()
		}
	}
}

// fetchSuccessor returns unverified bytes, or nil.
func (s *Store) fetchSuccessor(ctx context.Context, address, digest string) []byte {
	ctx, stop := context.WithTimeout(ctx, fetchTime)
	defer stop()
	unverified := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true} //nolint:gosec // Keepers vouch.
	transport := s.cfg.Dialer.Transport(unverified, "http/1.1")
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, hosturl.HTTPS(address)+roster.Path+digest, nil)
	if err != nil {
		return nil
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, roster.MaxVersion)) // A part does not verify.
	return body
}
