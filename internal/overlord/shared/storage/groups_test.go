package storage_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// A large group is changed in the time of its size: the store's writer, and so
// every order, waits for it.
func TestRemoveFromALargeGroup(t *testing.T) {
	t.Parallel()
	o := coretest.Open(t)
	alice := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "alice"}}
	names := make([]string, 200_000)
	for i := range names {
		names[i] = fmt.Sprintf("n%06d", i)
	}
	if _, err := o.Storage.SetGroup(t.Context(), alice, "all", slices.Clone(names), apipb.SetGroupRequest_REPLACE); err != nil {
		t.Fatal(err)
	}
	slices.Reverse(names)
	begun := time.Now()
	left, err := o.Storage.SetGroup(t.Context(), alice, "all", names[1:], apipb.SetGroupRequest_REMOVE)
	if err != nil || !slices.Equal(left, names[:1]) {
		t.Errorf("%d are left, %v; want %s alone", len(left), err, names[0])
	}
	wait.Promise(t, "200,000 names leave a group", time.Since(begun), 15*time.Second)
	if _, err := o.Storage.SetGroup(t.Context(), alice, "none", names, apipb.SetGroupRequest_REMOVE); call.CodeOf(err) != call.OK {
		t.Errorf("remove from a group that is not there: %v", err)
	}
}

// What is in memory, which targets and policy ask, is what is in the store.
func TestGroupsChangedAtOnce(t *testing.T) {
	t.Parallel()
	o := coretest.Open(t)
	alice := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "alice"}}
	const n = 64
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if _, err := o.Storage.SetGroup(t.Context(), alice, "web", []string{fmt.Sprintf("n%02d", i)}, apipb.SetGroupRequest_ADD); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if members, _ := o.Storage.Group("web"); len(members) != n {
		t.Errorf("%d members in memory; want %d", len(members), n)
	}
}

// A change whose caller leaves is in memory as it is in the store.
func TestGroupChangedAndCallerLeft(t *testing.T) {
	t.Parallel()
	o := coretest.Open(t)
	alice := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "alice"}}
	ctx, leave := context.WithCancel(t.Context())
	o.Storage.GroupsLock().Lock() // the change waits here to be read again
	done := make(chan error)
	go func() {
		_, err := o.Storage.SetGroup(ctx, alice, "web", []string{"web1"}, apipb.SetGroupRequest_REPLACE)
		done <- err
	}()
	wait.Until(t, "the group is in the store", func() bool {
		rows, err := o.Storage.DB.Groups(t.Context())
		return err == nil && len(rows) == 1
	})
	leave()
	o.Storage.GroupsLock().Unlock()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if members, _ := o.Storage.Group("web"); !slices.Equal(members, []string{"web1"}) {
		t.Errorf("members in memory %q; want web1", members)
	}
}

// The cache follows every kind of change, and reads only the groups that changed.
func TestGroupCache(t *testing.T) {
	t.Parallel()
	o, ctx := coretest.Open(t), t.Context()
	k := o.Storage
	write := func(fn func(tx *store.Tx) error) {
		t.Helper()
		if err := errors.Join(k.DB.Update(ctx, fn), k.LoadGroups(ctx)); err != nil {
			t.Fatal(err)
		}
	}
	coretest.SetGroup(t, o, "db", "db1")
	coretest.SetGroup(t, o, "web", "web1")
	db, _ := k.Group("db")
	version, before := k.Groups.Version(), k.Groups.Fixed()
	if err := k.LoadGroups(ctx); err != nil || k.Groups.Version() != version {
		t.Errorf("LoadGroups = %v, and version %d becomes %d without a change", err, version, k.Groups.Version())
	}

	write(func(tx *store.Tx) error { return tx.PutGroup(ctx, store.Group{Name: "web", Live: "web*"}) })
	if _, fixed := k.Group("web"); fixed || k.LiveGroup("web") == nil || k.Groups.Version() == version || len(before) != 2 {
		t.Errorf("after web became live: fixed %v, live %v, the earlier map %v", k.Groups.Fixed(), k.LiveGroups(), before)
	}
	coretest.SetGroup(t, o, "web", "web2")
	if members, _ := k.Group("web"); !slices.Equal(members, []string{"web2"}) || k.LiveGroup("web") != nil {
		t.Errorf("after web became fixed: members %q, live %v", members, k.LiveGroups())
	}
	write(func(tx *store.Tx) error { return tx.DeleteGroup(ctx, "web") })
	if again, _ := k.Group("db"); len(k.Groups.Fixed()) != 1 || &again[0] != &db[0] {
		t.Errorf("after web was deleted: %v; want db alone, not read again", k.Groups.Fixed())
	}

	// A change is not lost when reading it fails.
	if err := k.DB.Update(ctx, func(tx *store.Tx) error { return tx.DeleteGroup(ctx, "db") }); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	_ = k.LoadGroups(ended)
	coretest.SetGroup(t, o, "mail", "mail1")
	if _, there := k.Group("db"); there {
		t.Error("db is still in the cache")
	}
}
