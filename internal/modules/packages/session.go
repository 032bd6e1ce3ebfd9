package packages

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/process"
)

// A session carries out one order, in one or more transactions.
type session struct {
	order
	machine machine
	mgr     manager
	wanted  []string        // wanted has the names as they were given, and those of the files.
	have    inventory       // after the last transaction; in a dry run, as it would be
	updates []Update        // the newer versions that an upgrade is asked for
	touched map[string]bool // the words in the plans and the output of its transactions
	out     Changed

	skipped string // skipped names the lists that could not be fetched.
	doubt   string // doubt says why the repositories may lack the updates that an upgrade is asked for.
}

// prepareLists fetches the package lists, or checks those that the order wants to keep.
func (s *session) prepareLists(ctx context.Context) (err error) {
	if s.refresh {
		s.skipped, err = s.machine.refresh(ctx, s.mgr, s.wait)
		return err
	}
	if !s.machine.keepsLists {
		return nil
	}

	s.out.ListsDate = s.mgr.describeLists(ctx).formatDate()
	if s.out.ListsDate == "" {
		return call.Errorf(call.Failed, "%s has no package lists; leave out refresh=false to fetch them", s.mgr.name())
	}
	return nil
}

// lacksLists reports whether a repository was skipped although the order does not accept that.
func (s *session) lacksLists() bool { return s.needsAllLists && s.skipped != "" }

// begin waits for a running transaction, and then lists the packages. An order with nothing to do waits
// only for the transaction of an earlier call, which has outlived that call and may be about to change its packages.
func (s *session) begin(ctx context.Context) (err error) {
	var h holder
	if !s.dry {
		h = s.mgr.holder(ctx)
	}
	if s.have, err = listSorted(ctx, s.mgr); err != nil || h == (holder{}) || !h.own && !s.hasWork(s.have) {
		return err
	}
	err = retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) error {
		if h := s.mgr.holder(ctx); h != (holder{}) {
			return h
		}
		return nil
	})
	if err == nil {
		s.have, err = listSorted(ctx, s.mgr)
	}
	return err
}

// run carries out the order. A dry run returns the plan.
func (s *session) run(ctx context.Context) (planned []Change, err error) {
	if err := s.repair(ctx); err != nil {
		return nil, err
	}
	t, work, err := s.choose(ctx)
	if err != nil || !work {
		return nil, err
	}
	if s.dry {
		err = retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) (err error) {
			planned, err = s.mgr.plan(ctx, t)
			return err
		})
		if err == nil {
			err = s.checkPlan(ctx, planned)
		}
		if err != nil {
			return nil, err
		}
		s.have = s.expected(s.have)
		return planned, nil
	}
	if again := s.unpackAgain(s.have); s.verb != "remove" && len(again.names) > 0 {
		if err := s.transact(ctx, again); err != nil {
			return nil, err
		}
	}
	if err = s.transact(ctx, t); interrupted(err) {
		if err := s.transact(ctx, task{verb: configure}); gaveUp(ctx, err) {
			return nil, err
		}
		err = s.transact(ctx, t)
	}
	return nil, err
}

// repair finishes the packages that an interrupted dpkg has left. apt-get alone leaves triggers pending, and
// refuses all work while dependencies are missing. A removal goes without it, since it may be the way out.
//
// It ignores failures: the order may fix them with a newer version, or else reports them.
func (s *session) repair(ctx context.Context) error {
	if s.verb == "remove" || !s.have.has(Package.unfinished) || !s.hasWork(s.have) {
		return nil
	}
	if s.dry {
		s.have = s.have.finished(Package.unconfigured)
		return nil
	}
	err := s.transact(ctx, task{verb: configure})
	others := s.have.where(func(p Package) bool { return !s.covers(p) })
	if again := (order{all: true}).unpackAgain(others); !gaveUp(ctx, err) && len(again.names) > 0 {
		err = s.transact(ctx, again)
	}
	if !gaveUp(ctx, err) && s.have.has(func(p Package) bool { return p.State == unpacked }) {
		err = s.transact(ctx, task{verb: fixBroken})
	}
	if gaveUp(ctx, err) {
		return err
	}
	return nil
}

