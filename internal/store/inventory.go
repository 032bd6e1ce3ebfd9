package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"dominion/internal/machine/inventory"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
)

// Inventory is the state of one machine's reports. The times of inventories are Unix milliseconds.
type Inventory struct {
	Machine string
	Feed    string
	Next    int64 // It is the index of the next difference in the feed.
	SeenMs  int64 // The last complete report came then.
	Scheme  string
	Stopped bool // An agent without an inventory has connected since.
}

var inventoryColumns = column.List[Inventory](func(i *Inventory) []column.Column {
	return []column.Column{
		column.Of("machine", &i.Machine),
		column.Of("feed", &i.Feed),
		column.Of("next_idx", &i.Next),
		column.Of("seen_ms", &i.SeenMs),
		column.Of("scheme", &i.Scheme),
		column.Of("stopped", column.Flag(&i.Stopped)),
	}
})

// InventorySection is the present state of one section of a machine.
type InventorySection struct {
	Section, Machine string
	Base             string // It is the digest of the items that Patch changes. It is empty if there are none.
	Patch            inventory.Items
	Digest           string // It is that of the result, and empty if the section was never read.
	Problem          string
	FirstMs          int64 // The history is complete from then on.
	ChangedMs        int64
	History          int64 // It is at least the size of all its stored changes.
	Trimmed          bool  // Changes were dropped for their size.
	KnownMs          int64 // With a problem, it is the time of the last report without one.
}

var sectionColumns = column.List[InventorySection](func(s *InventorySection) []column.Column {
	return []column.Column{
		column.Of("section", &s.Section),
		column.Of("machine", &s.Machine),
		column.Of("base", &s.Base),
		column.Of("patch", itemsField{&s.Patch}),
		column.Of("digest", &s.Digest),
		column.Of("problem", &s.Problem),
		column.Of("first_ms", &s.FirstMs),
		column.Of("changed_ms", &s.ChangedMs),
		column.Of("known_ms", &s.KnownMs),
		column.Of("trimmed", column.Flag(&s.Trimmed)),
		column.Of("history", &s.History),
	}
})

// itemsField stores items as bytes.
type itemsField struct{ items *inventory.Items }

func (f itemsField) Stored() any { return column.NotNull([]byte(*f.items)) }

// Scan implements sql.Scanner.
func (f itemsField) Scan(src any) error {
	b, ok := src.([]byte)
	if !ok && src != nil {
		return fmt.Errorf("the stored inventory items have the unexpected type %T", src)
	}
	*f.items = inventory.Items(b)
	return nil
}

// maxInventoryLookups is the number of machines above which reading all rows is quicker than asking for each.
const maxInventoryLookups = 50

// readOfMachines returns the rows of a query by machine. It has at least those of the named machines. The query ends
// within its WHERE clause.
func readOfMachines[T any](
	ctx context.Context, q scan.Querier, scanOne func(scan.Row) (T, error), machines []string, query string, args ...any,
) (out []T, _ error) {
	if len(machines) > maxInventoryLookups {
		return scan.All(ctx, q, scanOne, query, args...)
	}
	query += fmt.Sprintf(" AND machine = $%d", len(args)+1)
	for _, machine := range machines {
		rows, err := scan.All(ctx, q, scanOne, query, append(slices.Clip(args), machine)...)
		if err != nil {
			return nil, err
		}
		out = append(out, rows...)
	}
	return out, nil
}

// Inventories returns the rows of the machines that have one, and perhaps of others.
func (r *Reader) Inventories(ctx context.Context, machines []string) ([]Inventory, error) {
	query := inventoryColumns.Selection() + " FROM inventories WHERE true"
	return readOfMachines(ctx, r.q, inventoryColumns.Scan, machines, query)
}

// InventorySections returns one section of the machines that have it, and perhaps of others.
func (r *Reader) InventorySections(ctx context.Context, section string, machines []string) ([]InventorySection, error) {
	query := sectionColumns.Selection() + " FROM inventory_sections WHERE section = $1"
	return readOfMachines(ctx, r.q, sectionColumns.Scan, machines, query, section)
}

