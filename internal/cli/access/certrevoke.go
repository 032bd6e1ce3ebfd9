package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/machine/label"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// takeoverWait is how long cert revoke waits for a standby to take over.
const takeoverWait = time.Minute

func (a *app) certRevokeCmd() *cobra.Command {
	req, dry := &apipb.RevokeCertRequest{}, false
	cmd := &cobra.Command{
		Use: "revoke [ROLE/]NAME", Short: "Lock out a machine, an operator or a sub-overlord",
		Long: `Revoke revokes the certificates of NAME, and lists everything that is closed,
cancelled or revoked with them: sessions, open terminals and tunnels, waiting
orders, tokens made for NAME or by NAME, and the approval of its node for
network boot. It revokes the key, so no overlord accepts it any more. Revoking a
sub-overlord revokes its whole branch, with every overlord and machine below it.

Commands that are already running continue; stop them with dominion job cancel.
Two kinds of line in the output need your attention:

  MAY RUN     These machines already have an order or a schedule and could not be
              told of the revocation, so they may still run it.
  NO CLEANUP  These machines will skip their cleanup steps (those marked always).

A machine stays in the fleet until you revoke or remove it, even if its
certificates expire while it is switched off.`,
		Example: `  # Lock out a machine
  dominion cert revoke web1 --reason 'disk sold'
  # Preview the effects of revoking an operator
  dominion cert revoke operator/alice --dry-run`,
		Args: cli.Args(1, 1, "a name"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		if role, name, ok := strings.Cut(words[0], "/"); ok {
			if cmd.Flags().Changed("role") && role != req.Role {
				return cli.Usagef("the role in %s conflicts with --role %s", words[0], req.Role)
			}
			req.Role, words[0] = role, name
		}
		if req.Name = words[0]; dry {
			req.Name, req.DryRunName = "", words[0]
		}
		awaitActiveHost(ctx, a.App, conn)
		skipped := listSkippedCleanup(ctx, conn, req.Role, words[0])
		resp, err := conn.Admin.RevokeCert(ctx, req)
		if err != nil {
			return err
		}
		if resp.GetUnrecorded() && req.Role == "overlord" {
			defer a.Note("dominion cert revoke: %s cannot be notified, so orders that are queued for its machines "+
				"may still run; shut down the sub-overlord and its machines", words[0])
		}
		return cmp.Or(showRevocation(a.App, conn, words[0], dry, resp, skipped), exitIfUnreached(dry, resp))
	})
	cmd.Flags().StringVar(&req.Role, "role", "minion", "`ROLE` of the certificate: minion, operator or overlord")
	cmd.Flags().StringVar(&req.Serial, "serial", "", "revoke only the certificate with this `SERIAL`, in hex")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "record `TEXT` in the revocation list and the audit log")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would be revoked or cancelled")
	return cmd
}

// awaitActiveHost waits while none of an overlord's several hosts is active.
func awaitActiveHost(ctx context.Context, a *cli.App, conn *client.Conn) {
	if conn.Local() || !strings.Contains(conn.Where(), ",") {
		return
	}
	ctx, stop := context.WithTimeout(ctx, takeoverWait)
	defer stop()
	for try := 0; ; try++ {
		_, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
		if call.CodeOf(err) != call.Unavailable {
			return
		}
		if try == 0 {
			a.Note("dominion cert revoke: no host of the overlord is active; waiting up to %s for one to take over", takeoverWait)
		}
		if await.Sleep(ctx, time.Second/2) != nil {
			return
		}
	}
}

func tokenIDs(tokens []*apipb.Token) []string {
	ids := []string{}
	for _, t := range tokens {
		ids = append(ids, t.GetId())
	}
	return ids
}

// listSkippedCleanup returns the lists of steps whose cleanup the revocation of a name leaves out.
func listSkippedCleanup(ctx context.Context, conn *client.Conn, role, name string) []document.StoppedSteps {
	name = strings.ToLower(name)
	if role == string(pki.Operator) {
		return admin.ListSkippedCleanup(ctx, conn, &apipb.ListRunningStepsRequest{Operator: name})
	}
	return admin.ListSkippedCleanup(ctx, conn, &apipb.ListRunningStepsRequest{Peer: name})
}

