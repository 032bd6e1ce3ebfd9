package nodes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/provision"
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

	site   *perceussite.Site
	conn   *client.Conn         // nil in a dry run without an overlord
	how    *apipb.ProvisionInfo // likewise
	target perceussite.Target
	inputs *perceussite.Inputs
	rows   []importRow

	isIncomplete bool            // Something that matters is missing or different.
	affected     map[string]bool // These nodes would boot differently than under Perceus.
	provisioned  map[string]bool // These nodes would be provisioned, unless the import holds them.
	kept         map[string]bool // These known nodes keep their settings, which differ from those of Perceus.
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
	didHold   = "held"
	didUnused = "not used"
)

// ImportPerceusCommand returns dominion import perceus.
func ImportPerceusCommand(a *cli.App) *cobra.Command {
	s := &siteImport{
		a: a, affected: make(map[string]bool), provisioned: make(map[string]bool), kept: make(map[string]bool),
	}
	cmd := &cobra.Command{
		Use: "perceus DIR NODES", Short: "Import the nodes, groups, capsules and scripts of Perceus",
		Long: `This command copies a Perceus site to the overlord on this host. DIR is a copy
of the old master's /, or the state directory var/lib/perceus in that copy.
NODES is a file with the output of "perceus node show", or - for standard input.
The old /etc/perceus is copied to /etc/perceus, where scripts keep their state.
The import is safe to repeat.

Nodes that Perceus booted from their disks keep doing so. All other new nodes get
the mode of --boot; with provision, they boot as they did under Perceus.

The report accounts for each file and each configuration key. With the setting
"rules: perceus-1.9.3", each node should get the same scripts that Perceus gave
it. If something that its scripts use is missing or different, the import sets
the node to boot=hold instead of provision, and exits with status 3.

The report also names each node whose script would differ under the other rule
set, "rules: documented". For this comparison the import only reads the scripts.
With --run it also runs them, twice for each node and state, and so finds
scripts that fail. It refuses that for scripts that use /etc/perceus.`,
		Example: `  # On the old master
  perceus node show >nodes.txt

  # On the overlord's host: look first, then import
  dominion import perceus /mnt/old nodes.txt --boot provision --dry-run
  # Import it
  dominion import perceus /mnt/old nodes.txt --boot provision`,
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
	fl.BoolVar(&s.replace, "replace", false, "overwrite scripts, files and settings of nodes that differ")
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
	if s.inputs, err = s.site.FindInputs(ctx); err != nil {
		return fmt.Errorf("read the scripts: %w", err)
	}
	if s.run && s.usesEtc() {
		return cli.Usagef("leave out --run: the scripts use %s, where they could record boots that have not happened",
			nodescript.EtcDir)
	}
	// The overlord checks the nodes before any file is copied, and gets them once it is known which must be held.
	if err := s.checkNodes(ctx); err != nil {
		return err
	}
	if err = s.copy(ctx, plan); err == nil {
		err = s.compare(ctx)
	}
	if err == nil {
		err = s.importNodes(ctx)
	}
	err = errors.Join(err, cli.List(s.a, "import", s.rows, []string{"WHAT", "NAME", "DID", "NOTE"}, func(r importRow) []string {
		return []string{r.What, r.Name, r.Did, r.Note}
	}))
	if err == nil && s.isIncomplete {
		return cli.ExitWith(cli.ExitIncomplete, "the site would not work as it did under Perceus; see the rows "+
			"\"differs\" and \"to do\"")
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
	if s.dry && (did == didImport || did == didHold) {
		did = "would be " + did
	}
	s.rows = append(s.rows, importRow{what, name, did, fmt.Sprintf(note, args...)})
}

// reportGap reports something that is missing or different. It matters if the scripts of any nodes depend on it.
func (s *siteImport) reportGap(nodes []string, what, name, did, note string, args ...any) {
	note = fmt.Sprintf(note, args...)
	if len(nodes) > 0 && name != folded(nodes) {
		note += "; this affects " + folded(nodes)
	}
	s.report(what, name, did, "%s", note)
	for _, node := range nodes {
		s.isIncomplete = true
		s.affected[node] = true
	}
}

// checkNodes has the overlord check the nodes, and notes which of them would be provisioned.
func (s *siteImport) checkNodes(ctx context.Context) error {
	req := s.makeRequest(true)
	if s.conn == nil {
		for _, row := range req.GetNodes() {
			s.provisioned[row.GetName()] = row.Boot == nil || row.GetBoot() == string(provision.BootProvision)
		}
		return nil
	}
	resp, err := sendConfirmed(ctx, s.a, s.conn.NodeControl.ImportNodes, req, &req.Confirmed)
	for _, r := range resp.GetNodes() {
		s.provisioned[r.GetNode().GetName()] = r.GetNode().GetBoot() == string(provision.BootProvision)
	}
	if !s.replace {
		s.keepSettings(resp.GetNodes())
	}
	return err
}

// keepSettings spares the known nodes that the import would change. An operator may have disabled one since.
func (s *siteImport) keepSettings(planned []*apipb.ImportedNode) {
	byChanges := make(map[string][]string)
	isBootMode := func(change string) bool { return strings.HasPrefix(change, "boot=") }
	for _, r := range planned {
		if changes := strings.Join(slices.DeleteFunc(r.GetChanges(), isBootMode), " "); changes != "" {
			name := r.GetNode().GetName()
			s.kept[name] = true
			byChanges[changes] = append(byChanges[changes], name)
		}
	}
	for _, changes := range slices.Sorted(maps.Keys(byChanges)) {
		nodes := byChanges[changes]
		s.reportGap(nodes, "nodes", folded(nodes), didDiffer, "Perceus has %s; use --replace to set that", changes)
	}
}

func (s *siteImport) isKept(node string) bool { return s.kept[node] }

func (s *siteImport) mustHold(node string) bool { return s.affected[node] && s.provisioned[node] }

func (s *siteImport) makeRequest(dry bool) *apipb.ImportNodesRequest {
	req := &apipb.ImportNodesRequest{DryRun: dry, Confirmed: s.boot.yesCount}
	for _, n := range s.site.Nodes {
		row := s.boot.makeRow(n.Node)
		if s.kept[n.Name] {
			row = &apipb.NodeImport{Name: row.Name, Origin: row.Origin, Boot: row.Boot, BootIfNew: row.BootIfNew}
		}
		if s.mustHold(n.Name) {
			row.Boot = new(string(provision.BootHold))
			row.BootIfNew = false
		}
		req.Nodes = append(req.Nodes, row)
	}
	return req
}

// sendNodes returns the names of the nodes by outcome.
func (s *siteImport) sendNodes(ctx context.Context) (map[string][]string, error) {
	if s.conn == nil {
		return map[string][]string{"added": s.listNodes()}, nil
	}
	req := s.makeRequest(s.dry)
	resp, err := sendConfirmed(ctx, s.a, s.conn.NodeControl.ImportNodes, req, &req.Confirmed)
	if err != nil {
		return nil, err
	}
	byOutcome := make(map[string][]string)
	for _, r := range resp.GetNodes() {
		byOutcome[r.GetOutcome()] = append(byOutcome[r.GetOutcome()], r.GetNode().GetName())
	}
	if !s.dry && !s.isIncomplete { // The note says how to provision the nodes.
		noteKeptModes(s.a, req, resp)
	}
	return byOutcome, nil
}

func (s *siteImport) listNodes() (names []string) {
	for _, n := range s.site.Nodes {
		names = append(names, n.Name)
	}
	return names
}

func folded(names []string) string {
	return target.Fold(slices.Compact(slices.Sorted(slices.Values(names))))
}

func (s *siteImport) importNodes(ctx context.Context) error {
	byOutcome, err := s.sendNodes(ctx)
	if err != nil {
		return err
	}
	for _, o := range [][3]string{{"added", didImport, ""}, {"changed", didImport, "; these nodes already existed " +
		"with different settings"}, {"unchanged", didSame, ""}} {
		if names := slices.DeleteFunc(slices.Clone(byOutcome[o[0]]), s.isKept); len(names) > 0 {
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
	if held := slices.DeleteFunc(s.listNodes(), func(name string) bool { return !s.mustHold(name) }); len(held) > 0 {
		s.report("nodes", folded(held), didHold, "these nodes would boot differently; once that is fixed or "+
			"acceptable, run: dominion node set '%s' boot=provision", folded(held))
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
	for _, d := range slices.Concat(report.Import, s.site.CompareHost(s.inputs, s.target.Dir)) {
		s.reportGap(d.Nodes, "scripts", folded(d.Nodes), didDiffer, "%s", d.Reason)
	}
	for _, file := range s.inputs.Renamed.Sorted() {
		nodes := s.inputs.Renamed[file]
		s.reportGap(nodes, "scripts", folded(nodes), didDiffer, "%s uses a name that is now in lower case", file)
	}
	if s.run {
		ran, err := s.runScripts(ctx)
		if err != nil {
			return fmt.Errorf("run the scripts: %w", err)
		}
		report.Rules = append(report.Rules, ran...)
	}
	var dependOnRules []string
	for _, d := range report.Rules {
		s.report("rules", folded(d.Nodes), didDiffer, "%s", d.Reason)
		dependOnRules = append(dependOnRules, d.Nodes...)
	}
	s.reportSettings(dependOnRules)
	if !s.isIncomplete {
		s.reportSame(len(report.Rules) > 0)
	}
	return nil
}

// reportSame says what a comparison has shown for which no input was missing.
func (s *siteImport) reportSame(someDependOnRules bool) {
	if !s.dry {
		s.report("scripts", "all nodes", didSame, "with the rule set perceus-1.9.3, the nodes get the same scripts "+
			"as from the old master")
	}
	rest := "all nodes"
	if someDependOnRules {
		rest = "other nodes"
	}
	note := "both rule sets agree unless a script fails (only perceus-1.9.3 ignores failures)"
	if s.run {
		note = "both rule sets give the same output"
	} else if !s.usesEtc() {
		note += "; use --run to find failing scripts"
	}
	s.report("rules", rest, didSame, "%s", note)
}

func (s *siteImport) usesEtc() bool { return len(s.inputs.FindUsers(nodescript.EtcDir)) > 0 }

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
