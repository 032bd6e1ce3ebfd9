package bmc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/text/truncate"
)

// maxSystems bounds the systems of one BMC that are read, and the pages of their list.
const maxSystems = 64

// findSystem returns the path of the only system that the BMC has, or of the only one that it can reset.
func (r *redfish) findSystem(ctx context.Context) (string, error) {
	paths, whole, err := r.listSystems(ctx)
	switch {
	case err != nil:
		return "", err
	case len(paths) == 0:
		return "", errors.New("the BMC does not list any systems")
	case len(paths) == 1 && whole:
		return paths[0], nil
	}
	count := fmt.Sprintf("%d systems", len(paths))
	if !whole {
		count = fmt.Sprintf("more systems than the %d that could be listed", len(paths))
	}
	systems := make([]resource, len(paths))
	var switchable []string
	for i, path := range paths {
		systems[i], err = r.get(ctx, path)
		if refusalOf(err).isLogin() {
			return "", err
		}
		// One that cannot be read may be the node. So may one that lacks its actions for the moment.
		passing := []string{"Updating", "Starting", "InTest", "Quiesced", "UnavailableOffline"}
		whole = whole && err == nil && !slices.Contains(passing, systems[i].Status.State)
		if systems[i].Actions.Reset != nil {
			switchable = append(switchable, path)
		}
	}
	if whole && len(switchable) == 1 {
		return switchable[0], nil
	}
	// The form has no real path, because it would get pasted for a node that is another system.
	return "", fmt.Errorf("the BMC has %s; find the node's system, and add its path to the address, as in "+
		"bmc=redfish://HOST/PATH: %s", count, r.describeSystems(paths, systems))
}

// listSystems reads the pages of the collection of systems. whole is false if there are more than it returns.
func (r *redfish) listSystems(ctx context.Context) (paths []string, whole bool, err error) {
	next, count := systemsPath, 0
	for read := []string{""}; len(read) <= maxSystems && !slices.Contains(read, next); {
		page, err := r.get(ctx, next)
		if err != nil {
			return nil, false, err
		}
		for _, m := range page.Members {
			if slices.Contains(paths, m.ID) {
				continue
			}
			if len(paths) == maxSystems {
				return paths, false, nil
			}
			paths = append(paths, m.ID)
		}
		// Some BMCs end their last page with a link too.
		if count = max(count, page.Count); page.NextLink == "" || count > 0 && len(paths) == count {
			return paths, len(paths) >= count, nil
		}
		read, next = append(read, next), r.Address.ownPath(page.NextLink)
	}
	return paths, false, nil
}

// describeSystems lists systems with the properties in which they differ.
func (r *redfish) describeSystems(paths []string, systems []resource) string {
	labels := []string{"name", "host name", "model", "serial number", "UUID", "power"}
	values := func(s resource) []string {
		return []string{s.Name, s.HostName, s.Model, s.SerialNumber, s.UUID, s.PowerState}
	}
	lines := make([]string, len(paths))
	for i, s := range systems {
		var marks []string
		for k, value := range values(s) {
			if value != "" && slices.ContainsFunc(systems, func(o resource) bool { return values(o)[k] != value }) {
				marks = append(marks, labels[k]+" "+truncate.Marked(r.quote(value), 48))
			}
		}
		if lines[i] = r.quote(paths[i]); len(marks) > 0 {
			lines[i] += " (" + strings.Join(marks, ", ") + ")"
		}
	}
	return strings.Join(lines, ", ")
}
