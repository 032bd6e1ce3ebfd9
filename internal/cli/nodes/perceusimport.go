package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/provision/nodefile"
	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/perceussite"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// siteImport is one run of dominion import perceus.
type siteImport struct {
	a                 *cli.App
	dry, replace, run bool
	boot              importBoot

	site    *perceussite.Site
	conn    *client.Conn         // nil in a dry run without an overlord
	how     *apipb.ProvisionInfo // likewise
	target  perceussite.Target
	rows    []importRow
	differs bool // a node gets other scripts than from Perceus
}

// importRow is one line of the report.
type importRow struct {
	What string `json:"what"` // nodes, group, capsule, scripts, files, rules, setting
	Name string `json:"name"`
	Did  string `json:"did"`
	Note string `json:"note,omitempty"`
}

// The values of importRow.Did.
const (
	didImport = "imported"
	didKeep   = "kept"
	didLeave  = "left out"
	didDiffer = "differs"
	didSame   = "same"
	didTodo   = "to do"
)

// ImportPerceusCommand returns dominion import perceus.
func ImportPerceusCommand(a *cli.App) *cobra.Command {
	s := &siteImport{a: a}
	cmd := &cobra.Command{
		Use: "perceus DIR NODES", Short: "Import the nodes, groups, capsules and scripts of Perceus",
		Long: `This command copies a Perceus site to the overlord on this host. DIR is the old
state directory, or a copy of the old master's /. NODES is a file with the
output of "perceus node show", or - for standard input. DIR is not changed, and
the import is safe to repeat.

Nodes that Perceus booted from their disks keep doing so. All other new nodes get
the mode of --boot; with provision, they boot as they did under Perceus.

With the setting "rules: perceus-1.9.3", each node should get the same scripts
that Perceus gave it. The import checks this, and exits with status 3 if a node
would get different scripts.

The report also names each node whose script would differ under the other rule
set, "rules: documented". For this comparison the import only reads the scripts.
With --run it also runs them, twice for each node and state, and so finds
scripts that fail. Note that some modules of Perceus change files when they run.`,
		Example: `  # On the old master
  perceus node show >nodes.txt

  # On the overlord's host: look first, then import
  dominion import perceus /mnt/old/var/lib/perceus nodes.txt --boot provision --dry-run
  # Import it
  dominion import perceus /mnt/old/var/lib/perceus nodes.txt --boot provision`,
		Args: cli.Args(2, 2, `the state directory of Perceus, and a file with the output of "perceus node show"`),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		return s.do(ctx, words[0], words[1])
	})
	cmd.ValidArgsFunction = func(_ *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(words) == 0 {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
	fl := cmd.Flags()
	fl.BoolVar(&s.dry, "dry-run", false, "only report what would be imported; this also works without an overlord")
	fl.BoolVar(&s.replace, "replace", false, "overwrite scripts and files that differ")
	fl.BoolVar(&s.run, "run", false, "run the imported scripts under both rule sets, and compare their output")
	s.boot.addFlags(cmd)
	return cmd
}

func (s *siteImport) do(ctx context.Context, dir, file string) error {
	if s.dry && s.run {
		return cli.Usagef("--run cannot be combined with --dry-run, because it runs the imported scripts")
	}
	text, err := cli.ReadText(s.a.Stdin, file, nodefile.MaxSize)
	if err != nil {
		return fmt.Errorf("read the nodes: %w", err)
	}
	all, err := perceussite.ParseNodes(file, text)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	if len(all) == 0 {
		return cli.Usagef(`%s has no nodes; on the old master, save the output of "perceus node show"`, file)
	}
	if s.site, err = perceussite.Open(dir, all); err != nil {
		return err
	}
	plan, err := s.site.Plan()
	if err != nil {
		return err
	}
	if s.conn, err = s.a.Dial(ctx); err == nil {
		defer s.conn.Close()
	}
	if err = s.findTarget(ctx, err); err != nil {
		return err
	}
	// The overlord checks the nodes before any file is copied, and gets them after all their scripts are there.
	if _, err := s.sendNodes(ctx, true); err != nil {
		return err
	}
	if err = s.copy(ctx, plan); err == nil {
		err = s.importNodes(ctx)
	}
	if err == nil {
		err = s.compare(ctx)
	}
	err = errors.Join(err, cli.List(s.a, "import", s.rows, []string{"WHAT", "NAME", "DID", "NOTE"}, func(r importRow) []string {
		return []string{r.What, r.Name, r.Did, r.Note}
	}))
	if err == nil && s.differs {
		return cli.ExitWith(cli.ExitIncomplete,
			"some nodes get different scripts than Perceus gave them; see the rows of scripts that differ")
	}
	return err
}

// findTarget asks the overlord for its state directory. dialed is the error of the connection.
func (s *siteImport) findTarget(ctx context.Context, dialed error) error {
	err := dialed
	if err == nil {
		var resp *apipb.NodesResponse
		if resp, err = s.conn.Nodes.Nodes(ctx, &apipb.NodesRequest{}); err == nil {
			s.how = resp.GetProvision()
		}
	}
	switch {
	case err != nil && s.dry:
		s.conn = nil
		s.a.Note("the dry run cannot compare with the overlord's data: %v", err)
	case err != nil:
		return err
	case !s.conn.Local():
		return cli.Usagef("run the import on the overlord's own host, without --overlord and --context")
	}
	s.target = perceussite.Target{Dir: s.how.GetStatedir(), Replace: s.replace, DryRun: s.dry}
	return nil
}

func (s *siteImport) report(what, name, did, note string, args ...any) {
	if s.dry && did == didImport {
		did = "would be imported"
	}
	s.rows = append(s.rows, importRow{what, name, did, fmt.Sprintf(note, args...)})
}

// inPlace reports whether the overlord uses the state directory of Perceus itself.
func (s *siteImport) inPlace() bool {
	old, errOld := os.Stat(s.site.Dir)
	now, errNow := os.Stat(s.target.Dir)
	return errOld == nil && errNow == nil && os.SameFile(old, now)
}

func (s *siteImport) copy(ctx context.Context, plan perceussite.Plan) error {
	if s.inPlace() {
		s.report("files", s.target.Dir, didKeep, "the overlord uses this state directory, so nothing is copied")
		return nil
	}
	if rel, err := filepath.Rel(s.site.Dir, s.target.Dir); err == nil && filepath.IsLocal(rel) {
		return cli.Usagef("the overlord's provision.statedir, %s, is inside the state directory of Perceus", s.target.Dir)
	}
	for _, c := range plan.Capsules {
		if s.conn != nil && s.target.HasCapsule(c.Name) {
			s.report("capsule", c.Name, didKeep, "the capsule already exists; to copy it again, first run dominion "+
				"vnfs delete --force %s", c.Name)
			continue
		}
		if !s.dry {
			if s.a.ErrTerm {
				s.a.Note("copying the capsule %s", c.Name)
			}
			if err := s.target.CopyCapsule(ctx, c); err != nil {
				return err
			}
		}
		s.report("capsule", c.Name, didImport, "")
	}
	outcomes, err := s.target.CopyFiles(ctx, plan.Files)
	if err != nil {
		return err
	}
	s.reportFiles(plan, outcomes)
	return nil
}

func (s *siteImport) reportFiles(plan perceussite.Plan, outcomes []perceussite.Outcome) {
	var tops []string
	counts := make(map[string][3]int) // by outcome
	for i, f := range plan.Files {
		top, _, _ := strings.Cut(f.Name, "/")
		if outcomes[i] == perceussite.Kept {
			s.report("files", f.Name, didKeep, "the existing file differs from the Perceus version; use --replace "+
				"to overwrite it")
		}
		if n, ok := counts[top]; !f.Mode.IsDir() {
			if n[outcomes[i]]++; !ok {
				tops = append(tops, top)
			}
			counts[top] = n
		}
	}
	for _, top := range tops {
		if n := counts[top][perceussite.Copied]; n > 0 {
			s.report("files", top, didImport, "%s", phrase.Plural(n, "file"))
		}
		if n := counts[top][perceussite.Same]; n > 0 {
			s.report("files", top, didSame, "%s", phrase.Plural(n, "file"))
		}
	}
	for _, name := range plan.Outside {
		s.report("files", name, didImport, "the symbolic link points outside the state directory, so its target is "+
			"copied instead")
	}
	for _, name := range plan.Broken {
		s.report("files", name, didTodo, "the symbolic link is broken on this host; if its target exists on the old "+
			"master, copy it from there")
	}
	for _, name := range plan.LeftOut {
		s.report("files", name, didLeave, "the file is a special file, links outside the state directory, or has an "+
			"invalid name")
	}
}

// sendNodes returns the names of the nodes by outcome.
func (s *siteImport) sendNodes(ctx context.Context, dry bool) (map[string][]string, error) {
	byOutcome := make(map[string][]string)
	req := &apipb.ImportNodesRequest{DryRun: dry, Confirmed: s.boot.yesCount}
	for _, n := range s.site.Nodes {
		req.Nodes = append(req.Nodes, s.boot.makeRow(n.Node))
		if s.conn == nil {
			byOutcome["added"] = append(byOutcome["added"], n.Name)
		}
	}
	if s.conn == nil {
		return byOutcome, nil
	}
	resp, err := sendConfirmed(ctx, s.a, s.conn.NodeControl.ImportNodes, req, &req.Confirmed)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.GetNodes() {
		byOutcome[r.GetOutcome()] = append(byOutcome[r.GetOutcome()], r.GetNode().GetName())
	}
	if !dry {
		noteKeptModes(s.a, req, resp)
		for _, name := range resp.GetMissingVnfs() {
			s.report("capsule", name, didTodo, "this capsule is assigned to nodes, but was not found in the "+
				"Perceus site")
		}
	}
	return byOutcome, nil
}

func folded(names []string) string {
	return target.Fold(slices.Compact(slices.Sorted(slices.Values(names))))
}

func (s *siteImport) importNodes(ctx context.Context) error {
	byOutcome, err := s.sendNodes(ctx, s.dry)
	if err != nil {
		return err
	}
	for _, o := range [][3]string{{"added", didImport, ""}, {"changed", didImport, "; these nodes already existed " +
		"with different settings"}, {"unchanged", didSame, ""}} {
		if names := byOutcome[o[0]]; len(names) > 0 {
			s.report("nodes", folded(names), o[1], "%s%s", phrase.Plural(len(names), "node"), o[2])
		}
	}
	members, unknown := make(map[string][]string), make(map[string][]string)
	var local []string
	for _, n := range s.site.Nodes {
		members[n.Fields[nodefile.Group]] = append(members[n.Fields[nodefile.Group]], n.Name)
		for _, field := range n.Unknown {
			unknown[field] = append(unknown[field], n.Name)
		}
		if n.Fields[nodefile.Boot] == "local" {
			local = append(local, n.Name)
		}
	}
	if len(local) > 0 {
		s.report("nodes", folded(local), didSame, "these nodes boot from their local disks")
	}
	for _, field := range slices.Sorted(maps.Keys(unknown)) {
		s.report("field", field, didLeave, "this node field is not supported; it was set for %s",
			folded(unknown[field]))
	}
	did := didImport
	if len(byOutcome["unchanged"]) == len(s.site.Nodes) {
		did = didSame
	}
	for _, group := range slices.Sorted(maps.Keys(members)) {
		if group != "" {
			s.report("group", group, did, "%s", phrase.Plural(len(members[group]), "node"))
		}
	}
	return nil
}

// compare reports the nodes whose scripts differ, and the settings that the overlord still needs.
func (s *siteImport) compare(ctx context.Context) error {
	imported := s.target.Dir
	if s.dry {
		imported = ""
	}
	report, err := s.site.Compare(ctx, imported)
	if err != nil {
		return fmt.Errorf("compare the scripts: %w", err)
	}
	for _, d := range report.Import {
		s.report("scripts", folded(d.Nodes), didDiffer, "%s", d.Reason)
	}
	if s.differs = len(report.Import) > 0; !s.differs && !s.dry {
		s.report("scripts", "all nodes", didSame, "with the rule set perceus-1.9.3, the nodes get the same scripts "+
			"as from the old master")
	}
	if s.run {
		ran, err := s.runScripts(ctx)
		if err != nil {
			return fmt.Errorf("run the scripts: %w", err)
		}
		report.Rules = append(report.Rules, ran...)
	}
	for _, d := range report.Rules {
		s.report("rules", folded(d.Nodes), didDiffer, "%s", d.Reason)
	}
	rest := "other nodes"
	if len(report.Rules) == 0 {
		rest = "all nodes"
	}
	if s.run {
		s.report("rules", rest, didSame, "both rule sets give the same output")
	} else {
		s.report("rules", rest, didSame, "both rule sets agree unless a script fails (only perceus-1.9.3 ignores "+
			"failures); use --run to find failing scripts")
	}
	s.reportSettings(report.UseStatedir)
	if len(report.UseMaster) > 0 {
		s.report("files", "/etc/perceus", didTodo, "this directory or Perceus's Perl modules must be on this host, "+
			"because they are used by %s",
			cli.ShortTarget(strings.Join(report.UseMaster, ", ")))
	}
	return nil
}

func (s *siteImport) runScripts(ctx context.Context) ([]perceussite.Difference, error) {
	last := time.Now()
	return s.site.Run(ctx, nodescript.Config{
		Statedir: s.target.Dir, Shell: s.how.GetShell(),
		Transfer: nodescript.Transfer{Method: s.how.GetMethod(), Master: s.how.GetMaster(), Prefix: s.how.GetPrefix()},
	}, func(done int) {
		if s.a.ErrTerm && time.Since(last) > 2*time.Second {
			last = time.Now()
			s.a.Note("ran the scripts of %d of %d nodes", done, len(s.site.Nodes))
		}
	})
}

// reportSettings names the keys of overlord.yaml whose values change the output of scripts.
func (s *siteImport) reportSettings(useStatedir []string) {
	need := func(key, have, want, why string) {
		if want != "" && have != want {
			s.report("setting", "provision."+key, didTodo, "set it to %s: %s", want, why)
		}
	}
	need("rules", s.how.GetRules(), nodescript.Perceus193.String(), "otherwise nodes may get different scripts than "+
		"under Perceus")
	if sh, _ := filepath.EvalSymlinks("/bin/sh"); filepath.Base(sh) != "bash" { // on an error it is not bash
		need("shell", s.how.GetShell(), cmp.Or(s.how.GetShell(), "/bin/bash"), "Perceus modules expect sh to be bash")
	}
	for _, v := range [][2]string{{"method", s.how.GetMethod()}, {"master", s.how.GetMaster()}, {"prefix", s.how.GetPrefix()}} {
		need("vnfs."+v[0], v[1], s.site.Setting("vnfs transfer "+v[0]), "this is the value in perceus.conf")
	}
	if len(useStatedir) > 0 && !s.inPlace() && !strings.HasSuffix(filepath.Clean(s.target.Dir), "/var/lib/perceus") {
		s.report("setting", "provision.statedir", didTodo, "check %s: $STATEDIR has a different value than on the "+
			"old master",
			cli.ShortTarget(strings.Join(useStatedir, ", ")))
	}
}
