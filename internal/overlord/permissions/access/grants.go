package access

import (
	"context"
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

// A token or the approval of a node acts later on a person's right. The policy in force judges it then, as a request
// at the time when it was made. Root on the socket and the overlord itself need no right.

// ChooseTokenAction returns the action that makes a token for a role.
func ChooseTokenAction(role pki.Role, hasLabels bool) policy.Action {
	switch {
	case role == pki.Operator:
		return policy.OperatorAdd
	case role == pki.Overlord:
		return policy.TokenCreateOverlord
	case hasLabels:
		return policy.TokenCreateLabels
	}
	return policy.TokenCreate
}

// JudgeToken returns "", or says which right a token's maker has lost.
func (ac *Control) JudgeToken(ctx context.Context, r *store.Reader, t enrol.Token) (lost string, _ error) {
	who, isPerson, err := ac.findMaker(ctx, r, t.CreatedBy)
	if !isPerson || err != nil {
		return "", err
	}
	teams, isStored, err := r.TokenTeams(ctx, t.ID)
	if isStored {
		who.Teams = teams
	}
	return ac.describeLostRight(who, ChooseTokenAction(t.Role, len(t.Labels) > 0), t.Created), err
}

// JudgeApproval is JudgeToken for the approval of a node, by which an actor has let it enrol.
func (ac *Control) JudgeApproval(ctx context.Context, actor string, at time.Time) (lost string, _ error) {
	who, isPerson, err := ac.findMaker(ctx, &ac.Storage.DB.Reader, actor)
	if !isPerson || err != nil {
		return "", err
	}
	return ac.describeLostRight(who, policy.TokenCreate, at), nil
}

// findMaker returns an actor with the teams of her last certificate. It returns false if no policy applies to her.
func (ac *Control) findMaker(ctx context.Context, r *store.Reader, actor string) (policy.Subject, bool, error) {
	name, isOperator := strings.CutPrefix(actor, string(pki.Operator)+"/")
	if !isOperator || ac.Policy() == nil {
		return policy.Subject{}, false, nil
	}
	who, err := FindSubject(ctx, r, name)
	return who, true, err
}

// FindSubject returns an operator with the teams of her last certificate.
func FindSubject(ctx context.Context, r *store.Reader, name string) (policy.Subject, error) {
	certs, err := r.CertsOf(ctx, string(pki.Operator), name)
	if len(certs) == 0 {
		return policy.Subject{Name: name, SignedOn: strings.HasPrefix(name, pki.SignOnPrefix)}, err
	}
	leaf, _ := x509.ParseCertificate(certs[0].DER) // A damaged one has no teams.
	return policy.SubjectOf(name, leaf), err
}

func (ac *Control) describeLostRight(who policy.Subject, action policy.Action, at time.Time) string {
	r := policy.Request{Who: who, Calls: policy.CallsOf(action.Rights()...), At: at}
	d := ac.Policy().Check(r, []string{policy.Anywhere})
	if d.Denied == nil {
		return ""
	}
	return fmt.Sprintf("%s no longer has the right %s", who.Name, d.Method)
}
