package funccmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/delegation"
	"dominion/internal/cli"
	"dominion/internal/cli/nodes"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/sys/fileop"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

func (a *app) importCmd() *cobra.Command {
	return cli.ParentCommand("import", "Import data from Func or Perceus",
		"Import reads the files of an older program and converts them.",
		`  # See what would be imported from Func
  dominion import func /mnt/old --dry-run
  # The same for Perceus
  dominion import perceus /mnt/old nodes.txt --boot provision --dry-run`,
		a.importFuncCmd(), nodes.ImportPerceusCommand(a.App))
}

// funcImport is one run of dominion import func.
type funcImport struct {
	a    *app
	from oldPlaces

	dry, replace        bool
	only, token, aclOut string
	modulesOut          string
	life                time.Duration
	networks            []string
	docs                []importDoc
	unwritten           []string // unwritten has the requested files that got no content, each with the reason.

	conn     *client.Conn
	enrolled []string        // minions, sorted
	here     map[string]bool // groups that the overlord already has
}

func (a *app) importFuncCmd() *cobra.Command {
	f := &funcImport{a: a}
	cmd := &cobra.Command{
		Use: "func DIR", Short: "Import the machines, groups, access lists and modules of Func",
		Long: `This command imports the data of a Func overlord. DIR is a copy of that host's
root directory. Nothing in DIR changes, and the old fleet keeps working.

Machines: each name that certmaster signed must enrol again. With puppet_minions,
the names are those that Puppet signed and has not revoked. --token writes one
join token for the names that have not enrolled yet.

Groups come from etc/func/groups. A glob in a group is expanded once, to the
machines that match it now. The machines in hosts_down.lst become the group
func-hosts-down, which Func's commands skip. Existing groups and an existing map
are kept, unless you use --replace.

Access lists: --acl-out writes them for func.acl_dir in minion.yaml, with the
machines' new CN-HASH. Read them before you use them.

Modules: --modules-out copies your own modules and their configuration files
into a tree that you install on machines. See docs/migrate/func.md.

The table accounts for each file and each configuration key of Func and
certmaster. If a row says "missing", the exit status is 3. It is 4 if there is
no machine, and 1 if there is nothing to write to a file that you asked for.

To move a fleet, try --dry-run and then create the token. Use Func to copy the
program, minion.yaml and the token to the machines, and to start the agents.
dominion machines shows which have enrolled. See docs/migrate/from-func.md.`,
		Example: `  # See what would be imported
  dominion import func /mnt/old --dry-run
  # Move the web servers first
  dominion import func /mnt/old --only 'web*' --token /root/join --ttl 48h
  # Convert this host's access lists
  dominion import func / --acl-out /root/acls
  # Collect your own modules
  dominion import func /mnt/old --modules-out /root/modules`,
		Args: cli.Args(1, 1, "the copy of the old overlord's root directory"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		f.from.root = words[0]
		return f.run(ctx)
	})
	cmd.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	fl := cmd.Flags()
	fl.BoolVar(&f.dry, "dry-run", false, "only show what would be done; works without an overlord")
	fl.BoolVar(&f.replace, "replace", false, "replace existing groups and files")
	fl.StringVar(&f.only, "only", "", "only machines whose names match `GLOB`")
	markSelectors(fl, "only")
	fl.StringVar(&f.token, "token", "", "create a join token for the machines and write it to `FILE`")
	cli.TTLFlag(cmd, &f.life, 7*24*time.Hour)
	fl.StringSliceVar(&f.networks, "network", nil, "accept the token only from the network `CIDR`; may be repeated")
	fl.StringVar(&f.aclOut, "acl-out", "", "write access lists to `DIR`")
	fl.StringVar(&f.modulesOut, "modules-out", "", "copy your own modules to `DIR`/etc")
	fl.StringVar(&f.from.modules, "modules", "", "`DIR` of modules (default: in Python's directories)")
	fl.StringVar(&f.from.certs, "certs", "", "`DIR` of certificates (default: as configured)")
	fl.StringVar(&f.from.groups, "groups", "", "`FILE` with groups (default DIR/etc/func/groups)")
	fl.StringVar(&f.from.acls, "acls", "", "`DIR` of access lists (default: from minion.conf)")
	fl.StringVar(&f.from.delegation, "map", "", "`FILE` with the map (default DIR/var/lib/func/map)")
	return cmd
}

