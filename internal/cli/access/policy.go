package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

func (a *app) policyCmd() *cobra.Command {
	return cli.ParentCommand("policy", "Show and test what operators may do",
		`Without a policy, every operator may do everything. With one, an operator may do
only what a line of the policy allows (role-based access control, RBAC). The
policy never limits root on the overlord's host.

Write the lines to /var/lib/dominion/overlord/policy.yaml:

  - {operators: "alice", methods: "@admin", read: "*", targets: "*"}
  - {team: web, members: "bob,carol"}
  - {teams: web, methods: "@read-only", read: "facts,jobs", targets: "web*"}
  - {teams: web, methods: service.restart, targets: "web*",
     when: 'args.name == "nginx"'}

  operators  who may act: names or globs, separated by commas
  teams      who may act, by team
  methods    what they may call: methods or globs. "dominion run" calls
             command.run. @read-only stands for all methods that only read,
             and @admin for all methods and administrative actions
  targets    on which machines (dominion help targets)
  when       a condition in CEL over args, count, labels and now
  read       what they may read: facts, jobs, outputs, or "*" for everything.
             @admin on "*" includes that, unless the line has read or when
  roster     "required": the line applies only to people in the roster.
             "approvals": the same, but only for methods for which the roster
             requires an approval

Administrative actions, such as token.create, are listed under methods too, and
their line needs targets: "*". The glob "*" under methods does not include the
actions of cert, token, operator, overlord, cluster.key and audit.redact; list
those explicitly, or use @admin.

A machine can have its own policy, which no overlord overrides. @admin does not
bypass that policy or a roster, and cannot be used in either of them.`,
		`  # Find mistakes in the file
  dominion config check
  # Apply it
  dominion reload
  # Try it
  dominion policy check bob web1 service.restart sshd`,
		a.policyShowCmd(), a.policyCheckCmd())
}

func listPolicyRows(d document.Rights) (t ui.Table) {
	for _, l := range d.Lines {
		t = append(t, []string{fmt.Sprint("line ", l.Line), l.String()})
	}
	if d.Roster == nil {
		return t
	}

	t = append(t, []string{"roster", d.Roster.Summarize(d.Operator)})
	for _, l := range d.Roster.Lines {
		t = append(t, []string{fmt.Sprint("roster line ", l.Line), l.String()})
	}
	for _, r := range d.Roster.Rights {
		t = append(t, []string{"right " + r.ID, r.Methods + " on " + r.Targets + ", until " + phrase.StampOf(&r.Until)})
	}
	if d.Roster.KeyProblem != "" {
		t = append(t, []string{"ssh key", d.Roster.KeyProblem})
	}
	return t
}

// addStanding adds what the roster says of an operator, unless there is none or that is hidden from the caller.
func addStanding(ctx context.Context, conn *client.Conn, d *document.Rights) error {
	v, err := conn.Roster(ctx)
	_, digest := conn.ServedRoster()
	if v != nil || err == nil && digest == roster.Hidden && d.Operator == conn.Login().Operator {
		d.Roster = document.StandingOf(v, d.Operator)
	}
	if err != nil || v == nil || !v.Policy.HasApprovals() {
		return err
	}
	rights, err := order.ListRights(ctx, conn)
	d.Roster.AddRights(d.Operator, rights)
	return err
}

func (a *app) policyShowCmd() *cobra.Command {
	var wantsText bool
	cmd := &cobra.Command{
		Use: "show [OPERATOR]", Aliases: []string{"list"},
		Short: "Show the policy in force, or one operator's lines",
		Long: `Show prints the lines of the policy that the overlord has loaded, which may
differ from the file. Without the right overlord.policy, you see only the lines
that apply to you.

--text prints the stored policy as it was in its file, with the comments.`,
		Example: `  # Show the lines for bob and his teams
  dominion policy show bob
  # Save a copy of the policy in force
  dominion policy show --text >policy.copy`,
		Args: cli.Args(0, 1, "an operator"), ValidArgsFunction: a.CompleteOperator,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.ShowPolicyRequest{Operator: strings.Join(words, ""), All: len(words) == 0}
			resp, err := conn.Access.ShowPolicy(ctx, req)
			if err != nil {
				return err
			}
			if wantsText {
				return a.printPolicyText(resp, words)
			}
			d := document.RightsOf(resp)
			if !d.All {
				err = addStanding(ctx, conn, &d)
			}
			switch {
			case err != nil:
				return err
			case a.Output != cli.OutText:
				return a.Document(d)
			case len(d.Above) > 0:
				a.Note("dominion policy show: operators must pass the policy of %s, and any lines that follow; to "+
					"see that policy, run this command there", strings.Join(d.Above, " and "))
			case d.All && d.Unlimited:
				a.Note("dominion policy show: there is no policy, so every operator may do everything; to set one, " +
					"write policy.yaml in the overlord's state directory, and run: dominion reload")
			case d.All && len(d.Lines) == 0:
				a.Note("dominion policy show: no policy lines are in effect, so only root has access; see: " +
					"dominion status")
			case !d.All:
				a.Note("dominion policy show: rights of %s: %s", d.Operator, d.Summarize())
			}
			return a.Write([]byte(a.FormatPairs(listPolicyRows(d))))
		}),
	}
	cmd.Flags().BoolVar(&wantsText, "text", false, "print the text of the policy; needs the right overlord.policy")
	return cmd
}

