package packages

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/module"
)

// HoldIn is the input of hold and unhold.
type HoldIn struct {
	Names    []string      `json:"names" doc:"the names of the packages, without architectures, versions or wildcards" required:"true" min:"1" max:"500" pattern:"[A-Za-z0-9]([A-Za-z0-9+._-]*[A-Za-z0-9+])?"`
	LockWait time.Duration `json:"lock_wait" doc:"how long to wait for another program to release the package manager's lock" default:"1m0s" min:"0s" max:"1h"`
	DryRun   bool          `json:"dry_run" doc:"only show what would change"`
}

// Holds is the answer of hold and unhold.
type Holds struct {
	Manager string   `json:"manager" doc:"apt, dnf or zypper"`
	Changed bool     `json:"changed" doc:"whether anything was done, or would be"`
	Names   []string `json:"names,omitempty" doc:"the packages that were put on hold or released, or would be"`
	Warning string   `json:"warning,omitempty" doc:"names the packages that are neither installed nor on hold"`
}

// A holdState says how far a manager holds the packages of one name.
type holdState int

const (
	notHeld    holdState = iota
	partlyHeld           // The hold is for only some architectures, or for a version that is not installed.
	fullyHeld
)

// holdReader returns the state of a name.
type holdReader func(name string) holdState

func (m machine) hold(ctx context.Context, env *module.Env, in HoldIn) (Holds, error) {
	return m.changeHolds(ctx, env, in, fullyHeld)
}

func (m machine) unhold(ctx context.Context, env *module.Env, in HoldIn) (Holds, error) {
	return m.changeHolds(ctx, env, in, notHeld)
}

func (m machine) changeHolds(ctx context.Context, env *module.Env, in HoldIn, want holdState) (Holds, error) {
	unlock, err := turn.Lock(ctx, "packages")
	if err != nil {
		return Holds{}, err
	}
	defer unlock()
	mgr, err := m.manager(env)
	if err != nil {
		return Holds{}, err
	}

	out := Holds{Manager: mgr.name()}
	err = retryLocked(ctx, mgr, in.LockWait, func(ctx context.Context) error {
		if h := mgr.holder(ctx); h != (holder{}) && !in.DryRun { // It may be changing these packages.
			return h
		}
		return out.apply(ctx, mgr, in, want)
	})
	return out, err
}

// apply brings the names into a state, and asks the manager whether they have it.
func (h *Holds) apply(ctx context.Context, mgr manager, in HoldIn, want holdState) error {
	have, stateOf, err := readHoldStates(ctx, mgr)
	if err != nil {
		return err
	}
	var names, absent []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(in.Names))) {
		isInstalled := len(have.withName(name)) > 0
		if !isInstalled && (want == fullyHeld || stateOf(name) == notHeld) {
			absent = append(absent, name)
		} else if stateOf(name) != want {
			names = append(names, name)
		}
	}
	if err := refuseOptionsAsNames(absent, have); err != nil {
		return err
	}
	if len(absent) > 0 && want == fullyHeld {
		return call.Errorf(call.Failed, "not installed: %s; nothing was put on hold", few(absent, " "))
	}
	if len(absent) > 0 {
		h.Warning = "not installed: " + strings.Join(absent, " ")
	}
	if len(names) == 0 || in.DryRun {
		h.Changed, h.Names = len(names) > 0, names
		return nil
	}

	if err := mgr.setHolds(ctx, have, names, want); err != nil {
		return err
	}
	_, stateAfter, err := readHoldStates(ctx, mgr)
	if err != nil {
		return err
	}
	h.Names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return stateAfter(name) == stateOf(name) })
	h.Changed = len(h.Names) > 0
	if left := slices.DeleteFunc(names, func(name string) bool { return stateAfter(name) == want }); len(left) > 0 {
		return call.Errorf(call.Failed, "%s has another lock for %s, such as a pattern or another version; remove it "+
			"with %[1]s", mgr.name(), few(left, " "))
	}
	return nil
}

func readHoldStates(ctx context.Context, mgr manager) (inventory, holdReader, error) {
	have, err := listSorted(ctx, mgr)
	if err != nil {
		return nil, nil, err
	}
	stateOf, err := mgr.readHolds(ctx, have)
	return have, stateOf, err
}

