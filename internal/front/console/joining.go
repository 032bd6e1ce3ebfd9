package console

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/admin"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

const joiningPerPage = 50

type joiningPage struct {
	Requests  []*apipb.PendingRequest
	AtSites   []string // AtSites has a sentence for each site at which requests wait, or may wait.
	Known     admin.KnownKeys
	Pager     pager
	Held      []*apipb.Node
	Boots     []*apipb.BootProgress
	Capsules  []capsuleRow
	MoreNodes int // It counts the held and booting nodes that are left out.
	HasNodes  bool
	Pin       string
	Uses      int
	Life      time.Duration
}

// capsuleRow has the nodes that are set to one capsule, and run one.
type capsuleRow struct{ Set, Running, Nodes string }

func groupByCapsule(nodes []*apipb.Node) (rows []capsuleRow) {
	names := make(map[capsuleRow][]string)
	for _, n := range nodes {
		row := capsuleRow{Set: n.GetVnfs(), Running: n.GetRunningVnfs()}
		if names[row] == nil && row != (capsuleRow{}) {
			rows = append(rows, row)
		}
		names[row] = append(names[row], n.GetName())
	}
	for i, row := range rows {
		rows[i].Nodes = phrase.FoldedNames(names[row])
	}
	return rows
}

func (c *Console) showJoining(ctx context.Context, r *request) (view, error) {
	v := view{template: "joining", title: "Joining", section: "joining", every: pulseEvery}
	nodes := r.pulse.status.GetNodes()
	d := joiningPage{
		Pin: r.pulse.status.GetPin(), HasNodes: nodes != nil, Uses: admin.InstallUses, Life: admin.InstallLife,
	}
	certs, err := c.conn.Admin.Certs(ctx, &apipb.CertsRequest{PendingOnly: true})
	if err != nil {
		return v, err
	}
	pending := certs.GetPending()
	slices.SortStableFunc(pending, func(a, b *apipb.PendingRequest) int { return ui.CompareBool(a.Rejected, b.Rejected) })
	d.Requests, d.Pager = cutPage(r.query, pending, joiningPerPage)
	if d.Known, err = admin.FindKnownKeys(ctx, c.conn, d.Requests...); err != nil {
		return v, err
	}
	if r.pulse.status.GetSubOverlords() > 0 {
		d.AtSites = admin.DescribeRequestsAtSites(ctx, c.conn, "cert pending")
	}
	if nodes.GetAll() > 0 {
		resp, err := c.conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
		if err != nil {
			return v, err
		}
		d.Capsules = groupByCapsule(resp.GetNodes())
		d.Held = slices.DeleteFunc(resp.GetNodes(), func(n *apipb.Node) bool { return n.GetApprovedMs() != 0 })
	}
	if nodes.GetAll() > 0 {
		resp, err := c.conn.NodeControl.Boots(ctx, &apipb.BootsRequest{})
		if err != nil {
			return v, err
		}
		d.Boots = resp.GetBoots()
		slices.SortStableFunc(d.Boots, func(a, b *apipb.BootProgress) int { // Only a failure has a detail.
			return ui.CompareBool(a.Detail == "", b.Detail == "")
		})
	}
	d.MoreNodes = max(0, len(d.Held)-joiningPerPage) + max(0, len(d.Boots)-joiningPerPage)
	d.Held, d.Boots = d.Held[:min(len(d.Held), joiningPerPage)], d.Boots[:min(len(d.Boots), joiningPerPage)]
	v.data = d
	return v, nil
}

// readRequester returns the request for a certificate that a form names. The fingerprint is required, so that only
// the key that the operator saw is meant.
func readRequester(form url.Values) (name, fingerprint string, err error) {
	name, fingerprint = form.Get("name"), form.Get("fingerprint")
	if name == "" || fingerprint == "" {
		return "", "", call.Errorf(call.Invalid, "a name and a fingerprint are required")
	}
	if role := form.Get("role"); role != string(pki.Minion) {
		name = role + "/" + name
	}
	return name, fingerprint, nil
}

