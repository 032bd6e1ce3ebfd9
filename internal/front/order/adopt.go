package order

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// NarrowAdoption excludes from an order of agent.adopt the machines that would hold up all others: those that have the
// roster and would refuse or wait, and those on which it does not let this operator adopt. It describes the latter,
// or returns "". If no machine remains, the error is a NoMachineError.
func (s *Sender) NarrowAdoption(ctx context.Context, r *Request, v *client.Roster) (barredText string, _ error) {
	whole := *r
	whole.Options.Sample, whole.Options.Limit = client.Sample{}, 0
	found, err := s.Resolve(ctx, &whole)
	if err != nil {
		return "", whole.explainNoMatch(err)
	}
	states, err := s.Conn.RosterStates(ctx)
	if err != nil {
		return "", err
	}

	operator := s.Conn.Login().Operator
	work := describeCall(ctx, s.Conn, &apipb.CheckPolicyRequest{Method: r.Method, Args: []byte("{}")}, found.Names)
	done, barred := roster.SortOutAdoption(v.Roster, operator, work, states)
	if barred != nil {
		barredText = fmt.Sprintf("%s did not get the roster, because no roster line lets %s call %s there; "+
			"add a line with: dominion roster edit", phrase.FoldedNames(barred), operator, r.Method)
	}

	skipped := slices.Concat(done, barred)
	switch isEmpty := len(skipped) == len(found.Names)+len(found.Unknown); {
	case len(skipped) == 0:
		return "", nil
	case isEmpty && barred != nil:
		return barredText, NoMachineError("no machines remain")
	case isEmpty:
		return "", NoMachineError("no machines remain, because the roster is already on " + phrase.FoldedNames(done))
	case done != nil:
		s.Face.Tell("left out, because they already have the roster: %s", phrase.FoldedNames(done))
	}
	slices.Sort(skipped)
	r.Options.Exclude = strings.TrimPrefix(r.Options.Exclude+","+target.Fold(skipped), ",")
	return barredText, nil
}
