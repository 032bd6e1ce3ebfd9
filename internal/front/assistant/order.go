package assistant

import (
	"context"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// preparedOrder is an order whose machines and arguments are settled.
type preparedOrder struct {
	request order.Request
	names   []string // They are sorted.
	args    []byte
	leftOut *nameList // leftOut has the target's machines that do not get the order, or is nil.
}

// prepareCall validates a method's arguments, and resolves the target.
func (c *session) prepareCall(
	ctx context.Context, s Selection, method string, values map[string]any, options client.Options,
) (*preparedOrder, error) {
	versions, err := c.conn.Versions(ctx, method)
	if err != nil {
		return nil, err
	}

	args := []byte("{}")
	if values != nil {
		args, _ = callargs.Encode(values) // They have come from JSON. Sorted keys make equal arguments equal bytes.
	}
	if args, err = module.PlainArgs(versions, args); err != nil {
		return nil, advise(err, fmt.Sprintf("Call the \"methods\" tool with the name %s to see its arguments.", method))
	}
	return c.prepareOrder(ctx, s, method, args, options)
}

// prepareOrder resolves the target. In a tree it does so by the map, and refuses a target with machines beyond the map.
func (c *session) prepareOrder(
	ctx context.Context, s Selection, method string, args []byte, options client.Options,
) (*preparedOrder, error) {
	listed, err := c.resolve(ctx, s)
	if err != nil {
		return nil, err
	}
	undecided := order.ListUndecided(listed)
	if len(listed.Names) == 0 && len(undecided) > 0 {
		return nil, advise(call.Errorf(call.Conflict, "%s", order.DescribeUndecided(undecided, listed.Silent)),
			"Try again later, or tell the user.")
	}

	isAnyBelow, err := c.needsMap(ctx, slices.Concat(listed.Names, undecided))
	if err != nil {
		return nil, err
	}
	options.Where = s.Where
	options.SetDelegate(isAnyBelow)

	o := &preparedOrder{args: args, request: order.Request{
		Target: s.Target, Method: method, Options: options, SkipHints: true,
		Arguments: func(module.Schema) ([]byte, error) { return args, nil },
	}}
	p, err := c.newSender().Prepare(ctx, o.request)
	if err != nil {
		return nil, err
	}
	found := p.Resolved
	if err := checkAllReached(listed, found); err != nil {
		return nil, err
	}

	o.names = found.Names
	if leftOut := append(nameset.Subtract(listed.Names, o.names), listed.Unjudged...); len(leftOut) > 0 {
		o.leftOut = new(foldNames(leftOut))
	}
	return o, nil
}

// needsMap reports whether some of the machines are below a sub-overlord.
func (c *session) needsMap(ctx context.Context, names []string) (bool, error) {
	if !c.access.hasSubs {
		return false, nil
	}
	own, err := c.conn.Target("*", client.Options{Direct: true, Narrow: true, Among: names})
	if err != nil {
		return false, err
	}

	found, err := own.Resolve(ctx)
	if call.CodeOf(err) == call.NoMatch {
		return true, nil
	}
	return len(found.Names) < len(names), err
}

// checkAllReached returns an error if an order would silently miss machines that the tool machines lists.
func checkAllReached(listed, found client.Resolved) error {
	reached := slices.Concat(found.Names, found.Offline, found.Unjudged)
	for _, m := range found.Maintenance {
		reached = append(reached, m.Names...)
	}
	slices.Sort(reached)

	missed := nameset.Subtract(listed.Names, reached)
	if len(missed) == 0 {
		return refuseUnknown(found)
	}
	return advise(call.Errorf(call.Conflict, "the overlord has no route to %s; see: dominion status",
		phrase.FoldedNames(missed)), "Exclude these machines from the target, or tell the user.")
}
