package turn

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

func TestFindBlockerKeepsChangesToOneThingApart(t *testing.T) {
	now := time.Now()
	early, own, late := &Call{rank: 1}, &Call{rank: 2}, &Call{rank: 3}
	unbegun, fresh := &Call{rank: 1, MayLock: true}, &Call{rank: 1, MayLock: true, began: now.Add(-time.Second)}
	slow, behind := &Call{rank: 1, MayLock: true, began: now.Add(-headStart)}, &Call{rank: 3, MayLock: true}
	holds := func(c *Call, things ...string) *request { return &request{call: c, things: things, isHeld: true} }
	waits := func(c *Call, things ...string) *request { return &request{call: c, things: things} }

	for _, c := range []struct {
		name     string
		requests []*request
		calls    []*Call
		want     *Call
		wantSure bool
	}{
		{name: "nobody"},
		{name: "same path", requests: []*request{holds(late, "/srv/site")}, want: late, wantSure: true},
		{name: "folder above", requests: []*request{holds(late, "/srv")}, want: late, wantSure: true},
		{name: "root", requests: []*request{holds(late, "/")}, want: late, wantSure: true},
		{name: "file below", requests: []*request{holds(late, "x", "/srv/site/a")}, want: late, wantSure: true},
		{name: "neighbour", requests: []*request{holds(early, "/srv/site2", "packages")}},
		{name: "itself", requests: []*request{holds(own, "/srv")}},
		{name: "earlier call waits", requests: []*request{waits(early, "/srv")}, want: early, wantSure: true},
		{name: "later call waits", requests: []*request{waits(late, "/srv")}},
		{name: "holder is named", requests: []*request{waits(early, "/"), holds(late, "/")}, want: late, wantSure: true},
		{name: "holder passes a waiter", requests: []*request{holds(own, "accounts"), waits(early, "/srv")}},
		{name: "earlier call has not begun", calls: []*Call{unbegun}, want: unbegun},
		{name: "earlier call has just begun", calls: []*Call{fresh}, want: fresh},
		{name: "earlier call locks nothing", calls: []*Call{slow, early}},
		{name: "later call has not begun", calls: []*Call{behind}},
	} {
		r := waits(own, "/srv/site")
		if got, isSure := findBlocker(r, append(c.requests, r), c.calls, now); got != c.want || isSure != c.wantSure {
			t.Errorf("%s: findBlocker = %v, %v; want %v, %v", c.name, got, isSure, c.want, c.wantSure)
		}
	}
}

func enterCall(ctx context.Context, table *Table, operator string) (context.Context, *Call) {
	c := &Call{
		Job: Job{Operator: operator}, MayLock: true, OnWait: func(string) {}, MayGoOn: func() error { return nil },
	}
	return table.Enter(ctx, c), c
}

func TestCallsGetALockInTheirOrderOfArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		var got []string
		for i, name := range []string{"a", "b", "c"} {
			ctx, c := enterCall(t.Context(), &table, name)
			go func() {
				defer c.Leave()
				time.Sleep(time.Duration(3-i) * time.Minute) // The last one asks first.
				c.Begin()
				if _, err := Lock(ctx, "packages"); err != nil {
					t.Error(err)
				}
				got = append(got, name)
			}()
		}

		time.Sleep(time.Hour)
		synctest.Wait()
		if !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("the calls got the lock as %v; want a, b, c", got)
		}
	})
}

func TestWaitThatTimesOutNamesItsBlocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		ctx, _ := enterCall(t.Context(), &table, "ann")
		if _, err := Lock(ctx, "/etc/motd"); err != nil {
			t.Fatal(err)
		}

		ctx, stop := context.WithTimeoutCause(t.Context(), time.Minute, &call.Error{Code: call.Timeout})
		defer stop()
		ctx, bob := enterCall(ctx, &table, "bob")
		var told []string
		bob.OnWait = func(waitsFor string) { told = append(told, waitsFor) }
		_, err := Lock(ctx, "/etc")
		if call.CodeOf(err) != call.Timeout || !strings.HasSuffix(call.DetailOf(err), " of ann") {
			t.Errorf("Lock = %v; want a timeout that names ann", err)
		}
		if len(told) != 2 || !strings.HasSuffix(told[0], " of ann") || told[1] != "" {
			t.Errorf("OnWait got %q; want ann's job, and then nothing", told)
		}
	})
}

func TestRightsAreCheckedWhenTheLockComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		ctx, ann := enterCall(t.Context(), &table, "ann")
		if _, err := Lock(ctx, "accounts"); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Minute, ann.Leave)

		revoked := errors.New("revoked")
		ctx, bob := enterCall(t.Context(), &table, "bob")
		bob.MayGoOn = func() error { return revoked }
		if _, err := Lock(ctx, "accounts"); !errors.Is(err, revoked) || len(table.requests) > 0 {
			t.Errorf("Lock = %v, and %d requests stay; want the refusal, and none", err, len(table.requests))
		}
	})
}

func TestWaitErrorKeepsTheCodeAndDetailOfItsCause(t *testing.T) {
	ann := Job{Operator: "ann"}
	text := "it has not started, because it still waited for " + ann.String()
	for _, c := range []struct {
		cause error
		want  call.Error
	}{
		{&call.Error{Code: call.Timeout}, call.Error{Code: call.Timeout, Detail: text}},
		{call.Errorf(call.Revoked, "withdrawn"), call.Error{Code: call.Revoked, Detail: text + "; withdrawn"}},
		{context.Canceled, call.Error{Code: call.Cancelled, Detail: text}},
	} {
		if got := NewWaitError(ann.String(), c.cause); *got != c.want {
			t.Errorf("NewWaitError(%v) = %v; want %v", c.cause, got, &c.want)
		}
	}
}

func TestCauseNamesTheBlockerOnlyForTheStepThatWaited(t *testing.T) {
	var table Table
	ctx, _ := enterCall(t.Context(), &table, "ann")
	if _, err := Lock(ctx, "packages"); err != nil {
		t.Fatal(err)
	}

	list, _ := enterCall(t.Context(), &table, "bob")
	first, stopFirst := context.WithCancelCause(list)
	stopFirst(&call.Error{Code: call.Timeout})
	if _, err := Lock(first, "packages"); err == nil || !errors.Is(Cause(first), err) {
		t.Errorf("Lock = %v, and Cause = %v; want the same error", err, Cause(first))
	}

	second, stopSecond := context.WithCancelCause(list)
	if err := Cause(second); err != nil {
		t.Errorf("Cause of a running step = %v; want nil", err)
	}
	own := &call.Error{Code: call.Timeout}
	stopSecond(own)
	if err := Cause(second); !errors.Is(err, own) {
		t.Errorf("Cause of a step that has not waited = %v; want %v", err, own)
	}
}
