//go:build system

package store_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/store/pgtest"
	"dominion/internal/store/snapshot"
	"dominion/internal/store/storetest"
)

func quiet(int64, int64, string) {}

// A store goes to PostgreSQL and back to a file with every byte of every table.
func TestCopy(t *testing.T) {
	t.Parallel()
	from, k := fresh(t), new(storetest.Keeper)
	opt := storetest.Options(t, k)
	db := from.Open(t, opt)
	job := fill(t, db)
	closeDB(t, db)
	opt.Outside = storetest.Outside(k.Note())
	want := oddRows(t, from)

	server := pgtest.New(t)
	there := server.Database()
	broken, cancel := context.WithCancel(t.Context())
	_, err := snapshot.Copy(broken, string(from), there, opt, func(done, total int64, _ string) {
		if done > total/2 {
			cancel()
		}
	})
	if err == nil {
		t.Fatal("Copy was broken off and says nothing")
	}
	did, err := snapshot.Copy(t.Context(), string(from), there, opt, quiet)
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for _, r := range want {
		rows += len(r)
	}
	if did.Tables != len(want) || did.Rows != int64(rows) || did.Log.Size != 310 || did.Log.Results != 3 {
		t.Errorf("Copy = %+v, log %+v; want %d tables, %d rows, 310 records and 3 results", did, did.Log, len(want), rows)
	}
	if _, err := snapshot.Copy(t.Context(), string(from), there, opt, quiet); err == nil || !strings.Contains(err.Error(), "already contains tables") {
		t.Errorf("Copy to where a store is = %v; want a refusal", err)
	}
	back := fresh(t)
	if _, err := snapshot.Copy(t.Context(), there, string(back), opt, quiet); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, dump(t, back)); d != "" {
		t.Errorf("there and back (-before +after):\n%s", d)
	}

	db = database(there).Open(t, opt)
	defer db.Close()
	if db.AuditProblem() != "" {
		t.Errorf("AuditProblem of the copy = %q", db.AuditProblem())
	}
	if j, err := db.Job(t.Context(), job.ID); err != nil || j.Names != job.Names {
		t.Errorf("Job in the copy = %+v, %v", j, err)
	}
	storetest.Update(t, db, note)
	storetest.Verify(t, db, k.Note())
	if _, err := snapshot.Copy(t.Context(), there, string(fresh(t)), opt, quiet); err == nil || !strings.Contains(err.Error(), "another overlord uses the store") {
		t.Errorf("Copy of a store in use = %v; want a refusal", err)
	}
}

// What does not hold is not copied.
func TestCopyRefuses(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	for _, tt := range []struct {
		name, want string
		change     func(t *testing.T, from file)
	}{
		{
			"a changed record", "failed verification, so nothing was copied: records 7 to 7",
			func(t *testing.T, from file) {
				leaf, hash := forged(t)
				exec(t, from, "UPDATE records SET leaf = $1, hash = $2 WHERE idx = 7", leaf, hash[:])
			},
		},
		{"a cut tail", "failed verification", func(t *testing.T, from file) {
			exec(t, from, "DELETE FROM records WHERE idx >= 300")
			exec(t, from, "DELETE FROM checkpoints WHERE size > 300")
		}},
		{"a newer schema", "written by a newer program", func(t *testing.T, from file) {
			exec(t, from, "UPDATE meta SET value = '99' WHERE name = 'schema'")
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			from, k := fresh(t), new(storetest.Keeper)
			opt := storetest.Options(t, k)
			db := from.Open(t, opt)
			fill(t, db)
			closeDB(t, db)
			opt.Outside = storetest.Outside(k.Note())
			tt.change(t, from)
			to := server.Database()
			if _, err := snapshot.Copy(t.Context(), string(from), to, opt, quiet); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Copy = %v; want %q", err, tt.want)
			}
			if tables := server.SQL(to[strings.LastIndex(to, "/")+1:strings.Index(to, "?")], "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"); tables != "0" {
				t.Errorf("%s tables are left", tables)
			}
		})
	}
	nothing := fresh(t)
	if _, err := snapshot.Copy(t.Context(), string(nothing), server.Database(), storetest.Options(t, new(storetest.Keeper)), quiet); err == nil || !strings.Contains(err.Error(), "the database file does not exist") {
		t.Errorf("Copy of nothing = %v", err)
	}
}

// oddRows puts a row into every table that has none, of values that engines like to
// change, and gives all there are.
func oddRows(t *testing.T, place file) map[string][]string {
	t.Helper()
	for name, rows := range dump(t, place) {
		if len(rows) > 0 || name == "recoveries" { // one of these would begin an epoch
			continue
		}
		raw := open(t, place)
		found, err := raw.QueryContext(t.Context(), "SELECT type, \"notnull\" FROM pragma_table_info($1)", name)
		if err != nil {
			t.Fatal(err)
		}
		var values []string
		for found.Next() {
			var kind string
			var needed bool
			if err := found.Scan(&kind, &needed); err != nil {
				t.Fatal(err)
			}
			switch {
			case !needed && kind == "BLOB":
				values = append(values, "NULL")
			case kind == "BLOB":
				values = append(values, []string{"x''", "x'00ff5c01'"}[len(values)%2])
			case kind == "TEXT":
				values = append(values, "CAST(x'c3a95c0001ff27' AS TEXT)")
			default:
				values = append(values, "-9007199254740993")
			}
		}
		if err := found.Err(); err != nil {
			t.Fatal(err)
		}
		rawExec(t, place, "INSERT INTO "+name+" VALUES ("+strings.Join(values, ", ")+")")
	}
	return dump(t, place)
}

// dump returns every row of every table, sorted.
func dump(t *testing.T, place file) map[string][]string {
	t.Helper()
	raw := open(t, place)
	out := make(map[string][]string)
	for _, name := range rowsOf(t, raw, "%s", "SELECT name FROM sqlite_master WHERE type = 'table'") {
		name = strings.Trim(name, "[]")
		out[name] = rowsOf(t, raw, "%#v", "SELECT * FROM "+name)
	}
	return out
}

func open(t *testing.T, place file) *sql.DB {
	t.Helper()
	raw, err := sql.Open("sqlite", string(place))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	return raw
}

func rowsOf(t *testing.T, raw *sql.DB, format, query string) (out []string) {
	t.Helper()
	found, err := raw.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	columns, err := found.Columns()
	if err != nil {
		t.Fatal(err)
	}
	for found.Next() {
		row, places := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			places[i] = &row[i]
		}
		if err := found.Scan(places...); err != nil {
			t.Fatal(err)
		}
		out = append(out, fmt.Sprintf(format, row))
	}
	if err := found.Err(); err != nil {
		t.Fatal(err)
	}
	slices.Sort(out)
	return out
}
