package routes

import (
	"testing"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/text/nameset"
)

func TestMapOfAnOlderStoreIsImportedOnce(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t, "top"), t.Context()
	for _, sub := range []string{"east", "west", "silent"} {
		s.Fleet.EnrolledSub(sub)
	}
	coretest.SetGroup(t, s.Core, "prod", "db1", "db2")
	check(t, s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for key, value := range map[string]string{
			"site/east":  `{"via":"east","machines":"","subs":""}`,
			"site/west":  `{"via":"west","machines":"db[1,2]","subs":""}`,
			"holder/db1": `{"name":"db1","via":"east","left":"2026-01-02T03:04:05Z"}`,
			"holder/db2": `{"name":"db2","via":"east","left":"2026-01-02T03:04:05Z"}`,
		} {
			if err := metatest.Set(ctx, tx, key, value); err != nil {
				return err
			}
		}
		return nil
	}))

	want := nameset.Of("db1", "east", "far1", "silent", "west")
	for _, file := range []string{
		"{east, west: {db1}, silent: {far1}}",
		"{east, west: {db1, db2}, silent: {far1, far2}}",
		"{east}",
	} {
		coretest.WriteFile(t, s.Core, fileMap, file)
		check(t, s.LoadDirectory(ctx))
		check(t, s.settleDirectory(ctx))
		if d := s.Directory.Now(); !d.Names.Equal(want) || d.ListRefused().String() != "db2" {
			t.Errorf("with the file %s: %s, and %s refused; want %s, and db2", file, d.Names, d.ListRefused(), want)
		}
	}
}
