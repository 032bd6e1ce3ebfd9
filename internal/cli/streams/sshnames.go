package streams

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"dominion/client"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
	"dominion/target"
)

var targetTerm = lazyregexp.New(`(\[[^]]*\]|[^,;&!])+`)

// sshNames sorts the overlord's names by what ssh may do with them. Any of them may be that of a host outside the
// fleet.
type sshNames struct {
	routed  []string        // routed has the names that go through Dominion.
	doubted map[string]bool // doubted has those of routed for which ssh must check a new host key itself.
	own     []string        // own has the names that stand for this computer, and are left out.
}

// sortSSHNames believes a name with a domain, or an address, only if the typed target fixes how it ends. Without a
// roster the overlord is trusted, and only the names of this computer need that.
func sortSSHNames(names []string, typed string, hasRoster bool) sshNames {
	s := sshNames{doubted: make(map[string]bool)}
	terms := parseTerms(typed)
	for _, name := range names {
		isTyped := slices.ContainsFunc(terms, func(e *target.Expr) bool { return e.Matches(name) && !e.Matches(name+".x") })
		if !isTyped && isOwnComputer(name) {
			s.own = append(s.own, name)
			continue
		}
		s.routed = append(s.routed, name)
		if !isTyped && hasRoster && strings.Contains(name, ".") {
			s.doubted[name] = true
		}
	}
	return s
}

// parseTerms returns each name, range and glob of a target.
func parseTerms(text string) (terms []*target.Expr) {
	for _, term := range targetTerm().FindAllString(text, -1) {
		if e, err := target.Parse(term); err == nil { // A part that is no target confirms no name.
			terms = append(terms, e)
		}
	}
	return terms
}

func isOwnComputer(name string) bool {
	if ip, err := netip.ParseAddr(name); err == nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	first, _, _ := strings.Cut(name, ".")
	usual := []string{"localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"}
	return slices.Contains(usual, first) || strings.HasSuffix(name, ".localhost")
}

// chooseSSHNames sorts the machines of a target, and says which of them are restricted.
func (a *app) chooseSSHNames(ctx context.Context, conn *client.Conn, expr string, names []string) (sshNames, error) {
	v, err := conn.Roster(ctx)
	if err != nil {
		return sshNames{}, err
	}
	_, digest := conn.ServedRoster()

	s := sortSSHNames(names, expr, v != nil || digest == roster.Hidden)
	if len(s.own) > 0 {
		a.Note("dominion ssh-config: left out, because ssh would take the name for the local computer: %s; to "+
			"include such a "+
			"machine, name it in the target", phrase.FoldedNames(s.own))
	}
	if len(s.doubted) > 0 {
		a.Note("dominion ssh-config: new host keys are not accepted automatically for %s, because only the overlord "+
			"vouches that they are your machines; to accept them, add their names or their domain to the target, "+
			"as in '*,*.fleet.example.org'", phrase.FoldedNames(slices.Sorted(maps.Keys(s.doubted))))
	}
	return s, nil
}
