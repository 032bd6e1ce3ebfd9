package monitor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/machine/where"
	"dominion/internal/minion/rules"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/pki"
	"dominion/internal/work/mistake"
)

func (a *app) ruleCmd() *cobra.Command {
	return cli.ParentCommand("rule", "Raise events from metrics, such as a full disk",
		`A rule is a condition on a machine's metrics. You set it for a group, or for all
machines with '*', and the overlord sends it to those machines at once. A
machine raises an event when a rule changes state. You need no rule to detect
machines that are offline: the overlord raises that event itself. To have events
sent to you as alerts, see: dominion alert add

Whenever you change a rule, you sign all rules of that group. If your
certificate is revoked, those rules stop until another operator signs them. They
are also paused for as long as the policy does not allow you to set rules.`,
		`  # Warn of disks that are over 90% full
  dominion rule set '*' disk-full --when 'disk.exists(d, disk[d].percent > 90)'
  # List the rules
  dominion rule list`,
		a.ruleSetCmd(), a.ruleListCmd(), a.ruleRemoveCmd(), a.ruleSignCmd())
}

// groupRules is the verified rules document of one group.
type groupRules struct {
	rules.Opened
	revoked bool
	denied  bool
	origin  *rulesOrigin // origin is nil without a roster, and after the operator has agreed to the rules.

	isTakenOver bool // isTakenOver says that the operator has asked to become the signer.
}

// readRules verifies the documents, so that an overlord cannot slip in a rule for us to sign.
func readRules(ctx context.Context, conn *client.Conn) (docs []groupRules, err error) {
	root, err := conn.Root()
	if err != nil {
		return nil, err
	}
	trust, err := pki.NewTrust(root)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Rules.Rules(ctx, &apipb.RulesRequest{})
	if err != nil {
		return nil, err
	}
	for _, d := range resp.GetDocuments() {
		doc, err := rules.Signed{
			Body: d.GetBody(), Signature: d.GetSignature(), Cert: d.GetOperatorCert(), Evidence: d.GetEvidence(),
		}.Open(trust)
		if err != nil {
			return nil, err
		}
		docs = append(docs, groupRules{Opened: doc, revoked: d.GetRevoked(), denied: d.GetDenied()})
	}
	return docs, nil
}

// changeRules signs and stores the next document of a group, unless that would change nothing, and lists it.
func (a *app) changeRules(
	ctx context.Context, conn *client.Conn, group string, isPreview bool, change func(*groupRules) error,
) error {
	docs, err := readRules(ctx, conn)
	if err != nil {
		return err
	}
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return err
	}
	var doc groupRules
	doc.Group = strings.ToLower(cli.GroupName(group))
	if at := slices.IndexFunc(docs, func(d groupRules) bool { return d.Group == doc.Group }); at >= 0 {
		doc = docs[at]
	}
	v, err := conn.Roster(ctx)
	if err != nil {
		return err
	}
	isPersonal := v != nil && v.Has(conn.Login().Operator)
	if !isPersonal {
		ctx = consent.WithholdSignature(ctx)
	} else if err := doc.checkOrigin(v); err != nil {
		return err
	}
	served := doc
	served.Rules = slices.Clone(doc.Rules)
	if err := change(&doc); err != nil {
		return err
	}
	if doc.revoked {
		return fmt.Errorf("these rules have stopped because their signer was revoked; review them with dominion "+
			"rule list, then run: dominion rule sign %s", shellword.Quote(doc.Group))
	}

	doc.Overlord, doc.Replaces = status.GetName(), doc.Serial
	doc.Serial = max(doc.Serial+1, uint64(time.Now().Unix()))
	if isPreview {
		return a.previewRules(ctx, conn, &served, &doc)
	}
	show := func() error {
		err := a.listRules(ctx, conn, []string{doc.Group})
		isRemoval := len(doc.Rules) < len(served.Rules)
		if err != nil || v == nil || isRemoval {
			return err
		}
		return checkRulesAccepted(ctx, conn, v, doc.Group)
	}
	if areRulesSet(ctx, conn, &served, &doc) {
		a.NoteUnchanged(doc.setting())
		return show()
	}

	if err := a.checkKeptRules(&served, &doc); err != nil {
		return err
	}
	a.noteTakeover(conn, &served, &doc)
	key, cert, err := conn.Signer()
	if err != nil {
		return err
	}
	signed, err := rules.Sign(doc.Document, key, cert)
	if err == nil {
		signed.Evidence, err = conn.SignRules(ctx, signed.Body)
	}
	if err != nil {
		return err
	}
	resp, err := conn.Rules.SetRules(ctx, &apipb.SignedRules{
		Body: signed.Body, Signature: signed.Signature, OperatorCert: cert, Evidence: signed.Evidence,
	})
	if err != nil {
		return err
	}
	if isPersonal {
		a.rememberRules(v, doc.Document, signed.Body)
	}
	if blind := resp.GetTooOld(); blind != "" && slices.ContainsFunc(doc.Rules, isAboutChanges) {
		a.Note("dominion rule: %s cannot detect changes made outside Dominion: the agent has \"inventory: off\"", blind)
	}
	return show()
}