func showRevocation(
	a *cli.App, conn *client.Conn, name string, dry bool, m *apipb.RevokeCertResponse, skipped []document.StoppedSteps,
) error {
	if len(m.GetOtherSerials()) > 0 { // Work that depends on another key goes on.
		skipped = slices.DeleteFunc(skipped, func(s document.StoppedSteps) bool {
			return !slices.Contains(m.GetJobs(), s.Job) && !slices.Contains(m.GetSchedules(), s.Schedule)
		})
	}
	if m.GetUnlisted() {
		a.Note("dominion cert revoke: only this overlord refuses %s for now; the other overlords will get the "+
			"revocation when the host with the root key is reachable again", name)
	}
	if a.Output != cli.OutText {
		return a.Document(describeRevocation(dry, m, skipped))
	}
	if err := a.Text("%s\n", revocationHead(name, dry, m)); err != nil {
		return err
	}
	serial, _ := conn.ServedRoster()
	table := append(revocationTable(dry, serial > 0, m), admin.DescribeStoppedSteps(skipped)...)
	return a.Write([]byte(a.FormatAdvice(table)))
}

func exitIfUnreached(dry bool, m *apipb.RevokeCertResponse) error {
	mayRun := len(m.GetUnreached()) > 0 || len(m.GetSchedulesMayRun()) > 0 || m.GetUntold() != ""
	return cli.ExitIfMayRun(mayRun && !dry)
}

func describeRevocation(dry bool, m *apipb.RevokeCertResponse, skipped []document.StoppedSteps) document.Revocation {
	list := func(s []string) []string { return append([]string{}, s...) }
	var moved []document.Moved
	for _, machine := range m.GetMoved() {
		moved = append(moved, document.Moved{Name: machine.GetName(), Overlord: machine.GetOverlord()})
	}
	return document.Revocation{
		Overlords: m.GetOverlords(), Untold: m.GetUntold(), Moved: moved, MayHaveMoved: m.GetMayHaveMoved(),
		KeyAtSite: m.GetKeyAtSite(),
		DryRun:    dry, Revoked: list(m.GetSerials()), List: m.GetNumber(), Unlisted: m.GetUnlisted(),
		Tokens: tokenIDs(m.GetTokens()), Requests: list(m.GetRequests()), Nodes: m.GetNodes(), Jobs: list(m.GetJobs()),
		Streams: m.GetStreams(), Machines: m.GetMachines(), OtherSerials: list(m.GetOtherSerials()),
		SharedTokens: tokenIDs(m.GetSharedTokens()), Groups: list(m.GetGroups()), Rules: list(m.GetRules()),
		SameKey: m.GetSameKey(), Labels: m.GetLabels(), Schedules: m.GetSchedules(),
		SchedulesMayRun: m.GetSchedulesMayRun(), MayRun: document.UnreachedOf(m.GetUnreached()),
		Unrecorded: m.GetUnrecorded(), Barred: m.GetBarred(), Steps: skipped,
	}
}

func revocationHead(name string, dry bool, m *apipb.RevokeCertResponse) string {
	certs := phrase.Plural(len(m.GetSerials()), "certificate") + " of " + name
	if m.GetKeyAtSite() != "" {
		certs = "the key of " + name
	}
	switch {
	case m.GetUnrecorded():
		return "the restored store has no record of a certificate for " + name + "; any such certificate will be " +
			"revoked when it is seen"
	case len(m.GetSerials()) == 0 && m.GetKeyAtSite() == "":
		return name + " has no valid certificate"
	case dry && m.GetRemoved():
		return "would remove " + name + " from the fleet; its certificates have expired"
	case dry:
		return "would revoke " + certs
	case m.GetUnlisted():
		return "revoked " + certs
	case m.GetNumber() == 0:
		return "removed " + name + " from the fleet; its certificates had expired"
	}
	return fmt.Sprintf("revoked %s; revocation list %d", certs, m.GetNumber())
}

