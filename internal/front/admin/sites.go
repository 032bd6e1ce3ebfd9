package admin

import (
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/internal/text/owners"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// SiteShare is the part of a target that only sites can handle.
type SiteShare struct {
	Owners owners.Table
	// IsNamed reports whether the target has a site's machine by its name or through a group, and not by a pattern.
	IsNamed bool
	// IsUnmatched reports whether no machine of the tree fits the target, or one of its names.
	IsUnmatched bool
	// Rest has the other names of the target, folded, if there are Owners.
	Rest string
	// Undecided has the folded machines of silent sites that the target may have too.
	Undecided string
	// Sites has all sites, folded.
	Sites string
}

// FindSiteShare asks which sites own the machines of a target.
func FindSiteShare(ctx context.Context, conn *client.Conn, r *apipb.FindOwnersRequest) (SiteShare, error) {
	m, err := conn.Owners.FindOwners(ctx, r)
	if err != nil {
		return SiteShare{}, err
	}

	share := SiteShare{
		Owners: make(owners.Table), IsNamed: m.GetNamed(), Rest: m.GetRest(), Undecided: m.GetUndecided(),
		Sites: m.GetSites(), IsUnmatched: m.GetUnmatched(),
	}
	for site, folded := range m.GetOwners() {
		machines, _ := target.Unfold(folded) // The connection has validated them.
		share.Owners[site] = nameset.Sort(machines)
	}
	return share, nil
}

// DescribeRequestsAtSites returns a sentence for each site at which requests for a certificate wait, and one for the
// sites at which that is unknown. Each ends with a command, which is given without the program's name.
func DescribeRequestsAtSites(ctx context.Context, conn *client.Conn, command string) (sentences []string) {
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err == nil && status.GetSubOverlords() == 0 {
		return nil
	}
	summary, err := conn.Tree.Summary(ctx, new(apipb.TreeSummaryRequest))
	if err != nil {
		return []string{"cannot determine whether requests are pending at sub-overlords: " + call.DetailOf(err)}
	}

	pending := document.PendingAtSitesOf(summary)
	if pending == nil {
		return nil
	}
	for _, site := range slices.Sorted(maps.Keys(pending.Sites)) {
		subject := phrase.Plural(int(pending.Sites[site]), "waiting request")
		sentences = append(sentences, owners.Table{site: nil}.Describe(subject, owners.SpellWith(command))...)
	}
	if len(pending.Unknown) > 0 {
		sentences = append(sentences, "cannot determine whether requests are pending at "+
			phrase.ReadableNames(pending.Unknown)+
			"; run there: dominion "+command)
	}
	return sentences
}