func (a *app) printPolicyText(resp *apipb.ShowPolicyResponse, words []string) error {
	switch {
	case len(words) > 0 || a.Output != cli.OutText:
		return cli.Usagef("--text prints the whole file; omit the operator and --output")
	case !resp.All:
		return call.Errorf(call.Denied, "--text needs the right overlord.policy")
	case len(resp.Text) == 0:
		return errors.New("the overlord has no text of a policy; see: dominion status")
	}
	if _, err := policy.Parse(resp.Text); err != nil { // A valid policy has no control characters.
		return fmt.Errorf("the overlord's answer: %v", err)
	}
	return a.Write(resp.Text)
}

func (a *app) policyCheckCmd() *cobra.Command {
	var at, draftFile string
	req := new(apipb.CheckPolicyRequest)
	cmd := &cobra.Command{
		Use: "check OPERATOR TARGET METHOD [ARGUMENT]...", Short: "Check whether a call is allowed, and by which " +
			"policy line",
		Long: `Check tests whether the overlord's policy and the roster allow a call. It runs
nothing. Write the arguments as for dominion call.

The exit status is 3 unless the operator may make the call on every machine of
TARGET without a second person's approval. To ask about another operator, you
need the right overlord.policy.

With --draft, check evaluates a file in place of the policy in force, with the
fleet's real groups and labels. The file is not put in force. You need the right
overlord.policy, and must be allowed to read the facts of all machines.`,
		Example: `  # May alice restart sshd?
  dominion policy check alice web1 service.restart sshd
  # And nginx, on Saturday?
  dominion policy check alice 'web*' service.restart nginx --at 'sat 10:00'
  # Try an administrative action
  dominion policy check bob '*' token.create
  # Try a policy before it is deployed
  dominion policy check bob web1 service.restart nginx --draft policy.yaml`,
		Args: cli.Args(3, -1, "an operator, a target and a method"),
		ValidArgsFunction: func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(words) == 0 {
				return a.Ask(cmd, cli.OperatorNames)
			}
			return a.CompleteCall(cmd, words[1:], word)
		},
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		req.Operator, req.Target, req.Method = words[0], words[1], strings.ToLower(words[2])
		if at != "" {
			t, err := cli.ParseMoment(at, time.Now(), 1)
			if strings.HasPrefix(at, "+") {
				t, err = cli.ParseAt(at, time.Now())
			}
			if err != nil {
				return cli.Usagef("--at: %v", err)
			}
			req.AtMs = t.UnixMilli()
		}
		if !policy.IsAction(req.Method) {
			versions, err := conn.Versions(ctx, req.Method)
			if err != nil {
				return err
			}
			// Without any argument the question is about the method alone.
			if req.Args, err = cli.ParseWords(ctx, a.Stdin, versions, words[3:]); err != nil && len(words) > 3 {
				return err
			}
		}
		if cmd.Flags().Changed("draft") {
			return a.checkDraft(ctx, conn, req, draftFile)
		}
		return a.checkPolicy(ctx, conn, req)
	})
	cmd.Flags().StringVar(&draftFile, "draft", "", "evaluate the policy in `FILE` instead of the one in force")
	cmd.Flags().StringVar(&at, "at", "", "evaluate the policy for this `TIME` instead of now")
	cmd.Flags().StringSliceVar(&req.Teams, "team", nil, "assume that single sign-on has put the operator into this `TEAM`")
	return cmd
}

func (a *app) checkPolicy(ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest) error {
	check, err := order.CheckCall(ctx, conn, req)
	if err != nil {
		return err
	}
	return a.showCheck(check, req.Method)
}

// checkDraft parses the file here too, so that a mistake is reported with the file's name.
func (a *app) checkDraft(ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest, file string) error {
	draft, err := cli.ReadInput(a.Stdin, file, policy.MaxFile)
	var p *policy.Policy
	if err == nil {
		p, err = policy.Parse(draft)
	}
	if err = cmp.Or(err, p.Misread()); err != nil {
		return cli.Usagef("--draft %s: %v", file, err)
	}

	check, err := order.CheckCallInDraft(ctx, conn, req, draft)
	if err != nil {
		return err
	}
	return a.showCheck(check, req.Method)
}

func (a *app) showCheck(check document.Check, method string) error {
	var exit error
	if !check.Allowed {
		exit = cli.QuietExit(cli.ExitIncomplete)
	}
	if a.Output != cli.OutText {
		return cmp.Or(a.Document(check), exit)
	}

	rows := jobview.ListVerdictRows(check.Verdicts, method)
	for _, note := range check.Notes {
		rows = append(rows, []string{"note", note})
	}
	return cmp.Or(a.Write([]byte(a.FormatAdvice(rows))), exit)
}
