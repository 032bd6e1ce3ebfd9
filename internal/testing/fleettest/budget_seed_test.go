//go:build bench

package fleettest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/testing/fleettest"
)

// storeInventories writes the rows that the reports of simulated machines would leave, with one upgrade for each.
// Thousands of real observers would need more memory than one process has.
func storeInventories(t *testing.T, n *fleettest.TreeNode, machines int) {
	t.Helper()
	n.Kill()
	defer n.Up()
	db, err := sql.Open("sqlite", filepath.Join(n.State, "store.db"))
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	run := func(query string, args ...any) {
		if _, err := db.ExecContext(t.Context(), query, args...); err != nil {
			t.Fatal(errors.Join(err, db.Close()))
		}
	}
	encode := func(values map[string]string) inventory.Items {
		items, _ := inventory.NewItems(values) // They are within the limits.
		return items
	}

	run("BEGIN")
	now, digests := time.Now().UnixMilli(), make(map[string][]string)
	for _, section := range inventory.Sections() {
		for image := range fleettest.Images {
			base := encode(fleettest.ListImageItems(image, section))
			digests[section] = append(digests[section], base.Digest())
			run("INSERT OR IGNORE INTO inventory_bases VALUES ($1, CAST($2 AS BLOB))", base.Digest(), string(base))
		}
	}
	for i := range machines {
		name := fmt.Sprintf("m%04d", i+1)
		run("INSERT INTO inventories VALUES ($1, 'feed', 0, $2, $3, 0)", name, now, string(inventory.Deb))
		for section, bases := range digests {
			run("INSERT INTO inventory_sections VALUES ($1, $2, $3, CAST($4 AS BLOB), $3, '', 1, 1, 0, 0, 0)",
				section, name, bases[i%fleettest.Images], string(encode(fleettest.ListOwnItems(i, section))))
		}

		upgraded := fleettest.ListOwnItems(i, inventory.Packages)
		before := make(map[string]string)
		for item := range upgraded {
			before[item] = "2.0-1"
		}
		run("INSERT INTO inventory_changes VALUES ($1, $2, $3, 1, 0, 0, x'', $4, $5)",
			name, inventory.Packages, now-int64(i), []byte(encode(before)), []byte(encode(upgraded)))
	}
	run("COMMIT")
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}
