package meta_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dominion/internal/store/meta"
	"dominion/internal/store/metatest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTable(t *testing.T, rows map[string]string) (meta.Table, *strings.Builder) {
	t.Helper()
	log := new(strings.Builder)
	table := metatest.NewTable(t, slog.New(slog.NewTextHandler(log, nil)), slices.Collect(maps.Keys(rows))...)
	for name, text := range rows {
		must(t, metatest.Set(t.Context(), table, name, text))
	}
	return table, log
}

func TestFailNamesTheKeyAndGivesNoValue(t *testing.T) {
	table, _ := newTable(t, map[string]string{"n/a": "[1]", "n/b": `[2,"x"]`})
	family := meta.NewFamily[[]int]("n/", meta.JSON, meta.Fail)

	value, found, errOne := family.At("b").Get(t.Context(), table)
	values, errAll := family.All(t.Context(), table)
	if value != nil || found || values != nil {
		t.Errorf("Get = %v, %t and All = %v; want nothing", value, found, values)
	}
	for _, err := range []error{errOne, errAll} {
		if !errors.Is(err, meta.ErrDamaged) || !strings.Contains(err.Error(), `"n/b"`) {
			t.Errorf("error %v; want damage of n/b", err)
		}
	}
}

func TestWarnAndReportLogAndSkipTheValue(t *testing.T) {
	for want, rule := range map[string]meta.Rule{"level=WARN": meta.Warn, "level=ERROR msg=lost": meta.Report("lost")} {
		table, log := newTable(t, map[string]string{"n/a": "1", "n/b": "x", "n/c": "3"})
		family := meta.NewFamily("n/", meta.Decimal, rule)

		if n, found, err := family.At("b").Get(t.Context(), table); n != 0 || found || err != nil {
			t.Errorf("Get = %d, %t, %v; want it absent", n, found, err)
		}
		if all, err := family.All(t.Context(), table); !slices.Equal(all, []int64{1, 3}) || err != nil {
			t.Errorf("All = %v, %v; want 1 and 3", all, err)
		}
		if n, err := family.Count(t.Context(), table); n != 3 {
			t.Errorf("Count = %d, %v; want 3", n, err)
		}
		if strings.Count(log.String(), want) != 2 || strings.Count(log.String(), "n/b") != 2 {
			t.Errorf("the log is %q; want %s and the key for each read", log, want)
		}
	}
}

func TestFailedReadIsNeitherAbsenceNorDamage(t *testing.T) {
	table, _ := newTable(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := meta.NewKey("n", meta.Decimal, meta.Warn).Get(ctx, table); !errors.Is(err, context.Canceled) {
		t.Errorf("Get = %v; want the error of the read", err)
	}
}

func TestWritesTouchOnlyTheirKeys(t *testing.T) {
	table, _ := newTable(t, map[string]string{"a/1": "old", "a/2": "old", "b/1": "old", "bb/1": "kept"})
	ctx, a := t.Context(), meta.NewFamily("a/", meta.Text, meta.Fail)
	must(t, a.At("1").Replace(ctx, table, "new"))
	must(t, a.At("2").Delete(ctx, table))
	must(t, a.At("3").Replace(ctx, table, "never set"))
	must(t, meta.NewFamily("b/", meta.Text, meta.Fail).DeleteAll(ctx, table))

	for prefix, want := range map[string][]string{"a/": {"new"}, "b/": nil, "bb/": {"kept"}} {
		if got, err := metatest.Below(ctx, table, prefix); !slices.Equal(got, want) || err != nil {
			t.Errorf("%s has %q, %v; want %q", prefix, got, err, want)
		}
	}
}

func TestDamagedCursorStopsOnlyItsOwnFeed(t *testing.T) {
	table, log := newTable(t, map[string]string{"c": "first many"})
	key := meta.NewKey("c", meta.FeedAndIndex, meta.Fail)
	if _, _, err := meta.GetCursor(t.Context(), table, key, "first"); !errors.Is(err, meta.ErrDamaged) {
		t.Errorf("its own feed: %v; want damage", err)
	}

	c, found, err := meta.GetCursor(t.Context(), table, key, "second")
	if c != (meta.Cursor{}) || !found || err != nil || log.Len() == 0 {
		t.Errorf("another feed: %v, %t, %v, and the log %q; want the zero cursor and a warning", c, found, err, log)
	}
}

func checkEncoding[T any](t *testing.T, encoding func() meta.Encoding[T], text string, want T) {
	t.Helper()
	if got := metatest.CheckReleased(t, meta.NewKey("k", encoding, meta.Fail), text); !reflect.DeepEqual(got, want) {
		t.Errorf("%q is read as %v; want %v", text, got, want)
	}
}

func TestEncodingsAreAsReleased(t *testing.T) {
	checkEncoding(t, meta.Text, " a\n", " a\n")
	checkEncoding(t, meta.Decimal, "1798698000000", 1798698000000)
	checkEncoding(t, meta.Base64, "+/8=", []byte{0xfb, 0xff})
	checkEncoding(t, meta.JSON, `{"a":"\u003c"}`, map[string]string{"a": "<"})
	checkEncoding(t, meta.FeedAndIndex, "log+1 17", meta.Cursor{Feed: "log+1", Next: 17})
	checkEncoding(t, meta.FeedAndIndex, " 0", meta.Cursor{})
}