func isAboutChanges(r rules.Shared) bool { return r.Outside() != nil }

func (a *app) ruleSetCmd() *cobra.Command {
	var outside []string
	var r rules.Shared
	var isPreview bool
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use: "set GROUP NAME --when CONDITION", Aliases: []string{"add"},
		Short: "Add or replace a rule",
		Long: `Write CONDITION in CEL (Common Expression Language). It can use the metrics that
the method metric.read returns.

If several rules for a machine have the same name, only one applies. A rule in
the machine's minion.yaml takes precedence over a rule for a group, and a rule
for a group takes precedence over a rule for '*'.

The command fails if the roster refuses the rules on every machine of the group.
It also fails if their own policies do, unless one of them is offline.`,
		Example: `  # Warn of disks that are over 90% full
  dominion rule set '*' disk-full --when 'disk.exists(d, disk[d].percent > 90)'
  # Raise a critical event after five minutes
  dominion rule set @db memory --critical 'memory.percent > 97' --for 5m
  # Warn of packages and users that change without an order
  dominion rule set '*' by-hand --outside packages,users`,
		Args: cli.Args(2, 2, "a group or '*', and the rule's name"),

		ValidArgsFunction: a.CompleteGroup,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			if words[1] == "*" || strings.HasPrefix(words[1], "@") {
				return cli.Usagef("the group comes first: dominion rule set GROUP NAME --when CONDITION")
			}
			if len(outside) > 0 {
				if r.When+r.Critical != "" {
					return cli.Usagef("--outside needs a rule of its own, without --when and --critical")
				}
				r.SetOutside(outside)
			}
			if r.Name = words[1]; r.When+r.Critical == "" {
				return cli.Usagef("specify a condition with --when or --critical")
			}
			if err := checkRuleConditions(ctx, r); err != nil {
				return err
			}
			return a.changeRules(ctx, conn, words[0], isPreview, func(d *groupRules) error {
				isReplaced := func(x rules.Shared) bool { return x.Name == r.Name }
				if cli.WantsNew(cmd) && slices.ContainsFunc(d.Rules, isReplaced) {
					return fmt.Errorf("%s already has a rule %q; to replace it, use \"set\" instead of %q",
						d.Group, r.Name, cmd.CalledAs())
				}
				if !slices.Contains(d.Rules, r) {
					d.Rules = append(slices.DeleteFunc(d.Rules, isReplaced), r)
				}
				return nil
			})
		}),
	}
	fl := cmd.Flags()
	fl.StringVar(&r.When, "when", "", "raise a warning if `CONDITION` is true")
	fl.StringVar(&r.Critical, "critical", "", "raise a critical event if `CONDITION` is true")
	fl.StringSliceVar(&outside, "outside", nil,
		"instead of a condition: warn if these `SECTIONS` of the inventory change outside Dominion, while no order "+
			"runs")
	fl.DurationVar(&r.For, "for", 0,
		"raise the event only after the condition has been true for `DURATION` (default: at once)")
	fl.DurationVar(&r.Every, "every", 30*time.Second, "check the rule every `DURATION`")
	fl.StringVar(&r.Text, "text", "", "`TEXT` of the event")
	cli.ForceFlag(cmd)
	cli.PreviewFlag(cmd, &isPreview)
	return cmd
}

