package store

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store/metatest"
)

func TestMetaBelow(t *testing.T) {
	t.Parallel()
	db, _ := faulty(t)
	err := db.Update(t.Context(), func(tx *Tx) error {
		for _, name := range []string{"sub/b", "sub/a", "sub_c", "log/sub/d"} {
			if err := metatest.Set(t.Context(), tx, name, "of "+name); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for prefix, want := range map[string][]string{"sub/": {"of sub/a", "of sub/b"}, "log/": {"of log/sub/d"}, "held/": nil} {
		got, err := metatest.Below(t.Context(), db, prefix)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("MetaBelow(%q) = %q, %v; want %q", prefix, got, err, want)
		}
	}
}

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaPolicy, `{"digest":"d","since":"2026-01-02T03:04:05Z"}`)
	metatest.CheckReleased(t, metaRestore,
		`{"since":"2026-01-02T03:04:05Z","why":"w","ended":"2026-01-02T03:04:05Z",`+
			`"revoked":["minion/a"],"banned":{"minion/b":"r"}}`)
	metatest.CheckReleased(t, metaMaintenance.At("a"),
		`{"machine":"a","periods":[{"since":"2026-01-02T03:04:05Z","until":"2026-01-02T03:04:05Z","by":"b",`+
			`"reason":"r","planned":true}]}`)
	metatest.CheckReleased(t, metaOwed.At("1-A"), `owed/1-A +/8=`)
	metatest.CheckReleased(t, metaRedacted.At("j"), call.NewJobID(time.Now()).String())
}

func TestDamagedOwedRecordIsDropped(t *testing.T) {
	db, _ := faulty(t)
	ctx := t.Context()
	err := db.Update(ctx, func(tx *Tx) error { return metatest.Set(ctx, tx, "owed/1", "x") })
	if err = errors.Join(err, db.AppendOwed(ctx)); err != nil {
		t.Fatal(err)
	}
	if _, err := metatest.Get(ctx, db, "owed/1"); !errors.Is(err, ErrNotFound) {
		t.Errorf("reading it afterwards: %v; want it gone", err)
	}
}
