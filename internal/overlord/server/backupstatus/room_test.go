package backupstatus

import (
	"testing"
	"time"
)

func TestWarningComesWhileTwoBackupsStillFit(t *testing.T) {
	const mb, gb = 1 << 20, 1 << 30
	here := History{Made: time.Unix(1, 0), File: "/backup/a.tar.gz", SameDisk: true}
	elsewhere := History{Made: time.Unix(1, 0), File: "/backup/a.tar.gz"}
	piped := History{Made: time.Unix(1, 0)}
	for _, c := range []struct {
		name                  string
		history               History
		store, archive        int64
		freeState, freeBackup int64
		want                  string // want is the directory that is at risk.
	}{
		{name: "a new installation", store: mb, freeState: 2 * gb},
		{name: "a store of a fifth of the disk", history: here, store: 10 * gb, freeState: 39 * gb},
		{name: "a copy, two archives and the margin just fit", store: 5 * gb, freeState: 17 * gb, want: "/state"},
		{name: "archives with capsules", history: here, store: mb, archive: 4 * gb, freeState: 10 * gb, want: "/state"},
		{name: "archives on a roomy disk", history: elsewhere, store: 5 * gb, freeState: 17 * gb, freeBackup: 20 * gb},
		{
			name: "archives on a tight disk", history: elsewhere, store: 5 * gb,
			freeState: 17 * gb, freeBackup: 12 * gb, want: "/backup",
		},
		{name: "archives into a pipe", history: piped, store: 5 * gb, freeState: 17 * gb},
		{name: "the copy just fits", history: piped, store: 5 * gb, freeState: 7 * gb, want: "/state"},
	} {
		free := map[string]int64{"/state": c.freeState, "/backup": c.freeBackup}
		got := ""
		for _, need := range listNeeds("/state", c.history, c.store, c.archive) {
			if need.isAtRisk(free[need.dir], 50*gb) {
				got += need.dir
			}
		}
		if got != c.want {
			t.Errorf("%s: at risk is %q; want %q", c.name, got, c.want)
		}
	}
}