// ListIrregularInventories returns the machines that lack a section, or of which a section has a problem or lacks the
// history since a time. Zero asks for all history that was ever there. It may return other machines than those named.
func (r *Reader) ListIrregularInventories(ctx context.Context, machines []string, sinceMs int64) ([]string, error) {
	troubled, err := readOfMachines(ctx, r.q, scan.Text, machines, "SELECT machine FROM inventory_sections WHERE "+
		"(problem <> '' OR digest = '' OR trimmed <> 0 OR first_ms > $1)", cmp.Or(sinceMs, math.MaxInt64))
	if err != nil {
		return nil, err
	}
	lacking, err := readOfMachines(ctx, r.q, scan.Text, machines, "SELECT machine FROM inventories i WHERE "+
		"(SELECT count(*) FROM inventory_sections s WHERE s.machine = i.machine) < $1", len(inventory.Sections()))
	return append(troubled, lacking...), err
}

// InventorySectionsOf returns all sections of a machine.
func (r *Reader) InventorySectionsOf(ctx context.Context, machine string) ([]InventorySection, error) {
	query := sectionColumns.Selection() + " FROM inventory_sections WHERE machine = $1"
	return scan.All(ctx, r.q, sectionColumns.Scan, query, machine)
}

// InventoryBase returns the items of a digest.
func (r *Reader) InventoryBase(ctx context.Context, digest string) (inventory.Items, error) {
	b, err := scan.One(ctx, r.q, scan.Bytes, "inventory "+digest,
		"SELECT items FROM inventory_bases WHERE digest = $1", digest)
	return inventory.Items(b), err
}

// PutInventory creates or replaces a machine's row. Most reports change no package, so NoteMachine is up to the caller.
func (tx *Tx) PutInventory(ctx context.Context, i Inventory) error {
	return tx.upsert(ctx, "inventories", "machine", inventoryColumns(&i))
}

// StopInventory notes that a machine's agent keeps no inventory.
func (tx *Tx) StopInventory(ctx context.Context, machine string) error {
	tx.NoteMachine(machine)
	return tx.exec(ctx, "UPDATE inventories SET stopped = 1 WHERE machine = $1 AND stopped = 0", machine)
}

// PutInventorySection creates or replaces a section. If its base differs from formerBase, it stores the items of the
// new one, and deletes the former one unless another section has it.
func (tx *Tx) PutInventorySection(
	ctx context.Context, s InventorySection, base inventory.Items, formerBase string,
) error {
	err := tx.upsert(ctx, "inventory_sections", "section, machine", sectionColumns(&s))
	if err != nil || s.Base == formerBase {
		return err
	}
	if s.Base != "" {
		err = tx.exec(ctx, "INSERT INTO inventory_bases (digest, items) VALUES ($1, $2) ON CONFLICT (digest) DO NOTHING",
			s.Base, []byte(base))
	}
	return errors.Join(err, tx.dropUnusedBase(ctx, formerBase))
}

func (tx *Tx) dropUnusedBase(ctx context.Context, digest string) error {
	if digest == "" {
		return nil
	}
	return tx.exec(ctx, "DELETE FROM inventory_bases WHERE digest = $1 "+
		"AND NOT EXISTS (SELECT 1 FROM inventory_sections WHERE base = $1)", digest)
}

var inventoryTables = [...]string{"inventories", "inventory_sections", "inventory_changes"}

// DeleteInventory removes a machine's inventory and its history.
func (tx *Tx) DeleteInventory(ctx context.Context, machine string) error {
	tx.NoteMachine(machine)
	sections, err := tx.InventorySectionsOf(ctx, machine)
	for _, table := range inventoryTables {
		err = errors.Join(err, tx.exec(ctx, "DELETE FROM "+table+" WHERE machine = $1", machine))
	}
	for _, s := range sections {
		err = errors.Join(err, tx.dropUnusedBase(ctx, s.Base))
	}
	return err
}

// RenameInventory gives a machine's inventory to another name, in place of any that this name has.
func (tx *Tx) RenameInventory(ctx context.Context, from, to string) error {
	tx.NoteMachine(from)
	err := tx.DeleteInventory(ctx, to)
	for _, table := range inventoryTables {
		err = errors.Join(err, tx.exec(ctx, "UPDATE "+table+" SET machine = $1 WHERE machine = $2", to, from))
	}
	return err
}
