package funccmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/host"
	"dominion/internal/minion"
)

// funcdName is the name of Func's daemon. Under it, this program runs the agent.
const funcdName = "funcd"

func (a *app) funcdRoot() *cobra.Command {
	var (
		f          host.MinionFlags
		list, info bool
		daemon     bool
	)
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcdName,
		Short: "Run the agent of this machine",
		Long: `Run the agent as dominion minion does, with the same options and
/etc/dominion/minion.yaml. Programs written for Func can reach it if that file
has func: {enabled: true}.

It stays in the foreground. dominion-minion.service starts the agent at boot.`,
		Example: `  # List this machine's modules
  funcd --list-modules
  # Show its configuration
  funcd --info`,
		Args: func(cmd *cobra.Command, words []string) error {
			if len(words) == 1 && words[0] == "daemon" {
				daemon = true
				return nil
			}
			return cli.Args(0, 0, "flags only")(cmd, words)
		},
	})
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		switch {
		case daemon:
			return cli.Usagef("--daemon is not supported; to run the agent in the background, use: systemctl start " +
				"dominion-minion")
		case list || info:
			return a.aboutMinion(ctx, &f, info)
		}
		return host.StartMinion(ctx, a.App, &f)
	})
	f.Register(a.App, cmd)
	fl := cmd.Flags()
	fl.BoolVar(&list, "list-modules", false, "print the names of this machine's modules")
	fl.BoolVar(&info, "info", false, "print how this machine is configured, and who may call what on it")
	fl.BoolVar(&daemon, "daemon", false, "")
	if err := fl.MarkHidden("daemon"); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	return cmd
}

// aboutMinion prints the local agent's modules. If all is set, it adds configuration, ACLs and facts.
func (a *app) aboutMinion(ctx context.Context, f *host.MinionFlags, all bool) error {
	cfg, path, err := cli.LoadConfig(f.Config, a.HostPath(minion.DefaultConfig), minion.LoadConfig)
	if err != nil {
		return err
	}
	if err := host.MinionConfig(a.App, &cfg, f); err != nil {
		return err
	}
	m, err := minion.Describe(ctx, cfg)
	if err != nil {
		return err
	}
	if !all {
		return a.Text("loaded modules:\n%s", indented(m.Modules))
	}
	var certs strings.Builder
	for _, c := range m.Certs {
		fmt.Fprintf(&certs, "cert file: %s\ncert dn: %s\ncertificate hash: %s\n", c.File, c.Subject, c.Hash)
	}
	var acls, facts []string
	for _, e := range m.ACL {
		acls = append(acls, e.Identity+" : "+strings.Join(e.Methods, ", "))
	}
	for _, f := range m.Facts {
		facts = append(facts, fmt.Sprintf("%s : %v", cmp.Or(f.Tag, f.Name), f.Value))
	}
	return a.Text("config: %s\nserver name: %s\nlisten address: %s\nkey file: %s\nca file: %s\n%smodules loaded:\n%sacls:\n%sfacts:\n%s",
		cmp.Or(path, "none"), m.Name, cmp.Or(m.Listen, "none"), m.Key, m.Root, certs.String(), indented(m.Modules), indented(acls), indented(facts))
}

// indented puts each text on its own line, after a tab.
func indented(texts []string) string {
	var b strings.Builder
	for _, t := range texts {
		b.WriteString("\t" + t + "\n")
	}
	return b.String()
}
