package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/work/maintenance"
	"dominion/module"
	"dominion/target"
)

// Maintenance is a time in which orders that change something leave some machines out.
type Maintenance struct {
	Names            []string // The machines are sorted.
	Since, Until     time.Time
	Operator, Reason string
}

// MaintenanceOf converts what Conn.Maintenance answers.
func MaintenanceOf(list ...*apipb.Maintenance) (out []Maintenance, err error) {
	for _, m := range list {
		names, err := expand(m.GetMachines())
		if err != nil {
			return nil, err
		}
		out = append(out, Maintenance{names, timeOf(m.GetSinceMs()), timeOf(m.GetUntilMs()), m.GetOperator(), m.GetReason()})
	}
	return out, nil
}

// String returns a line with the machines, the end, the operator and the reason.
func (m Maintenance) String() string {
	period := maintenance.Period{Until: m.Until, By: m.Operator, Reason: m.Reason}
	return fmt.Sprintf("%s: in maintenance %s", target.Readable(target.Fold(m.Names)), period)
}

// MaintenanceError says that all machines of an order are in maintenance. Its code is NoMatch.
type MaintenanceError struct {
	Maintenance []Maintenance // It has at least one.
}

func (e *MaintenanceError) Error() string {
	text := e.Maintenance[0].String()
	if len(e.Maintenance) > 1 {
		text += "; the other machines are in maintenance too"
	}
	return text + "; nothing was sent"
}

// Unwrap returns an error with the code NoMatch.
func (e *MaintenanceError) Unwrap() error { return call.Errorf(call.NoMatch, "%s", e.Error()) }

// leaveOutMaintained moves the machines whose maintenance stops a method from r.Names to r.Maintenance.
func (c *Client) leaveOutMaintained(ctx context.Context, r *Resolved, method string, list []*apipb.Maintenance) error {
	if len(list) == 0 && c.opt.At.IsZero() || method == "" || c.opt.DuringMaintenance {
		return nil
	}
	schema, err := c.conn.Schema(ctx, method)
	if err != nil || !maintenance.Stops(method, schema.Effect == module.Read) {
		return err
	}
	planned, err := c.listPlanned(ctx, r.Names)
	if err != nil {
		return err
	}
	all, err := MaintenanceOf(slices.Concat(list, planned)...)
	if err != nil {
		return err
	}
	var left []string
	for _, m := range all {
		if m.Until.After(c.opt.At) {
			r.Maintenance, left = append(r.Maintenance, m), append(left, m.Names...)
		}
	}
	slices.Sort(left)
	left = slices.Compact(left)
	if r.Names = nameset.Subtract(r.Names, left); len(left) > 0 && len(r.Names)+len(r.Unknown)+len(r.Conflicts) == 0 {
		return &MaintenanceError{r.Maintenance}
	}
	return nil
}

func (r Resolved) listMaintained() (names []string) {
	for _, m := range r.Maintenance {
		names = append(names, m.Names...)
	}
	return nameset.Sort(names)
}

// listPlanned returns the planned maintenance of some machines that will have begun when a timed order starts.
func (c *Client) listPlanned(ctx context.Context, names []string) ([]*apipb.Maintenance, error) {
	if c.opt.At.IsZero() || len(names) == 0 {
		return nil, nil
	}

	ask := &apipb.ListMaintenanceRequest{Machines: target.Fold(names), All: true, Delegate: true}
	resp, err := c.conn.Maintenance.ListMaintenance(ctx, ask)
	if call.CodeOf(err) == call.Denied { // A limited login may not ask. The overlord still spares the machines.
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	isLater := func(m *apipb.Maintenance) bool { return timeOf(m.GetSinceMs()).After(c.opt.At) }
	return slices.DeleteFunc(resp.GetPlanned(), isLater), nil
}
