package targets

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
	"dominion/target"
)

// Groups implements FleetServiceHandler.
func (tr *Resolver) Groups(ctx context.Context, r *apipb.GroupsRequest) (*apipb.GroupsResponse, error) {
	name := r.Name
	if _, _, ok := target.Source(name); ok {
		var err error
		if name, err = target.GroupRef(name); err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
	}
	list := tr.listOwnGroups
	hasSites := len(tr.Fleet.Subs()) > 0
	isFunc := caller.Header(ctx).Get(mapchoice.Header) == mapchoice.File
	wantsSites := hasSites && r.Delegate
	wantsForeign := !hasSites && !isFunc && tr.Directory.Last().HasForeignMarks()
	if wantsSites || wantsForeign {
		list = tr.listTreeGroups
	}
	out, err := list(ctx, name)
	if err != nil {
		return nil, err
	}

	if r.Sources && name == "" {
		list, err := tr.sources.List(ctx)
		if err != nil {
			return nil, call.Errorf(call.Failed, "%v", err)
		}
		for _, s := range list {
			src := &apipb.GroupSource{Name: s.Name, File: s.File, Groups: s.Groups}
			if s.Err != nil {
				src.Problem = s.Err.Error()
			}
			out.Sources = append(out.Sources, src)
		}
	}
	return out, nil
}

// listOwnGroups returns this overlord's group of a name, or all of them if name is empty.
func (tr *Resolver) listOwnGroups(ctx context.Context, name string) (*apipb.GroupsResponse, error) {
	out := &apipb.GroupsResponse{Coverage: tr.DescribeLeftOut(ctx)}
	if name == "" {
		all, err := tr.ListOwnGroups(ctx, tr.listReached())
		for _, name := range slices.Sorted(maps.Keys(all)) {
			out.Groups = append(out.Groups, tr.groupPB(name, all[name]))
		}
		return out, err
	}

	all, err := tr.findOwnMembers(ctx, name, tr.listReached())
	members, exists := caller.ViewOf(ctx).Groups(func(string) ([]string, bool) { return all, err == nil })(name)
	switch _, _, isSourced := target.Source(name); {
	case exists:
		out.Groups = []*apipb.Group{tr.groupPB(name, members)}
		return out, nil
	case err != nil && !errors.Is(err, groupsource.ErrNoGroup):
		return nil, err
	case err != nil && isSourced:
		return nil, errNoSourceGroup(err)
	}
	return nil, storage.ErrNoGroup(name)
}

func (tr *Resolver) groupPB(name string, members []string) *apipb.Group {
	if g := tr.Storage.LiveGroup(name); g != nil {
		return &apipb.Group{Name: name, Members: g.Fold(members), Count: uint64(len(members)), Live: g.Live, Where: g.Where}
	}
	members = tr.Directory.OmitRetired(members)
	return &apipb.Group{Name: name, Members: target.Fold(members), Count: uint64(len(members))}
}

// SetGroup implements FleetServiceHandler.
func (tr *Resolver) SetGroup(ctx context.Context, r *apipb.SetGroupRequest) (*apipb.SetGroupResponse, error) {
	req, err := tr.admitGroupRequest(ctx, r)
	if err != nil {
		return nil, err
	}

	listStopped := tr.AllParts.WatchSignedWork(ctx)
	ctx = store.Important(ctx) // Narrowing a group is a way to stop work.
	out := &apipb.SetGroupResponse{Unknown: target.Fold(req.unknown), Unchanged: tr.isGroupSet(ctx, req)}
	var members []string
	switch {
	case out.Unchanged:
		members, err = tr.findOwnMembers(ctx, req.Name, tr.listReached())
	case req.live != nil:
		members, err = tr.setLiveGroup(ctx, caller.From(ctx), req.live)
	default:
		members, err = tr.Storage.SetGroup(ctx, caller.From(ctx), req.Name, req.Named, req.Mode)
	}
	if err != nil {
		return nil, err
	}

	if req.Mode == apipb.SetGroupRequest_REPLACE { // The members that a restore has lost are replaced too.
		dropped, err := tr.dropKeptMembers(ctx, req.Name, tr.Config.Name, tr.Directory.Last().ListKept(), false)
		if err != nil {
			return nil, err
		}
		out.Unchanged = out.Unchanged && len(dropped) == 0
	}

	out.Group = tr.groupPB(req.Name, tr.askForOwnGroup(ctx, req.live, members))
	if g := tr.Storage.LiveGroup(req.Name); g != nil && g.Condition != nil {
		out.ByLabels, out.Hints = g.ByLabels(), tr.hintAtLabels(ctx, g.Condition)
	}
	atSites, err := tr.checkMembersAtSites(ctx, caller.Header(ctx), req, false)
	tr.Records.ConfirmChange(ctx, req.listConcerned())
	out.Hints = slices.Concat(out.Hints, atSites, listStopped())
	return out, err
}

