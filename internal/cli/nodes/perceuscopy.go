package nodes

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/provision/nodefile"
	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/perceussite"
	"dominion/internal/text/phrase"
)

// inPlace reports whether the overlord uses the state directory of Perceus itself.
func (s *siteImport) inPlace() bool {
	old, errOld := os.Stat(s.site.Dir)
	now, errNow := os.Stat(s.target.Dir)
	return errOld == nil && errNow == nil && os.SameFile(old, now)
}

// copy copies and reports the files of the site. The scripts come last, since known nodes may ask for them at once.
func (s *siteImport) copy(ctx context.Context, plan perceussite.Plan) error {
	rel, err := filepath.Rel(s.site.Dir, s.target.Dir)
	if err == nil && filepath.IsLocal(rel) && !s.inPlace() {
		return cli.Usagef("the overlord's provision.statedir, %s, is inside the state directory of Perceus",
			s.target.Dir)
	}
	if err := s.copyEtc(ctx); err != nil {
		return fmt.Errorf("copy %s: %w", nodescript.EtcDir, err)
	}
	for _, d := range s.site.Menus {
		s.reportGap(d.Nodes, "files", "tftp", didLeave, "%s", d.Reason)
	}
	s.reportMissingCapsules(plan)
	if s.inPlace() {
		s.report("files", s.target.Dir, didKeep, "the overlord uses this state directory, so nothing is copied")
		for _, name := range slices.Concat(plan.Outside, plan.Broken) {
			s.reportGap(s.inputs.FindUsers(name), "files", name, didTodo, "the overlord does not follow this "+
				"symbolic link; replace it with its target")
		}
		return nil
	}

	for _, c := range plan.Capsules {
		if err := s.copyCapsule(ctx, c); err != nil {
			return err
		}
	}
	outcomes, err := s.target.CopyFiles(ctx, plan.Files)
	if err != nil {
		return err
	}
	s.reportPlan("", plan, outcomes)
	return nil
}

func (s *siteImport) copyEtc(ctx context.Context) error {
	const etc = nodescript.EtcDir
	plan, found, err := s.site.PlanEtc(s.inputs)
	if err != nil {
		return err
	}
	if !s.site.HasConfig {
		missing := etc
		if found {
			missing = "/" + perceussite.MainConfig
		}
		s.reportGap(s.listNodes(), "files", missing, didTodo, "the old master's configuration was not found; save "+
			"it as COPY/etc/perceus and the state directory as COPY/var/lib/perceus, and import COPY")
	}
	if len(plan.Files) == 0 {
		s.reportPlan(etc, plan, nil)
		return nil
	}

	if s.conn != nil && s.target.HasLostEtc(s.a.HostPath(etc)) {
		s.reportGap(s.inputs.FindUsers(etc), "files", etc, didDiffer, "the earlier copy is lost, with what scripts "+
			"have recorded in it, such as which nodes they have installed")
	}
	outcomes, stale, err := s.target.CopyEtc(ctx, s.a.HostPath(etc), plan.Files)
	if err != nil {
		return err
	}
	s.reportPlan(etc, plan, outcomes)
	for _, name := range stale {
		name = path.Join(etc, name)
		s.reportGap(s.inputs.FindUsers(name), "files", name, didTodo, "the old master no longer has this file of an "+
			"earlier import; remove it here too")
	}
	if s.dry {
		return nil
	}

	// Only the overlord knows what its sandbox allows. It sends no script meanwhile, so no node needs a hold.
	resp, err := s.conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
	if problem := resp.GetProvision().GetEtcProblem(); problem != "" {
		s.isIncomplete = true
		s.report("files", etc, didTodo, "%s", problem)
	}
	return err
}

func (s *siteImport) reportMissingCapsules(plan perceussite.Plan) {
	users := make(map[string][]string)
	for _, n := range s.site.Nodes {
		users[n.Fields[nodefile.VNFS]] = append(users[n.Fields[nodefile.VNFS]], n.Name)
	}
	delete(users, "")
	for _, c := range plan.Capsules {
		delete(users, c.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if !slices.Contains(s.how.GetCapsules(), name) {
			s.reportGap(users[name], "capsule", name, didTodo, "this capsule is assigned to nodes, but was not found "+
				"in the Perceus installation")
		}
	}
}

func (s *siteImport) copyCapsule(ctx context.Context, c perceussite.Capsule) error {
	if s.conn != nil && s.target.HasCapsule(c.Name) {
		differing, err := s.target.CompareCapsule(ctx, c)
		if err != nil {
			return err
		}
		var users []string
		why := "the capsule already exists"
		if len(differing) > 0 {
			users = s.inputs.FindUsers(differing[0])
			why += ", and differs in " + strings.Join(differing, ", ")
		}
		s.reportGap(users, "capsule", c.Name, didKeep, "%s; to copy it again, first run dominion vnfs delete "+
			"--force %s", why, c.Name)
		return nil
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
	return nil
}

// reportPlan accounts for everything in a plan. dir is empty for the state directory.
func (s *siteImport) reportPlan(dir string, plan perceussite.Plan, outcomes []perceussite.Outcome) {
	reportEach := func(names []string, did, note string) {
		for _, name := range names {
			name = path.Join(dir, name)
			s.reportGap(s.inputs.FindUsers(name), "files", name, did, "%s", note)
		}
	}
	var kept []string
	counts := make(map[string]map[perceussite.Outcome]int) // by top folder
	for i, f := range plan.Files {
		top, _, _ := strings.Cut(f.Name, "/")
		if counts[top] == nil {
			counts[top] = make(map[perceussite.Outcome]int)
		}
		if !f.Mode.IsDir() {
			counts[top][outcomes[i]]++
		}
		if outcomes[i] == perceussite.Kept {
			kept = append(kept, f.Name)
		}
	}
	for _, top := range slices.Sorted(maps.Keys(counts)) {
		name, count := path.Join(dir, top), counts[top]
		if len(count) == 0 {
			s.report("files", name, didSame, "the directory has no files")
		}
		if n := count[perceussite.Copied]; n > 0 {
			s.report("files", name, didImport, "%s", phrase.Plural(n, "file"))
		}
		if n := count[perceussite.Same]; n > 0 {
			s.report("files", name, didSame, "%s", phrase.Plural(n, "file"))
		}
		if n := count[perceussite.Newer]; n > 0 {
			s.report("files", name, didKeep, "%s changed or removed here since the last import",
				phrase.Plural(n, "file"))
		}
	}
	for _, name := range plan.Outside {
		s.report("files", path.Join(dir, name), didImport, "the symbolic link points outside the copied directory, "+
			"so its target is copied instead")
	}
	reportEach(kept, didDiffer, "this host does not have the Perceus version; use --replace to copy it")
	reportEach(plan.Broken, didTodo, "the symbolic link is broken in the copy; add its target from the old master, "+
		"or remove the link")
	reportEach(plan.LeftOut, didLeave, "the file is a special file, links outside the state directory, or has an "+
		"invalid name")
	for _, u := range plan.Unused {
		if dir == "" {
			reportEach([]string{u.Name}, didLeave, u.Effect)
		} else {
			s.report("files", path.Join(dir, u.Name), didUnused, "%s", u.Effect)
		}
	}
}