func (c *Console) signRequest(ctx context.Context, r *request) (outcome, error) {
	name, fingerprint, err := readRequester(r.PostForm)
	if err != nil {
		return outcome{}, err
	}
	ask := &apipb.SignCertRequest{Name: name, Fingerprint: fingerprint, Replace: r.PostForm.Has("replace")}
	words, summary := []string{"cert", "sign", name, "--fingerprint", fingerprint}, "admit "+name
	if ask.Replace {
		words, summary = append(words, "--replace"), summary+", and revoke the existing certificate with that name"
	}
	request := &apipb.PendingRequest{Name: r.PostForm.Get("name"), Role: r.PostForm.Get("role"), Fingerprint: fingerprint}
	known, err := admin.FindKnownKeys(ctx, c.conn, request)
	if err != nil {
		return outcome{}, err
	}
	if note := known.Describe(request); note != "" {
		summary += " (" + note + ")"
	}
	q := Question{Command: c.commandLine(words...), Summary: summary, IsFinal: true}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.SignCert(ctx, ask, c.trimProgram(q.Command), nil))
}

func (c *Console) rejectRequest(ctx context.Context, r *request) (outcome, error) {
	name, fingerprint, err := readRequester(r.PostForm)
	if err != nil {
		return outcome{}, err
	}
	q := Question{
		Command: c.commandLine("cert", "reject", name, "--fingerprint", fingerprint),
		Summary: "reject the certificate request of " + name,
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	ask := &apipb.RejectCertRequest{Name: name, Fingerprint: fingerprint}
	return q.report(c.actor.RejectCert(ctx, ask, c.trimProgram(q.Command)))
}

func (c *Console) approveNode(ctx context.Context, r *request) (outcome, error) {
	name, err := input.Name(r.PostForm.Get("name"))
	if err != nil {
		return outcome{}, err
	}
	q := Question{
		Command: c.commandLine("node", "approve", name),
		Summary: "approve provisioning of the node " + name,
		IsFinal: true,
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	resp, err := c.conn.Nodes.ApproveNodes(ctx, &apipb.ApproveNodesRequest{Target: name})
	if err != nil {
		return outcome{}, err
	}
	if unknown := resp.GetUnknown(); unknown != "" {
		return outcome{}, errors.New(admin.DescribeUnknownNodes(unknown))
	}
	return q.reportLine(admin.DescribeChangedNodes("approved", resp.GetNodes()), nil)
}

func (c *Console) makeInstallLine(ctx context.Context, r *request) (outcome, error) {
	name := strings.TrimSpace(r.PostForm.Get("name"))
	uses, usesErr := input.Whole(r.PostForm.Get("uses"))
	life, lifeErr := input.DurationWithUnit(r.PostForm.Get("ttl"))
	if name == "" || usesErr != nil || lifeErr != nil || uses < 1 || life < time.Second {
		return outcome{}, call.Errorf(call.Invalid, "enter names, a number of machines, and a duration such as 24h")
	}
	terms := fmt.Sprintf("%s named %s, within %s", phrase.Count(int(uses), "machine"), name, phrase.Duration(life))
	q := Question{Summary: "create a token for " + terms, Command: c.commandLine(
		"token", "create", "--install", "--name", name, "--uses", fmt.Sprint(uses), "--ttl", phrase.Duration(life),
	)}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	ask := &apipb.CreateTokenRequest{Name: name, Uses: uint64(uses), LifeMs: uint64(life.Milliseconds())}
	token, err := admin.CreateToken(ctx, c.conn, ask, true)
	if err != nil {
		return outcome{}, err
	}
	lines := "Run this command on each machine. It will not be shown again.\n" +
		admin.DescribeInstallLine(token.Info, token.Where)
	shown := result{Lines: strings.Split(lines, "\n"), Secret: token.Invitation.Line(), Command: q.Command}
	return outcome{result: shown}, nil
}
