package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion/rules"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
)

func (d *groupRules) setting() cli.Setting { return cli.Setting{Kind: "rules", Name: d.Group} }

// previewRules shows what signing next would change.
func (a *app) previewRules(ctx context.Context, conn *client.Conn, served, next *groupRules) error {
	p, err := compareRules(ctx, conn, served, next)
	if err != nil || !preview.Changes(p) {
		return a.ShowPreview(next.setting(), p, err)
	}

	if err := a.checkKeptRules(served, next); err != nil {
		return err
	}
	a.noteTakeover(conn, served, next)
	if err := conn.CheckPersonalKey(ctx); err != nil { // A job that only previews should not have the key.
		p.Notes = append(p.Notes, "this computer could not sign the change: "+call.DetailOf(err))
	}
	return a.ShowPreview(next.setting(), p, nil)
}

// areRulesSet reports whether signing next would change nothing. After any doubt or error the rules are signed, which
// also reports a refusal.
func areRulesSet(ctx context.Context, conn *client.Conn, served, next *groupRules) bool {
	if next.isTakenOver || !slices.Equal(served.Rules, next.Rules) {
		return false
	}
	p, err := compareRules(ctx, conn, served, next)
	return err == nil && !preview.Changes(p)
}

// compareRules compares next with the signed bytes that the overlord has served. The overlord's word can add a
// difference, but never remove one.
func compareRules(ctx context.Context, conn *client.Conn, served, next *groupRules) (*apipb.Preview, error) {
	body, err := json.Marshal(next.Document)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Previews.PreviewSetRules(ctx, &apipb.PreviewRulesRequest{Body: body})
	if err != nil {
		return nil, err
	}

	self, signer := cmp.Or(conn.Login().Operator, "root"), served.Signer.Identity.Name
	p := preview.Compare(listRuleFields(signer, served.Rules), listRuleFields(self, next.Rules))
	if p.Action == preview.Add || p.Action == preview.Remove {
		return p, nil
	}

	stale := resp.GetStale()
	if served.Overlord != next.Overlord {
		stale = "signed for another overlord"
	}
	if stale == "" && signer == self {
		stale, err = explainStaleRules(ctx, conn, served)
	}
	preview.AddStale(p, stale)
	return p, err
}

// explainStaleRules says why rules in this operator's name need a new signature, or returns "".
func explainStaleRules(ctx context.Context, conn *client.Conn, d *groupRules) (string, error) {
	if d.origin != nil && d.origin.doubt != "" {
		return d.origin.doubt, nil
	}
	if why, err := conn.ExplainOtherSignature(ctx, d.Signer.Leaf, d.Claim.Keep()); why != "" || err != nil {
		return why, err
	}

	stopped, err := findStoppedRules(ctx, conn, []groupRules{*d})
	if where := stopped[d.Group]; where != "" {
		return "stopped by the roster " + where, nil
	}
	return "", err
}

// listRuleFields returns nil for a group without rules.
func listRuleFields(signer string, list []rules.Shared) []preview.Field {
	if len(list) == 0 {
		return nil
	}

	fields := []preview.Field{{Name: "signer", Value: signer}}
	for _, r := range list {
		exact := fmt.Sprintf("%#v", r)
		fields = append(fields, preview.Field{Name: "rule " + r.Name, Value: exact, Shown: describeRule(r)})
	}
	return fields
}

func describeRule(r rules.Shared) string {
	var parts []string
	add := func(isSet bool, name, value string) {
		if isSet {
			parts = append(parts, name+" "+value)
		}
	}

	sections := r.Outside()
	add(sections != nil, "outside", strings.Join(sections, ","))
	add(sections == nil && r.When != "", "when", r.When)
	add(r.Critical != "", "critical", r.Critical)
	add(r.For != 0, "for", phrase.Duration(r.For))
	add(r.Every != 0, "every", phrase.Duration(r.Every))
	add(r.Text != "", "text", r.Text)
	return strings.Join(parts, "; ")
}