func (f *funcImport) run(ctx context.Context) error {
	for _, n := range f.networks {
		if _, err := netip.ParsePrefix(n); err != nil {
			return cli.Usagef("--network: %q is not a valid network; use CIDR notation, such as 10.0.0.0/8", n)
		}
	}
	wantsFiles := f.aclOut != "" || f.modulesOut != ""
	f.from.isAnyHost = wantsFiles && f.token == "" && f.only == ""
	old, err := readOldFunc(f.from)
	if err != nil {
		return err
	}
	if err := f.requireMachines(old); err != nil {
		return errors.Join(f.printTable(old), err)
	}
	if f.conn, err = f.a.Dial(ctx); err == nil {
		defer f.conn.Close()
		err = f.look(ctx)
	}
	if err != nil && !f.dry {
		return err
	}
	if err != nil {
		f.a.Note("dominion import func: cannot compare with the overlord's current data: %v", err)
	}
	steps := []func(context.Context, *oldFunc) error{f.machines, f.groups, f.acls, f.takeMap, f.modules}
	for _, step := range steps {
		if err = step(ctx, old); err != nil {
			break // the earlier steps are still reported
		}
	}
	if err = errors.Join(err, f.printTable(old)); err != nil {
		return err
	}
	if len(f.unwritten) > 0 {
		return fmt.Errorf("nothing to write to %s", strings.Join(f.unwritten, ", or to "))
	}
	if slices.ContainsFunc(f.docs, func(d importDoc) bool { return d.Did == didMiss }) {
		return cli.ExitWith(cli.ExitIncomplete, `a part of the site is not carried over; see the rows with "missing"`)
	}
	return nil
}

// requireMachines fails if there is no machine to import. The files of a machine that was no overlord need none.
func (f *funcImport) requireMachines(old *oldFunc) error {
	names, err := f.chosen(old.machines)
	switch {
	case err != nil || len(names) > 0 || f.from.isAnyHost:
		return err
	case len(old.machines) > 0:
		return cli.ExitWith(cli.ExitNoMatch,
			fmt.Sprintf("no machine matches --only %q, so nothing was imported", f.only))
	}
	return cli.ExitWith(cli.ExitNoMatch, "no machine was found, so nothing was imported; specify the certificates "+
		"with --certs, or collect a machine's own files with --acl-out or --modules-out")
}

func (f *funcImport) printTable(old *oldFunc) error {
	f.docs = append(f.docs, old.left...)
	return cli.List(f.a.App, "import", f.docs, []string{"WHAT", "NAME", "DID", "NOTE"}, func(d importDoc) []string {
		if d.What == "machines" && !strings.Contains(d.Name, "/") {
			d.Name = cli.ShortTarget(d.Name)
		}
		return []string{d.What, d.Name, d.Did, d.Note}
	})
}

// look fetches the overlord's enrolled minions and its groups.
func (f *funcImport) look(ctx context.Context) (err error) {
	if f.enrolled, err = ListSigned(ctx, f.conn); err != nil {
		return err
	}
	resp, err := f.conn.Fleet.Groups(ctx, &apipb.GroupsRequest{})
	if err != nil {
		return err
	}
	f.here = make(map[string]bool)
	for _, g := range resp.GetGroups() {
		f.here[g.GetName()] = true
	}
	return nil
}

func (f *funcImport) did(what, name, did, note string, args ...any) {
	if f.dry && did == didDo {
		did = didWould
	}
	f.docs = append(f.docs, importDoc{what, name, did, fmt.Sprintf(note, args...)})
}

// machines makes a token for the machines that have not enrolled.
func (f *funcImport) machines(ctx context.Context, old *oldFunc) error {
	names, err := f.chosen(old.machines)
	if err != nil {
		return err
	}
	for _, s := range old.subs {
		if i := slices.Index(names, s); i >= 0 {
			names = slices.Delete(names, i, i+1)
			f.did("machines", s, didMiss, "it is itself an overlord; enrol it with: dominion token create --role "+
				"overlord --name %s, then import its data there", s)
		}
	}
	var came []string
	names = slices.DeleteFunc(names, func(n string) bool {
		_, is := slices.BinarySearch(f.enrolled, n)
		if is {
			came = append(came, n)
		}
		return is
	})
	if len(came) > 0 {
		f.did("machines", target.Fold(came), didSkip, "%s; enrolled already", phrase.Plural(len(came), "machine"))
	}
	if len(names) == 0 {
		if _, err := os.Stat(f.token); f.token != "" && err != nil {
			f.unwritten = append(f.unwritten, f.token+" (no machine is left to enrol)")
		}
		return nil
	}
	folded := target.Fold(names)
	if f.token == "" {
		f.did("machines", folded, didFind, "%s; use --token FILE to create a token for them",
			phrase.Plural(len(names), "machine"))
		return nil
	}
	until, err := f.hasToken(ctx, names)
	if err != nil {
		return err
	}
	if until != "" {
		f.did("machines", folded, didSkip, "%s; the token in %s is valid for them until %s",
			phrase.Plural(len(names), "machine"), f.token, until)
		return nil
	}
	if !f.dry {
		if err := f.makeToken(ctx, folded, len(names)); err != nil {
			return err
		}
	}
	f.did("machines", folded, didDo, "%s; token in %s", phrase.Plural(len(names), "machine"), f.token)
	return nil
}