func revocationTable(dry, hasRoster bool, m *apipb.RevokeCertResponse) (t ui.Table) {
	verb := "ended"
	if dry {
		verb = "would end"
		for _, serial := range m.GetSerials() {
			t = append(t, []string{verb, "certificate " + serial})
		}
	}
	if m.GetBarred() {
		t = append(t, []string{verb, "access by single sign-on; to allow it again: dominion operator admit"})
	}
	for _, k := range m.GetTokens() {
		t = append(t, []string{verb, fmt.Sprintf("token %s for %s %.80s, created by %s",
			k.GetId(), k.GetRole(), k.GetName(), k.GetCreatedBy())})
		if k.GetEphemeralMs() > 0 {
			t = append(t, []string{"WARNING", "launch templates that use this token can no longer add machines; to " +
				"create a new token: " +
				"dominion token create --cloud-init --succeeds " + k.GetId() + " --to user-data"})
		}
	}
	for _, key := range m.GetRequests() {
		t = append(t, []string{verb, "certificate request for key " + key})
	}
	if m.GetNodes() != "" {
		t = append(t, []string{verb, "approval of node " + m.GetNodes() + "; to approve it again: dominion node " +
			"approve"})
	}
	for _, job := range m.GetJobs() {
		t = append(t, []string{verb, "waiting calls of job " + job})
	}
	if groups := m.GetGroups(); len(groups) > 0 {
		t = append(t, []string{verb, "membership of @" + strings.Join(groups, ", @")})
	}
	if labels := label.Set(m.GetLabels()); len(labels) > 0 {
		t = append(t, []string{verb, "labels " + labels.String()})
	}
	for _, group := range m.GetRules() {
		t = append(t, []string{verb, "rules for " + group + "; to keep them: dominion rule sign " + shellword.Quote(group)})
	}
	for _, name := range m.GetSchedules() {
		t = append(t, []string{verb, "schedule " + name + "; " + schedules.DescribeTakeover(name, hasRoster)})
		if machines := m.GetSchedulesMayRun()[name]; machines != "" {
			t = append(t, []string{"MAY RUN", "schedule " + name + " on " + machines + " (could not be notified) " +
				"for up to 30 days"})
		}
	}
	if m.GetStreams() > 0 {
		t = append(t, []string{verb, phrase.Plural(int(m.GetStreams()), "open stream")})
	}
	if m.GetMachines() != "" {
		t = append(t, []string{verb, "the route through this sub-overlord to " + m.GetMachines()})
	}
	if m.GetOverlords() != "" {
		t = append(t, []string{verb, "certificates of the overlords below it: " + m.GetOverlords()})
	}
	if m.GetUntold() != "" {
		t = append(t, []string{"MAY RUN", "schedules and waiting orders on " + m.GetUntold() +
			" (could not be notified) for up to 30 days; stop Dominion there"})
	}
	t = append(t, describeMoves(m)...)
	for _, u := range m.GetUnreached() {
		t = append(t, []string{"MAY RUN", admin.DescribeUnreached(u)})
	}
	for _, serial := range m.GetOtherSerials() {
		t = append(t, []string{"STAYS", "certificate " + serial + ", which has a different key; omit --serial to " +
			"revoke all certificates"})
	}
	for _, id := range m.GetSameKey() {
		t = append(t, []string{"STAYS", id + ", which has the same key; if the key was stolen: dominion cert revoke " + id})
	}
	for _, k := range m.GetSharedTokens() {
		t = append(t, []string{"STAYS", fmt.Sprintf("token %s, which this machine has seen and which can enrol "+
			"other machines; if it was stolen: dominion token revoke %[1]s", k.GetId())})
	}
	return t
}

// describeMoves returns the rows for the machines that keep their keys.
func describeMoves(m *apipb.RevokeCertResponse) (t ui.Table) {
	for _, machine := range m.GetMoved() {
		name := machine.GetName()
		t = append(t, []string{"MOVED", fmt.Sprintf("%s is enrolled at %s, so it keeps its key and loses only the "+
			"certificates of this overlord", name, machine.GetOverlord())})
		if len(m.GetLabels())+len(m.GetGroups()) > 0 {
			t = append(t, []string{"STAYS", "at the top, those labels and groups go on excluding " + name})
		}
	}
	if names := m.GetMayHaveMoved(); names != "" {
		t = append(t, []string{"STAYS", "the key of " + names + " at other overlords, because the top overlord " +
			"did not report whether the machine has moved to one of them"})
	}
	return t
}