// choose returns the task for the manager, without the packages that are held or need no work.
func (s *session) choose(ctx context.Context) (t task, work bool, err error) {
	s.names = slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return !s.needs(name, s.have) })
	if s.verb == "upgrade" && s.hasWork(s.have) {
		o, err := s.machine.lookForUpdates(ctx, s.mgr, s.wait, s.have, s.security)
		if err != nil {
			return t, false, err
		}
		s.skipped = cmp.Or(s.skipped, o.skipped)
		s.doubt = o.describeDoubt()
		s.partial = s.lacksLists() // apt keeps the old list of an unreachable repository.
		s.updates = slices.DeleteFunc(o.updates, func(u Update) bool { return !s.covers(Package{Name: u.Name, Arch: u.Arch}) })
		s.replaced = slices.DeleteFunc(slices.Clone(s.updates), func(u Update) bool { return u.ReplacedBy == "" })
	}
	s.out.Held = s.blocked(s.have, s.updates)
	s.names = slices.DeleteFunc(s.names, func(name string) bool { return s.have.named(name).has(Package.held) })
	if work = s.all || len(s.names) > 0; work && s.verb == "upgrade" {
		return s.mgr.narrow(ctx, s.task, s.updates)
	}
	return s.task, work, nil
}

// keptBack returns the packages that an upgrade has left out although they are not held.
func (s *session) keptBack(changes []Change) []string {
	var names []string
	for _, u := range s.updates {
		isTaken := u.Reason == "" && slices.ContainsFunc(changes, func(c Change) bool { return c.Name == u.Name })
		if !isTaken && !s.have.named(u.Name).has(Package.held) {
			names = append(names, u.Name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxHeld)]
}

// listTime limits the last listing of a call that has ended. The overlord waits 5 s for a cancelled call.
const listTime = 3 * time.Second

// transact downloads what a task needs, runs its transaction, and lists the packages again.
func (s *session) transact(ctx context.Context, t task) error {
	var started, mustChange bool
	err := retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) error {
		planned, err := s.mgr.download(ctx, t)
		if err == nil {
			err = s.checkPlan(ctx, planned)
		}
		if err != nil {
			return err
		}
		mustChange = len(planned) > 0 && !t.reinstall
		planned = Changed{}.with(withStates(planned, s.have, s.have.finished(Package.unconfigured)), s.have).Changes
		out, err := s.mgr.do(ctx, t)
		switch {
		case errors.Is(err, process.ErrStillRunning):
			s.out = s.out.stillRunning(planned, t.verb == s.verb && !t.reinstall)
		case err == nil || !s.mgr.locked(err):
			started = true
			s.touch(planned, out)
		}
		return err
	})
	if !started {
		return err
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), listTime)
		defer cancel()
	}
	have, listErr := listSorted(ctx, s.mgr)
	if err == nil && mustChange && slices.Equal(have, s.have) {
		err = errors.New(s.mgr.name() + " made none of the planned changes; it may be configured to only download " +
			"or simulate")
	}
	if listErr == nil {
		s.have = have
	}
	return cmp.Or(err, listErr)
}

// touch notes the packages that a transaction may have changed. Its output names those that came after the plan.
func (s *session) touch(planned []Change, output string) {
	for _, c := range planned {
		s.touched[c.Name] = true
	}
	for _, word := range strings.FieldsFunc(output, func(r rune) bool { return r <= ' ' || r == ':' || r == ',' }) {
		s.touched[word] = true
	}
}

// stillRunning returns the answer of a call that ends before its transaction. last is false for a repair.
func (c Changed) stillRunning(planned []Change, last bool) Changed {
	c.Changed, c.Running = len(planned) > 0, planned
	c.Note = c.Manager + " is still running and will finish these changes; package.list shows busy until then"
	if !last {
		c.Note += ". These changes only complete an earlier, interrupted run; repeat the call to make the " +
			"requested ones"
	}
	return c
}
