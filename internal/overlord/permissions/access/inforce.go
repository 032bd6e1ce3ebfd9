package access

import (
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// Rights identifies all that decides what an operator may do. Equal values give equal decisions.
type Rights struct {
	Policy *policy.Policy  // Policy is nil if there is no file.
	Roster *roster.Version // Roster is nil if there is none.

	groups, labels uint64
	sites          *directory.Directory // sites is nil unless the word of other overlords counts.
	hosts          *nameset.Set
}

// sources has each thing that is in force, or its version. Its owner replaces it with each change.
type sources struct {
	Rights
	Maintenance *storage.Maintenance
	Restore     *store.Restore
	Directory   *directory.Directory

	ownPolicy                        *policy.Policy
	MemberVersion, clones, ephemeral uint64
	listed, unlisted, returned       *pki.RevocationList
	lockouts                         uint64
}

// View is what is in force at one moment. It never changes, so whoever derives something from it compares only
// pointers or versions, and nobody has to announce a change.
type View struct {
	sources
	Version uint64   // Version grows with each view.
	Members []string // Members has the sorted names of the own machines and sub-overlords.
	Subs    []string // Subs has those of them that are sub-overlords.
	Cloned  []string // Cloned has those whose certificate two machines use.

	// ForParent is the view for work that comes from the parent, which has applied the restrictions from above in a
	// newer state. At the top it is the view itself.
	ForParent *View
}

// InForce returns the present view, from memory. It is the same pointer until something changes.
func (ac *Control) InForce() *View {
	for {
		last, now := ac.view.Load(), ac.readSources()
		if last.sources == now {
			return last
		}

		// The lists are read after their versions, so a change in between leads to another view.
		next := &View{
			sources: now, Version: last.Version + 1,
			Members: ac.Fleet.Names(), Subs: ac.Fleet.Subs(), Cloned: ac.Fleet.ClonedNames(),
		}
		next.ForParent = next
		if ac.Parent != nil {
			own := new(*next)
			own.Policy = now.ownPolicy
			own.Maintenance = now.Maintenance.Own()
			own.ForParent = own
			next.ForParent = own
		}
		if ac.view.CompareAndSwap(last, next) {
			return next
		}
	}
}

func (ac *Control) readSources() sources {
	s := ac.Storage
	d := ac.Directory.Last()
	rights := Rights{Policy: ac.Policy(), Roster: ac.Roster.Load(), groups: s.Groups.Version(), labels: s.Labels.Version()}
	rights.hosts = d.Hosts
	if rights.Policy.ReadsSites() && (len(d.ListSites()) > 0 || d.HasForeignMarks()) {
		rights.sites = d
	}
	return sources{
		Rights: rights, Maintenance: s.Maintenance(), Restore: s.Restore(), Directory: d, ownPolicy: ac.OwnPolicy(),
		MemberVersion: ac.Fleet.MemberVersion(), clones: ac.Fleet.CloneVersion(), ephemeral: s.Ephemeral.Version(),
		listed: ac.Revocations(), unlisted: ac.unsigned.Load(), returned: ac.returned.Load(),
		lockouts: ac.lockoutVersion.Load(),
	}
}
