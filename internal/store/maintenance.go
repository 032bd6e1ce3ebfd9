package store

import (
	"context"

	"dominion/internal/maintenance"
)

// Maintenance is the maintenance of one machine.
type Maintenance struct {
	Machine string
	maintenance.Period
}

var maintenanceColumns = columnsOf[Maintenance](func(m *Maintenance) []column {
	return []column{
		{"machine", &m.Machine},
		{"since_ms", at{&m.Since}},
		{"until_ms", at{&m.Until}},
		{"operator", &m.By},
		{"reason", &m.Reason},
	}
})

// PutMaintenance replaces the maintenance of a machine.
func (tx *Tx) PutMaintenance(ctx context.Context, m Maintenance) error {
	return tx.upsert(ctx, "maintenance", "machine", maintenanceColumns(&m))
}

// DeleteMaintenance removes the maintenance of a machine, if it has one.
func (tx *Tx) DeleteMaintenance(ctx context.Context, machine string) error {
	return tx.exec(ctx, "DELETE FROM maintenance WHERE machine = $1", machine)
}

// AllMaintenance returns every row, also those whose time is over.
func (r *reader) AllMaintenance(ctx context.Context) ([]Maintenance, error) {
	return all(ctx, r.q, maintenanceColumns.scan, maintenanceColumns.selection()+" FROM maintenance")
}
