package store

import (
	"context"
	"slices"
	"time"

	"dominion/internal/store/column"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/work/maintenance"
)

// Maintenance is the maintenance of one machine.
type Maintenance struct {
	Machine string
	maintenance.Period
}

var maintenanceColumns = column.List[Maintenance](func(m *Maintenance) []column.Column {
	return []column.Column{
		column.Of("machine", &m.Machine),
		column.Of("since_ms", column.Time(&m.Since)),
		column.Of("until_ms", column.Time(&m.Until)),
		column.Of("operator", &m.By),
		column.Of("reason", &m.Reason),
	}
})

// metaMaintenance holds further periods, by machine. The table maintenance has only the longest begun period of each
// machine, which is all that older stores have.
var metaMaintenance = meta.NewFamily[morePeriods]("maintenance/", meta.JSON, meta.Fail)

// morePeriods has the shorter and the planned periods of one machine.
type morePeriods struct {
	Machine string               `json:"machine"`
	Periods []maintenance.Period `json:"periods"`
}

// PutMaintenance replaces the periods of a machine with those that it has in t, which may be none.
func (tx *Tx) PutMaintenance(ctx context.Context, machine string, t maintenance.Table) (err error) {
	longest, hasBegun := t.FindLongest(machine, time.Time{})
	if hasBegun {
		err = tx.upsert(ctx, "maintenance", "machine", maintenanceColumns(&Maintenance{machine, longest}))
	} else {
		err = tx.exec(ctx, "DELETE FROM maintenance WHERE machine = $1", machine)
	}
	if err != nil {
		return err
	}

	others := slices.DeleteFunc(slices.Clone(t[machine]), func(p maintenance.Period) bool { return p == longest })
	if len(others) == 0 {
		return metaMaintenance.At(machine).Delete(ctx, tx)
	}
	return metaMaintenance.At(machine).Set(ctx, tx, morePeriods{machine, others})
}

// AllMaintenance returns every period, also those whose time is over.
func (r *Reader) AllMaintenance(ctx context.Context) (maintenance.Table, error) {
	rows, err := scan.All(ctx, r.q, maintenanceColumns.Scan, maintenanceColumns.Selection()+" FROM maintenance")
	if err != nil {
		return nil, err
	}
	t := make(maintenance.Table, len(rows))
	for _, row := range rows {
		row.Since, row.Until = row.Since.UTC(), row.Until.UTC()
		t[row.Machine] = []maintenance.Period{row.Period}
	}

	others, err := metaMaintenance.All(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, more := range others {
		t[more.Machine] = append(t[more.Machine], more.Periods...)
	}
	return t, nil
}