// groupRequest is a valid request to change a group, from a caller who may do that.
type groupRequest struct {
	storage.GroupChange
	members *target.Expr
	live    *storage.LiveGroup // live is nil unless the group is to be dynamic.
	unknown []string           // unknown has the given names that no machine or node has.
}

// listConcerned returns the machines that join or leave the group, or nil if that may be any.
func (req groupRequest) listConcerned() []string {
	if req.Mode == apipb.SetGroupRequest_REPLACE {
		return nil
	}
	return append([]string{}, req.Named...)
}

func (tr *Resolver) admitGroupRequest(ctx context.Context, m *apipb.SetGroupRequest) (groupRequest, error) {
	known, err := tr.machinesAndNodes(ctx)
	if err != nil {
		return groupRequest{}, err
	}
	return tr.admitAmong(ctx, m, known)
}

// admitAmong is admitGroupRequest with the result of machinesAndNodes.
func (tr *Resolver) admitAmong(
	ctx context.Context, m *apipb.SetGroupRequest, known []string,
) (req groupRequest, _ error) {
	name, e, err := parseGroupChange(m)
	if err != nil {
		return req, err
	}
	if _, err := tr.access.Admit(ctx, policy.GroupsSet, name); err != nil {
		return req, err
	}
	res, err := e.Resolve(target.Env{Known: known})
	if err != nil {
		return req, call.Errorf(call.Invalid, "%v", err)
	}

	req.GroupChange = storage.GroupChange{Name: name, Named: slices.Concat(res.Names, res.Unknown), Mode: m.Mode}
	req.members = e
	req.unknown = res.Unknown
	if m.Mode == apipb.SetGroupRequest_REMOVE { // A pattern also takes out members that are retired, or below.
		members, _ := tr.Storage.Group(name)
		hidden, _ := e.Resolve(target.Env{Known: members}) // It has just been resolved.
		req.Named = nameset.Sort(append(req.Named, hidden.Names...))
	}
	switch {
	case m.Live && m.Mode == apipb.SetGroupRequest_REPLACE:
		req.live = storage.NewLiveGroup(store.Group{Name: name, Live: m.Members, Where: m.Where}, e)
	case m.Live || m.Where != "":
		return req, call.Errorf(call.Invalid, "a condition requires --dynamic, and members cannot be added to or "+
			"removed from a dynamic group")
	}
	return req, nil
}

// isGroupSet reports whether a request would leave its group as it is.
func (tr *Resolver) isGroupSet(ctx context.Context, req groupRequest) bool {
	if req.live == nil {
		return tr.Storage.IsGroupSet(ctx, req.GroupChange)
	}
	if cached := tr.Storage.LiveGroup(req.Name); cached == nil || cached.Group != req.live.Group {
		return false
	}
	stored, _, err := tr.Storage.FindGroup(ctx, req.Name)
	return err == nil && stored != nil && *stored == req.live.Group // The change itself reports an error.
}

// parseGroupChange returns the name of the group and the expression of its members.
func parseGroupChange(r *apipb.SetGroupRequest) (string, *target.Expr, error) {
	name, err := target.GroupName(r.Name)
	if err != nil {
		return "", nil, call.Errorf(call.Invalid, "%v", err)
	}
	e, err := target.Parse(r.Members)
	if err != nil {
		return "", nil, call.Errorf(call.Invalid, "%v", err)
	}
	if e.UsesGroups() {
		const text = "a group's members must be names, ranges or globs, but %q refers to a group"
		return "", nil, call.Errorf(call.Invalid, text, r.Members)
	}
	return name, e, nil
}

// DeleteGroup implements FleetServiceHandler.
func (tr *Resolver) DeleteGroup(ctx context.Context, r *apipb.DeleteGroupRequest) (*apipb.DeleteGroupResponse, error) {
	c, err := tr.access.Admit(ctx, policy.GroupsDelete, r.Name)
	if err != nil {
		return nil, err
	}
	listStopped := tr.AllParts.WatchSignedWork(ctx)
	missing := tr.Storage.DeleteGroup(store.Important(ctx), c, r.Name)
	if missing != nil && call.CodeOf(missing) != call.NotFound {
		return nil, missing
	}
	kept, err := tr.dropKeptMembers(ctx, r.Name, "", tr.Directory.Last().ListKept(), false)
	if err != nil {
		return nil, err
	} else if len(kept) > 0 {
		missing = nil
	}
	err = tr.checkGroupAtSites(ctx, caller.Header(ctx), r.Name, false)
	tr.Records.ConfirmChange(ctx, nil)
	return &apipb.DeleteGroupResponse{Hints: listStopped()}, cmp.Or(err, missing)
}
