package routes

import (
	"bytes"
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Limits of a page of session.map with details, in bytes. Together they stay below session.MaxCallOutput.
const (
	detailPageBytes = 2 << 20
	maxGroupsBytes  = 1 << 20
	maxFactsBytes   = 256 << 10
	maxDetailText   = 500
)

// Machines describes machines that are directly below this overlord, in the order of names.
func (rt *Router) Machines(ctx context.Context, names []string, facts, certs bool) ([]*apipb.Minion, error) {
	rows, err := rt.Storage.Minions(ctx, names, facts)
	if err != nil {
		return nil, err
	}
	out := make([]*apipb.Minion, len(names))
	for i, n := range names {
		m := rows[n]
		m.HasStringFunctions = true
		out[i] = m
		st, ok := rt.Fleet.State(n)
		if !ok {
			continue
		}
		m.Connected, m.Problem = st.Session != nil, st.Problem(time.Now(), rt.access.Revocations().Number())
		m.SinceMs, m.LastSeenMs = apipb.Millis(st.Since), apipb.Millis(st.Since)
		m.Overlord, m.DialAddress, m.Ephemeral = st.Sub, st.DialAddress, rt.IsEphemeral(n)
		if text := rt.Fleet.CloneText(n); text != "" {
			m.Cloned, m.Problem = true, text
		}
		if st.Session == nil {
			continue
		}
		m.Address, m.LastSeenMs = st.Session.RemoteAddr().String(), apipb.Millis(time.Now())
		if leaf := st.Session.PeerCert(); certs {
			m.Chain = [][]byte{leaf.Raw}
			if issuer := rt.Keys.IssuerOf(leaf); issuer != nil {
				m.Chain = append(m.Chain, issuer.Raw)
			}
		}
	}
	return out, nil
}

// addDetails gives each of this overlord's machines its Detail.
func (rt *Router) addDetails(ctx context.Context, machines []session.MapMachine, facts bool) error {
	names := make([]string, len(machines))
	for i := range machines {
		names[i] = machines[i].Name
	}
	rows, err := rt.Machines(ctx, names, facts, false)
	if err != nil {
		return err
	}
	for i, m := range rows {
		st, _ := rt.Fleet.State(m.Name) // a machine that was just removed refuses nothing
		machines[i].Alive, machines[i].Problem = m.Connected, truncate.Line(m.Problem, maxDetailText)
		machines[i].Detail = &session.MapDetail{
			SinceMs: m.SinceMs, LastSeenMs: m.LastSeenMs, CertExpiresMs: m.CertExpiresMs,
			Version: m.AgentVersion, Address: m.Address, DialAddress: m.DialAddress,
			Cloned: m.Cloned, Refusing: m.Connected && !st.Refusal.Since.IsZero(),
			Facts: m.Facts, FactsAtMs: m.FactsAtMs, Labels: m.Labels,
		}
		if p := m.Maintenance; p != nil {
			machines[i].Detail.Maintenance = maintenanceOf(p)
		}
	}
	return nil
}

func maintenanceOf(p *apipb.Maintenance) *session.MapMaintenance {
	return &session.MapMaintenance{SinceMs: p.SinceMs, UntilMs: p.UntilMs, Operator: p.Operator, Reason: p.Reason}
}

// describeAsAsked is describe with the details and facts that a question asks for.
func (rt *Router) describeAsAsked(
	ctx context.Context, names []string, ask session.MapArgs,
) ([]session.MapMachine, error) {
	machines, err := rt.describe(ctx, names)
	if err == nil && ask.Details {
		err = rt.addDetails(ctx, machines, ask.Facts)
	}
	return machines, err
}

// detailSize estimates the encoded size of a Detail, which may be nil.
func detailSize(d *session.MapDetail) int {
	if d == nil {
		return 0
	}
	size := len(d.Facts) + len(d.Version) + len(d.Address) + len(d.DialAddress) + 270
	for key, value := range d.Labels {
		size += len(key) + len(value) + 6
	}
	if p := d.Maintenance; p != nil {
		size += len(p.Operator) + len(p.Reason) + 100
	}
	return size
}

// foldedGroups returns this overlord's groups for its parent.
func (rt *Router) foldedGroups(ctx context.Context) (map[string]string, error) {
	all, err := rt.targets.ListOwnGroups(ctx, rt.Fleet.Names())
	if err != nil {
		return nil, err
	}
	out, size := make(map[string]string, len(all)), 0
	for name, members := range all {
		out[name] = target.Fold(members)
		if size += len(name) + len(out[name]) + 6; size > maxGroupsBytes {
			return nil, call.Errorf(call.TooMany, "the member lists of its groups exceed the limit of %d bytes",
				maxGroupsBytes)
		}
	}
	return out, nil
}

// minionOf converts what an overlord says of a machine, and bounds each part of it.
func minionOf(m *session.MapMachine) *apipb.Minion {
	text := func(s string) string { return truncate.Line(s, maxDetailText) }
	out := &apipb.Minion{
		Name: m.Name, Connected: m.Alive, Overlord: m.Overlord, Fingerprint: m.Fingerprint, Problem: text(m.Problem),
		Ephemeral: m.Ephemeral,
	}
	d := m.Detail
	if d == nil {
		return out
	}
	out.SinceMs, out.LastSeenMs = directory.BoundTime(d.SinceMs), directory.BoundTime(d.LastSeenMs)
	out.CertExpiresMs, out.FactsAtMs = directory.BoundTime(d.CertExpiresMs), directory.BoundTime(d.FactsAtMs)
	out.AgentVersion, out.Address, out.DialAddress = text(d.Version), text(d.Address), text(d.DialAddress)
	out.Cloned = d.Cloned
	if p := d.Maintenance; p != nil {
		out.Maintenance = &apipb.Maintenance{
			Machines: m.Name, SinceMs: directory.BoundTime(p.SinceMs), UntilMs: directory.BoundTime(p.UntilMs),
			Operator: text(p.Operator), Reason: text(p.Reason),
		}
	}
	if label.Set(d.Labels).Check() == nil {
		out.Labels = d.Labels
	}
	if len(d.Facts) <= maxFactsBytes && bytes.HasPrefix(d.Facts, []byte("{")) {
		out.Facts = d.Facts
	}
	return out
}
