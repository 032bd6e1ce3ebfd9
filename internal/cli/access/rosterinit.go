package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/sshsig"
)

// rosterInit holds the flags of roster init. Each person is NAME=FILE.
type rosterInit struct {
	proposal
	keepers, others []string
	quorum          int
}

func (a *app) rosterInitCmd() *cobra.Command {
	r := rosterInit{proposal: proposal{a: a}}
	cmd := &cobra.Command{
		Use: "init --keeper NAME=FILE...", Short: "Draft the first roster, and sign it",
		Long: `Init drafts the first version of the roster, and signs it. In NAME=FILE, NAME is
an operator's name and FILE contains that person's public ssh keys. In the first
version, everybody in the roster may do everything. Machines get the roster only
when you run dominion roster adopt.

Keepers are the people who sign the roster, and the quorum is the number of them
that must sign each version. Name more keepers than the quorum, for example a
spare one whose key is kept in a safe. If too few keys are left for a quorum,
the roster can no longer be changed, and root must remove it on each machine.`,
		Example: `  # Two keepers, and a spare key
  dominion roster init --keeper alice=a.pub --keeper bob=b.pub --keeper safe=s.pub`,
		Args: cli.Args(0, 0, "flags only"), RunE: r.action(r.run),
	}
	fl := cmd.Flags()
	fl.StringArrayVar(&r.keepers, "keeper", nil,
		"add a person who also signs the roster, as `NAME=FILE`; may be repeated")
	fl.StringArrayVar(&r.others, "person", nil, "add a person who only gives orders, as `NAME=FILE`; may be repeated")
	fl.IntVar(&r.quorum, "quorum", 2, "require the signatures of `N` keepers for each version")
	r.register(cmd)
	return cmd
}

func (r *rosterInit) run(ctx context.Context, _ []string) error {
	if r.previous != nil {
		return errors.New("this fleet already has a roster; change it with: dominion roster edit")
	}
	people, err := r.readPeople()
	if err != nil {
		return err
	}
	root, err := r.conn.Root()
	if err != nil {
		return err
	}
	v, err := r.parse(roster.WriteFirst(people, r.quorum, pki.Pin(root)))
	if err != nil {
		return err
	}
	r.tellLeftOut(ctx, v)
	r.warn(ctx, v)
	return r.send(ctx, v)
}

func (r *rosterInit) readPeople() (people []roster.Person, _ error) {
	for i, pair := range slices.Concat(r.keepers, r.others) {
		word, file, _ := strings.Cut(pair, "=")
		name, err := input.Name(word)
		if err != nil || file == "" {
			return nil, cli.Usagef("%.80q: expected NAME=FILE, such as alice=alice.pub", pair)
		}
		keys, err := readPublicKeys(file)
		if err == nil && name == r.conn.Login().Operator && strings.HasSuffix(file, ".pub") {
			err = r.conn.RememberKey(file)
		}
		if err != nil {
			return nil, cli.Usagef("%s: %v", pair, err)
		}
		if at := slices.IndexFunc(people, func(p roster.Person) bool { return p.Name == name }); at >= 0 {
			people[at].Keys = append(people[at].Keys, keys...)
		} else {
			people = append(people, roster.Person{Name: name, Keys: keys, IsKeeper: i < len(r.keepers)})
		}
	}
	if r.quorum < 1 {
		return nil, cli.Usagef("--quorum %d: the number of keepers must be at least 1", r.quorum)
	} else if len(people) <= r.quorum || !people[r.quorum].IsKeeper {
		return nil, cli.Usagef("a quorum of %d needs at least %d keepers, so that losing one key does not lock you "+
			"out; add a spare keeper: --keeper safe=FILE", r.quorum, r.quorum+1)
	}
	return people, nil
}

// readPublicKeys drops the keys' comments, which could be read as YAML.
func readPublicKeys(file string) (keys []string, _ error) {
	text, err := sshsig.ReadFile(file)
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, err := sshsig.ParseKey(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		keys = append(keys, key.String())
	}
	if err == nil && keys == nil {
		err = errors.New("the file contains no public key")
	}
	return keys, err
}

func (r *rosterInit) tellLeftOut(ctx context.Context, v *client.Roster) {
	names := []string{"root"}
	if resp, err := r.conn.Admin.Operators(ctx, new(apipb.OperatorsRequest)); err == nil {
		for _, c := range resp.GetOperators() {
			if c.GetRevokedMs() == 0 && !v.Has(c.GetName()) && !slices.Contains(names, c.GetName()) {
				names = append(names, c.GetName())
			}
		}
	}
	r.a.Note("machines with this roster will no longer accept orders from: %s", strings.Join(names, ", "))
}
