package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/owners"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// SignCert grants the certificate requests of a name or glob. command repeats that at a site, and lacks the program's
// name. If a request has an unexpected key and r has no fingerprint, confirm is asked first, unless it is nil.
func (a Actor) SignCert(
	ctx context.Context, r *apipb.SignCertRequest, command string, confirm func() error,
) (Outcome, error) {
	differs, err := a.compareRequestedKeys(ctx, r.Name, r.Fingerprint)
	if differs && r.Fingerprint == "" && confirm != nil {
		err = confirm()
	}
	if err != nil {
		return Outcome{}, err
	}

	resp, err := a.Conn.Admin.SignCert(ctx, r)
	if err != nil {
		return Outcome{}, a.addRequestsAtSites(ctx, command, err)
	}
	if held := slices.Compact(slices.Sorted(slices.Values(resp.GetHeld()))); len(held) > 0 {
		mistake.Note(ctx, "not signed: "+strings.Join(held, ", ")+" (the name is in use by "+
			"another key, or was requested by several keys, rejected before, or refused by a hook); sign each by "+
			"name, see: dominion cert pending")
	}
	return a.describeDecided(ctx, "signed", r.Name, command, resp.GetSigned())
}

// RejectCert refuses the certificate requests of a name or glob. command is as for SignCert.
func (a Actor) RejectCert(ctx context.Context, r *apipb.RejectCertRequest, command string) (Outcome, error) {
	resp, err := a.Conn.Admin.RejectCert(ctx, r)
	if err != nil {
		return Outcome{}, a.addRequestsAtSites(ctx, command, err)
	}
	return a.describeDecided(ctx, "rejected", r.Name, command, resp.GetRejected())
}

// describeDecided lists the names that were signed or rejected. An empty list is an error.
func (a Actor) describeDecided(ctx context.Context, done, asked, command string, names []string) (Outcome, error) {
	if len(names) == 0 {
		err := call.Errorf(call.NotFound, "no certificate request matches %q; see: dominion cert pending", asked)
		return Outcome{}, a.addRequestsAtSites(ctx, command, err)
	}

	out := Outcome{Document: map[string][]string{done: names}}
	for _, name := range names {
		out.Lines = append(out.Lines, done+" "+name)
	}
	_, bare := enrol.CutRole(asked)
	if _, notAName := input.Name(bare); notAName != nil {
		out.Warnings = DescribeRequestsAtSites(ctx, a.Conn, command)
	}
	return out, nil
}

// addRequestsAtSites names the sites that may have a request that this overlord has not found.
func (a Actor) addRequestsAtSites(ctx context.Context, command string, err error) error {
	if call.CodeOf(err) != call.NotFound {
		return err
	}
	sentences := DescribeRequestsAtSites(ctx, a.Conn, command)
	if len(sentences) == 0 {
		return err
	}
	return owners.Refuse(slices.Insert(sentences, 0, "no such request is pending at this overlord")...)
}

// compareRequestedKeys says which of the requests for a name or glob have the key that this computer knows, and reports
// whether one has another.
func (a Actor) compareRequestedKeys(ctx context.Context, name, fingerprint string) (differs bool, _ error) {
	ask := &apipb.CertsRequest{PendingOnly: true, Name: strings.TrimPrefix(name, "minion/")}
	resp, err := a.Conn.Admin.Certs(ctx, ask)
	if code := call.CodeOf(err); code == call.Denied || code == call.Invalid {
		return false, nil // The right to sign needs no right to list, and signing explains a wrong name.
	} else if err != nil {
		return false, err
	}
	known, err := FindKnownKeys(ctx, a.Conn, resp.GetPending()...)
	if err != nil {
		return false, err
	}

	for _, r := range resp.GetPending() {
		which := "the request"
		if r.GetRejected() {
			which = "a request that was REJECTED"
		}
		isMeant := fingerprint == "" || fingerprint == r.GetFingerprint()
		switch {
		case !isMeant || known.KeyFor(r) == "":
		case known.Differs(r):
			differs = true
			mistake.Note(ctx, fmt.Sprintf("%s: %s has the key %s, but the machine had %s. Unless the machine was "+
				"reinstalled, somebody is impersonating it",
				known.Describe(r), which, r.GetFingerprint(), known.KeyFor(r)))
		default:
			mistake.Note(ctx, fmt.Sprintf("%s has %s, %s", which, known.Describe(r), r.GetFingerprint()))
		}
	}
	return differs, nil
}

// DescribeChangedNodes returns the line for the nodes to which something was done, such as "approved".
func DescribeChangedNodes(done string, nodes []*apipb.Node) string {
	if len(nodes) == 0 {
		return "nothing to do"
	}

	var names []string
	for _, n := range nodes {
		names = append(names, n.GetName())
	}
	return done + " " + target.Fold(names)
}

// DescribeUnknownNodes returns the failure for the folded names that are not those of nodes.
func DescribeUnknownNodes(unknown string) string {
	return "no node has the name " + unknown + "; dominion node list shows them"
}