// hasToken returns the expiry of the token that an earlier run wrote to the file, if that token admits all
// the machines. Otherwise it returns "".
func (f *funcImport) hasToken(ctx context.Context, names []string) (until string, err error) {
	if f.replace || f.here == nil {
		return "", nil
	}
	s, err := oldPlaces{}.spot(f.token, "")
	if err != nil {
		return "", nil //nolint:nilerr // makeToken reports a bad file
	}
	defer s.tree.Close()
	text, err := s.read("")
	if err != nil {
		return "", nil //nolint:nilerr // as above
	}
	resp, err := f.conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
	if err != nil {
		return "", err
	}
	id := enrol.TokenID(strings.TrimSpace(string(text)))
	for _, t := range resp.GetTokens() {
		p, err := target.Glob(t.GetName())
		if err != nil || t.GetId() != id || t.GetRole() != string(pki.Minion) || t.GetUses()-t.GetUsed() < uint64(len(names)) || !slices.Equal(t.GetNetworks(), f.networks) {
			continue
		}
		if !slices.ContainsFunc(names, func(n string) bool { return !p.Match(n) }) {
			return phrase.Stamp(t.GetExpiresMs()), nil
		}
	}
	return "", nil
}

// chosen returns the machines that match --only.
func (f *funcImport) chosen(machines []string) ([]string, error) {
	if f.only == "" {
		return slices.Clone(machines), nil
	}
	p, err := target.Glob(f.only)
	if err != nil {
		return nil, cli.Usagef("--only: %v", err)
	}
	var out []string
	for _, m := range machines {
		if p.Match(m) {
			out = append(out, m)
		}
	}
	return out, nil
}

// makeToken writes a new token to the file. It creates a temporary file first, so that no token is made
// without a file. An existing file is replaced only once the new token exists.
func (f *funcImport) makeToken(ctx context.Context, names string, uses int) error {
	ms, err := cli.LifeMs(f.life)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(f.token); err == nil && !f.replace {
		return fmt.Errorf("%s already exists and does not contain a token for these machines; remove it, or specify "+
			"another file", f.token)
	}
	req := &apipb.CreateTokenRequest{Name: names, Uses: uint64(uses), LifeMs: ms, Networks: f.networks}
	var made *apipb.CreateTokenResponse
	// The draft comes first, so that a wrong path leaves no token behind.
	err = fileop.File{Name: f.token, Mode: 0o600}.Stream(func(draft *os.File) (err error) {
		made, err = f.conn.Admin.CreateToken(ctx, req)
		if err == nil {
			_, err = fmt.Fprintln(draft, made.GetToken())
		}
		return err
	})
	switch {
	case err != nil && made != nil:
		return fmt.Errorf("write the token %s (it was created, but nobody has received it): %w",
			made.GetInfo().GetId(), err)
	case call.CodeOf(err) == call.Invalid:
		return fmt.Errorf("%w; to import fewer machines at a time, use --only", err)
	}
	return err
}

func (f *funcImport) acls(_ context.Context, old *oldFunc) error {
	if f.aclOut != "" && len(old.acls) == 0 {
		f.unwritten = append(f.unwritten, f.aclOut+" (the site has no access lists)")
		return nil
	}
	if f.aclOut == "" {
		for _, l := range old.acls {
			f.did("acl", l.name, didFind, "%s; --acl-out DIR converts them", phrase.Plural(l.lines, "line"))
		}
		return nil
	}
	if !f.dry {
		if err := os.MkdirAll(f.aclOut, 0o755); err != nil { //nolint:gosec // as /etc: the agent's rules are no secret
			return err
		}
	}
	out, err := os.OpenRoot(f.aclOut)
	if f.dry && errors.Is(err, fs.ErrNotExist) {
		out, err = nil, nil
	}
	if err != nil {
		return err
	}
	if out != nil {
		defer out.Close()
	}
	for _, l := range old.acls {
		if out != nil && !f.replace {
			there, err := rootedPath{tree: out}.read(l.name)
			switch {
			case err == nil && bytes.Equal(there, l.text):
				f.did("acl", l.name, didSkip, "it already exists in %s", f.aclOut)
				continue
			case !errors.Is(err, fs.ErrNotExist):
				f.did("acl", l.name, didMiss, "a different file with this name exists in %s; use --replace to "+
					"overwrite it", f.aclOut)
				continue
			}
		}
		if !f.dry {
			if err := cli.ReplaceFile(filepath.Join(f.aclOut, l.name), l.text); err != nil {
				return err
			}
		}
		f.did("acl", l.name, didDo, "%s", phrase.Plural(l.lines, "line"))
	}
	return nil
}

// takeMap puts the old map into the overlord's state directory. Delegated orders then report the
// machines that have not moved yet as unreachable.
func (f *funcImport) takeMap(_ context.Context, old *oldFunc) error {
	n := old.tree.Count().Machines
	file := filepath.Join(cmp.Or(f.a.Endpoint().State, settings.DefaultState), "map")
	switch _, err := os.Stat(file); {
	case n == 0:
		return nil
	case f.conn != nil && !f.conn.Local():
		f.did("map", "map", didMiss, "it can only be imported on the overlord's host; dominion map build creates a "+
			"new one")
		return nil
	case err == nil && !f.replace:
		f.did("map", "map", didSkip, "this overlord already has a map; use --replace to overwrite it")
		return nil
	case !f.dry:
		if err := delegation.Save(file, old.tree); err != nil {
			return err
		}
	}
	f.did("map", "map", didDo, "%s", phrase.Plural(n, "machine"))
	return nil
}
