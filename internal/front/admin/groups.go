package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
	"dominion/internal/work/mistake"
	"dominion/internal/work/mistake/conditions"
)

// ChangeGroup checks a change of a group and makes it. It warns of added names that are not enrolled, and of a pattern
// that is not kept. isFile says that the members came through a shell, and are also the name of a local file.
func ChangeGroup(
	ctx context.Context, conn *client.Conn, r *apipb.SetGroupRequest, isFile bool,
) (*apipb.SetGroupResponse, error) {
	if err := checkGroupChange(ctx, conn, r, isFile); err != nil {
		return nil, err
	}
	resp, err := conn.Fleet.SetGroup(ctx, r)
	if call.CodeOf(err) == call.Conflict { // A site keeps its members, but this overlord's own are removed.
		NoteSchedulesOfGroup(ctx, conn, r.Name)
	}
	if err != nil {
		return nil, err
	}

	noteGroupOutcome(ctx, conn, r, resp)
	NoteSchedulesOfGroup(ctx, conn, r.Name)
	return resp, nil
}

// DeleteGroup deletes a group. It fails if a site has a group of that name, after it has deleted the overlord's own.
func DeleteGroup(ctx context.Context, conn *client.Conn, name string) error {
	resp, err := conn.Fleet.DeleteGroup(ctx, &apipb.DeleteGroupRequest{Name: name})
	if err == nil {
		mistake.Note(ctx, resp.GetHints()...)
	}
	if err == nil || call.CodeOf(err) == call.Conflict {
		NoteSchedulesOfGroup(ctx, conn, name)
	}
	return err
}

// PreviewGroupDeletion is DeleteGroup without the change.
func PreviewGroupDeletion(ctx context.Context, conn *client.Conn, name string) (*apipb.Preview, error) {
	resp, err := conn.Previews.PreviewDeleteGroup(ctx, &apipb.DeleteGroupRequest{Name: name})
	if err != nil {
		return nil, err
	}
	notePossiblyOutdated(ctx, conn, name)
	return resp, nil
}

// PreviewGroup is ChangeGroup without the change.
func PreviewGroup(
	ctx context.Context, conn *client.Conn, r *apipb.SetGroupRequest, isFile bool,
) (*apipb.PreviewGroupResponse, error) {
	if err := checkGroupChange(ctx, conn, r, isFile); err != nil {
		return nil, err
	}
	resp, err := conn.Previews.PreviewSetGroup(ctx, r)
	if err != nil {
		return nil, err
	}

	noteGroupOutcome(ctx, conn, r, resp.GetOutcome())
	if preview.Changes(resp.GetPreview()) {
		notePossiblyOutdated(ctx, conn, r.Name)
	}
	return resp, nil
}

func noteGroupOutcome(ctx context.Context, conn *client.Conn, r *apipb.SetGroupRequest, done *apipb.SetGroupResponse) {
	adds := r.Mode != apipb.SetGroupRequest_REMOVE
	if unknown := done.GetUnknown(); adds && unknown != "" {
		noteUnenrolled(ctx, conn, unknown)
	}
	if adds && !r.Live && strings.ContainsAny(r.Members, "*?") {
		count := phrase.Plural(int(done.GetGroup().GetCount()), "machine")
		mistake.Note(ctx, count+" in a static group; to include machines that enrol later, use group set --dynamic")
	}

	mistake.Note(ctx, done.GetHints()...)
	if r.Where != "" && !done.GetByLabels() {
		mistake.Note(ctx, "a policy line that uses @"+done.GetGroup().GetName()+" allows nothing, because "+
			"this group depends on facts, which machines report themselves and could fake")
	}
}

func checkGroupChange(ctx context.Context, conn *client.Conn, r *apipb.SetGroupRequest, isFile bool) error {
	if r.Live || r.Where != "" {
		if err := checkGroupCondition(ctx, conn, r); err != nil {
			return err
		}
	}

	if r.Mode == apipb.SetGroupRequest_REMOVE {
		return checkRemovedMembers(ctx, conn, r.Name, r.Members)
	}
	return checkGroupMembers(ctx, conn, r.Members, isFile)
}

// checkGroupMembers reports members that are probably not the intended ones, and refuses them. A group takes
// names that have not enrolled, so it would also take the file that the shell has put in place of a pattern.
func checkGroupMembers(ctx context.Context, conn *client.Conn, members string, isFile bool) error {
	lookups := mistake.AskFleet(conn.Fleet, nil)
	if _, err := mistake.CheckTarget(ctx, members, "", lookups...); err != nil {
		return err
	}

	findsMachines := func(lookup mistake.Lookup) bool {
		found, _ := lookup(ctx, members) // The change itself reports an invalid target.
		return len(found.Names) > 0
	}
	if isFile && !slices.ContainsFunc(lookups, findsMachines) {
		mistake.Report(ctx, fmt.Sprintf("%q is a local file and not a machine, so the shell may have expanded a "+
			"pattern; "+
			"put the pattern in quotes", members))
	}
	return mistake.Refuse(ctx)
}

// checkRemovedMembers warns of a name that neither the group nor a machine has, because the machine that was meant
// stays in the group. Scripts repeat removals, so none is refused.
func checkRemovedMembers(ctx context.Context, conn *client.Conn, group, members string) error {
	_, err := mistake.CheckTarget(ctx, "@"+group, members, mistake.AskFleet(conn.Fleet, nil)...)
	return err
}

// checkGroupCondition warns of likely mistakes in the condition of a live group, or refuses them.
func checkGroupCondition(ctx context.Context, conn *client.Conn, r *apipb.SetGroupRequest) error {
	conditions.CheckText(ctx, r.GetWhere())
	checker := conditions.Checker{Fleet: conn.Fleet}
	checker.TryOn(ctx, conditions.Machines{Target: r.GetMembers()}, r.GetWhere())
	return mistake.Refuse(ctx)
}
