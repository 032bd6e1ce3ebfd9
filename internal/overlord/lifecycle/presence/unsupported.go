package presence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/text/phrase"
	"dominion/internal/text/release"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// RefuseUnsupported returns an error for a peer from before release.Oldest. The machine then shows as offline with that
// reason. The code is Denied, because a peer that hears Revoked stops trying.
func (w *Watcher) RefuseUnsupported(s *session.Session) error {
	// The feature also tells the age of some builds whose version does not.
	if s.PeerHas(session.FeatureProbe) && !release.IsUnsupported(s.PeerHello().AgentVersion) {
		return nil
	}

	const maxVersion = 64
	name := s.Peer().Name
	version := truncate.Line(s.PeerHello().AgentVersion, maxVersion)
	cure := "replace its program with: dominion install " + name
	if w.Fleet.IsSub(name) {
		cure = "install a newer release on that overlord"
	}
	reason := fmt.Sprintf("version %s is refused, because it is older than %s; %s", version, release.Oldest, cure)
	if w.Fleet.NoteUnsupported(name, version, reason, time.Now()) {
		w.Log.Warn("machine refused", "machine", name, "reason", reason)
		w.Left(name)
	}
	return call.Errorf(call.Denied, "%s", reason)
}

// storeUnsupported stores the version of a machine that was refused for it. The machine may have no row yet.
func (w *Watcher) storeUnsupported(ctx context.Context, tx *store.Tx, name string, m sessiontable.State) error {
	version, ok := w.Fleet.UnsupportedVersion(name)
	if !ok {
		return nil
	}
	err := tx.SetAgentVersion(ctx, name, version)
	if errors.Is(err, store.ErrNotFound) {
		return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: m.Since, AgentVersion: version})
	}
	return err
}

// listUnsupportedNotices warns of the machines that last ran a release which the overlord refuses.
func (w *Watcher) listUnsupportedNotices() (notices []*apipb.Notice) {
	var agents, sites []string
	for _, name := range w.Fleet.ListUnsupported() {
		if w.Fleet.IsSub(name) {
			sites = append(sites, name)
		} else {
			agents = append(agents, name)
		}
	}

	warn := func(names []string, cure string) {
		if len(names) > 0 {
			text := fmt.Sprintf("refused for a release before %s: %s; %s", release.Oldest, phrase.FoldedNames(names), cure)
			notices = append(notices, &apipb.Notice{Subject: "agents", Level: apipb.NoticeWarning, Text: text})
		}
	}
	warn(agents, "to replace an agent, run: dominion install NAME")
	warn(sites, "upgrade each of these sub-overlords on its own host, first to "+release.Oldest)
	return notices
}