// withName returns all present versions and architectures of a package.
func (v inventory) withName(name string) inventory {
	return v.where(func(p Package) bool { return p.Name == name && p.present() })
}

// readHolds asks apt-mark, because dpkg-query leaves out a package that is on hold without being installed.
func (a *aptManager) readHolds(ctx context.Context, have inventory) (holdReader, error) {
	out, err := a.runMark(ctx, "showhold", nil)
	words := strings.Fields(out)
	return func(name string) holdState {
		installed := have.withName(name)
		switch held := installed.where(Package.held); {
		case len(held) > 0 && len(held) == len(installed):
			return fullyHeld
		case len(held) > 0 || slices.Contains(words, name):
			return partlyHeld
		}
		return notHeld
	}, err
}

func (a *aptManager) setHolds(ctx context.Context, have inventory, names []string, want holdState) error {
	var words []string
	for _, name := range names {
		if installed := have.withName(name); len(installed) > 0 { // To apt, a bare name means only one architecture.
			words = append(words, installed.qualifyNames(":")...)
		} else {
			words = append(words, name)
		}
	}
	_, err := a.runMark(ctx, map[holdState]string{fullyHeld: "hold", notHeld: "unhold"}[want], words)
	return err
}

// readHolds reads the entries of dnf 4, such as "bash-0:5.1-2.*". It gives that form to those of dnf5, which have the
// lines "Package name: bash" and "evr = 5.1-2".
func (d *dnfManager) readHolds(ctx context.Context, have inventory) (holdReader, error) {
	out, err := d.runVersionlock(ctx, "list")
	out = strings.NewReplacer("Package name: ", "", "\nevr = ", "-", "-0:", "-").Replace(out)
	entries := strings.Split(strings.ReplaceAll(out, ".*\n", "\n"), "\n")
	return func(name string) holdState {
		isLocked := func(p Package) bool { return slices.Contains(entries, name+"-"+plainVersion(p.Version)) }
		if have.withName(name).has(isLocked) {
			return fullyHeld
		}
		ofAnyVersion := regexp.MustCompile(`^(\d+:)?` + regexp.QuoteMeta(name) + `(-[\d*][^-]*(-[\d*][^-]*)?)?$`)
		if slices.ContainsFunc(entries, ofAnyVersion.MatchString) {
			return partlyHeld
		}
		return notHeld
	}, err
}

func (d *dnfManager) setHolds(ctx context.Context, _ inventory, names []string, want holdState) error {
	verb := map[holdState]string{fullyHeld: "add", notHeld: "delete"}[want]
	_, err := d.runVersionlock(ctx, append([]string{verb}, names...)...)
	return err
}

// readHolds leaves out the locks that only keep some versions or a repository away.
func (z *zypperManager) readHolds(ctx context.Context, _ inventory) (holdReader, error) {
	stream, err := z.ask(ctx, "locks")
	if err != nil {
		return nil, fmt.Errorf("list locks: %w", err)
	}
	return func(name string) holdState {
		for _, lock := range stream.Locks {
			isForPackages := len(lock.Types) == 0 || slices.Contains(lock.Types, "package")
			isWhole := lock.Range == nil && lock.Repo == nil
			if lock.matches(name) && isForPackages && isWhole {
				return fullyHeld
			}
		}
		return notHeld
	}, nil
}

func (z *zypperManager) setHolds(ctx context.Context, _ inventory, names []string, want holdState) error {
	verb := map[holdState]string{fullyHeld: "addlock", notHeld: "removelock"}[want]
	_, err := z.run(ctx, append([]string{verb, "--"}, names...)...)
	return err
}

// zypperLock is an entry of zypper locks.
type zypperLock struct {
	Name  string    `xml:"name"`
	Types []string  `xml:"type"`
	Range *struct{} `xml:"range"`
	Repo  *struct{} `xml:"repo"`
}

func (l zypperLock) matches(name string) bool {
	matches, _ := path.Match(l.Name, name) // A malformed pattern matches nothing.
	return matches
}
