package mcpserver

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/front/assistant"
	"dominion/internal/text/input"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/sshsig"
	"dominion/target"
)

func (a *app) setupCmd() *cobra.Command {
	var s assistant.Setup
	var key string
	cmd := &cobra.Command{
		Use: "setup [NAME]", Short: "Print the steps that give an assistant a login",
		Long: `Setup prints the lines for the overlord's policy, those for the roster, and the
configuration of the assistant's program. NAME is the name of the assistant's
login; the default is assistant. Run it in the account in which the assistant
will run.

Setup creates an ssh key for the assistant, unless there is one, and changes
nothing else. It needs no overlord, and you can repeat it.`,
		Example: `  # Let the team ops approve what the assistant proposes
  dominion mcp setup assistant --approvers ops
  # Let an assistant call methods only on the web servers
  dominion mcp setup helper --targets 'web*' --approvers alice,bob`,
		Args: cli.Args(0, 1, "at most one name for the assistant's login"),
	}
	cmd.RunE = a.Action(func(_ context.Context, _ *cobra.Command, words []string) error {
		s.Operator = cmp.Or(cmp.Or(words...), "assistant")
		if err := checkSetup(&s); err != nil {
			return err
		}
		doc, err := buildSetupDocument(s, key)
		if err != nil {
			return err
		}
		if a.Output != cli.OutText {
			return a.Document(doc)
		}
		return a.Text("%s", doc.formatSteps())
	})

	f := cmd.Flags()
	f.StringVar(&s.Approvers, "approvers", "ops", "the roster's teams or `PEOPLE` who approve, separated by commas")
	f.StringVar(&s.Targets, "targets", "*", "let the assistant call methods only on the machines of `TARGET`")
	f.StringVar(&key, "key", "", "use the existing ssh key in `FILE` (default: create one in the directory of your logins)")
	return cmd
}

// checkSetup also puts the names into lower case.
func checkSetup(s *assistant.Setup) (err error) {
	if s.Operator, err = input.Name(s.Operator); err != nil {
		return cli.Usagef("invalid login name: use only letters, digits, hyphens and dots, such as \"assistant\"")
	}
	_, isLimited := policy.Limit(s.Operator)
	if _, tooLong := policy.ParseTeam(s.Operator + "-team"); isLimited || tooLong != nil || s.Operator == "root" {
		return cli.Usagef("%s cannot be an assistant's login; choose a short name such as assistant", s.Operator)
	}
	if _, err := target.Parse(s.Targets); err != nil {
		return cli.Usagef("--targets: %v", err)
	}

	approvers := input.List(strings.ToLower(s.Approvers))
	for _, name := range approvers {
		if _, err := policy.ParseTeam(name); err != nil || name == s.Operator {
			return cli.Usagef("--approvers %q: specify teams or people from the roster, not including the assistant",
				s.Approvers)
		}
	}
	if s.Approvers = strings.Join(approvers, ","); s.Approvers == "" {
		return cli.Usagef("--approvers is empty; specify teams or people from the roster")
	}
	return nil
}

// setupDocument is the JSON form of the steps. Its texts are YAML.
type setupDocument struct {
	Operator      string          `json:"operator"`
	Key           string          `json:"key"`
	PeoplePolicy  string          `json:"people_policy"`
	ReadPolicy    string          `json:"read_policy"`
	RosterPerson  string          `json:"roster_person"`
	RosterPolicy  string          `json:"roster_policy"`
	ProposePolicy string          `json:"propose_policy"`
	Client        json.RawMessage `json:"client"`
}

// buildSetupDocument creates the default key if key is empty.
func buildSetupDocument(s assistant.Setup, key string) (doc setupDocument, err error) {
	if key == "" {
		if key, err = locateDefaultKey(s.Operator); err == nil {
			err = createKey(key)
		}
	} else {
		key, err = filepath.Abs(strings.TrimSuffix(key, ".pub"))
	}
	if err != nil {
		return doc, err
	}
	public, err := sshsig.KeyOf(key)
	if err != nil {
		return doc, fmt.Errorf("read the ssh key %s: %w", key, err)
	}
	program, err := os.Executable() // Desktop programs start their servers with a short PATH.
	if err != nil {
		return doc, err
	}

	s.PublicKey = public.String()
	server := map[string]any{"command": program, "args": []string{"mcp", "--context", s.Operator, "--key", key}}
	if config := os.Getenv("XDG_CONFIG_HOME"); config != "" { // Clients pass on only a few variables.
		server["env"] = map[string]string{"XDG_CONFIG_HOME": config}
	}
	client, err := json.Marshal(map[string]any{"mcpServers": map[string]any{"dominion": server}})
	return setupDocument{
		Operator: s.Operator, Key: key, PeoplePolicy: assistant.PeoplePolicy, ReadPolicy: s.FormatReadPolicy(),
		RosterPerson: indent(s.FormatRosterPerson()), RosterPolicy: indent(s.FormatRosterPolicy()),
		ProposePolicy: s.FormatProposePolicy(), Client: client,
	}, err
}

const setupSteps = `An assistant that has a shell can use every key and login of this account. Run it in another
account than the approvers, or keep their keys on FIDO2 tokens.

1. Add these lines to policy.yaml on the overlord, and run "dominion reload" there.
   They show the assistant facts, but no other person's jobs or output.
   log.journal, process.list, process.tree and cron.list can show secrets; you may take them out.

%[2]s
   A policy denies everything that it does not allow. If this is your first one, add this line
   too, and replace PEOPLE with the names of all other operators:

%[8]s
2. Create a token on the overlord's host, copy it here, and log in. That makes it this account's
   current login.

(umask 077; dominion operator add %[1]s >%[1]s.token)
dominion login --context %[1]s --overlord ADDRESS --pin PIN --token-file %[1]s.token %[1]s

3. If the fleet has a roster, run "dominion roster edit" as a keeper. Under people, add:

%[3]s
   Under policy, add the lines below. Change each line with operators: "*" to name people or teams,
   and give approvers to each line that has approvals.

%[4]s
4. To let the assistant propose, add these lines to policy.yaml, and reload. They apply only while
   the roster requires approvals for the assistant's orders.

%[5]s
5. Check the login:

%[7]s

6. Add this to the configuration of the assistant's program:

%[6]s
`

func (d setupDocument) formatSteps() string {
	check := "dominion mcp check --context " + d.Operator
	if usual, _ := locateDefaultKey(d.Operator); usual != d.Key { // Without a home no key is the usual one.
		check += " --key " + shellword.Quote(d.Key)
	}
	client, _ := json.MarshalIndent(d.Client, "", "  ") // It is valid JSON.
	return fmt.Sprintf(setupSteps, d.Operator, d.ReadPolicy, d.RosterPerson, d.RosterPolicy,
		d.ProposePolicy, client, check, d.PeoplePolicy)
}

// indent moves lines below a key of the roster.
func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n  ") + "\n"
}