func (a *app) ruleRemoveCmd() *cobra.Command {
	var isPreview bool
	cmd := &cobra.Command{
		Use:   "remove GROUP NAME",
		Short: "Remove a rule and close its events",
		Example: `  # Remove a rule of a group
  dominion rule remove @db memory`,
		Args: cli.Args(2, 2, "a group or '*', and the rule's name"),

		ValidArgsFunction: a.CompleteGroup,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			return a.changeRules(ctx, conn, words[0], isPreview, func(d *groupRules) error {
				before := len(d.Rules)
				if d.Rules = slices.DeleteFunc(d.Rules, func(x rules.Shared) bool { return x.Name == words[1] }); len(d.Rules) == before {
					return fmt.Errorf("%s has no rule %q; see: dominion rule list", d.Group, words[1])
				}
				return nil
			})
		}),
	}
	cli.PreviewFlag(cmd, &isPreview)
	return cmd
}

func (a *app) ruleListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list [GROUP [NAME]]", Aliases: []string{"show"},
		Short: "List the rules that the overlord keeps",
		Example: `  # List all rules
  dominion rule list`,
		Args: cli.Args(0, 2, "at most a group and a rule name"),
		RunE: a.WithOwnStore(a.listRules),

		ValidArgsFunction: a.CompleteGroup,
	}
}

func (a *app) listRules(ctx context.Context, conn *client.Conn, group []string) error {
	docs, err := readRules(ctx, conn)
	if err != nil {
		return err
	}
	var rows []document.Rule
	docs = slices.DeleteFunc(docs, func(d groupRules) bool {
		return len(d.Rules) == 0 || len(group) > 0 && !strings.EqualFold(cli.GroupName(group[0]), d.Group)
	})
	stopped, err := findStoppedRules(ctx, conn, docs)
	if err != nil {
		a.Note("dominion rule: cannot determine whether the roster stops these rules: %v", err)
	}
	defer a.noteStoppedRules(stopped)
	for _, d := range docs {
		for _, r := range d.Rules {
			rows = append(rows, document.Rule{
				Group: d.Group, Name: r.Name, When: r.When,
				Critical: r.Critical, For: r.For.String(), Every: r.Every.String(),
				Text: r.Text, Serial: d.Serial, Signer: d.Signer.Identity.Name,
				Revoked: d.revoked, Denied: d.denied, Outside: r.Outside(), Stopped: stopped[d.Group],
			})
		}
	}
	rows, err = cli.KeepNamed("rule", rows, group[min(1, len(group)):], func(r document.Rule) string { return r.Name })
	if err != nil {
		return err
	}
	return cli.List(a.App, "rules", rows, []string{"GROUP", "RULE", "SIGNER", "FOR", "WHEN", "CRITICAL"}, func(r document.Rule) []string {
		if r.Revoked {
			r.Signer += " (revoked: not in force)"
		} else if r.Denied {
			r.Signer += " (denied: not in force)"
		} else if r.Stopped != "" {
			r.Signer += " (stopped by the roster)"
		}
		if r.Outside != nil {
			r.When = "changes outside Dominion: " + strings.Join(r.Outside, ", ")
		}
		return []string{r.Group, r.Name, r.Signer, r.For, r.When, r.Critical}
	})
}

// checkRuleConditions warns of likely mistakes in a rule, or refuses them.
func checkRuleConditions(ctx context.Context, r rules.Shared) error {
	mistake.Report(ctx, slices.Concat(where.FindTextOrderings(r.When), where.FindTextOrderings(r.Critical))...)
	return mistake.Refuse(ctx)
}
