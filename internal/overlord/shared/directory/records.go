package directory

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// MaxBranchRecords bounds the bytes of the records of a direct sub-overlord and of all below it.
	MaxBranchRecords = 32 << 20
	// MaxCopy bounds the bytes of a Copy, which has the marks of several overlords.
	MaxCopy = 4 * MaxBranchRecords

	maxVersion = 64
	maxKey     = 100
)

// Records is what one sub-overlord has last said of the machines at all levels below it. It never changes.
type Records struct {
	Via       string
	Version   string // Version changes with the records. It may be empty in an older store, until the site answers.
	Key       string // Key is the fingerprint of the sub-overlord. It is empty if Version is.
	Position  session.LogPosition
	Catalogue session.GroupCatalogue
	Size      int // Size is what the records count against MaxBranchRecords.

	// isComplete reports whether an operator has deleted whatever the records before these had more.
	isComplete bool

	machines map[string]*Record
	keys     map[string]string // keys has the fingerprints of the sub-overlord's own machines.
	resting  int               // resting counts the maintenances of all machines.
	dynamic  map[string]func() *storage.LiveGroup
}

// FindDynamicGroup returns nil unless the sub-overlord has a dynamic group of a name. Here and in the next methods, r
// may be nil.
func (r *Records) FindDynamicGroup(name string) *storage.LiveGroup {
	if r == nil || r.dynamic[name] == nil {
		return nil
	}
	return r.dynamic[name]()
}

// HasGroup reports whether the sub-overlord has a static or dynamic group of a name.
func (r *Records) HasGroup(name string) bool {
	if r == nil {
		return false
	}
	_, exists := r.Catalogue.Groups[name]
	return exists
}

// HasLabel reports whether some machine has a label. An empty value stands for any.
func (r *Records) HasLabel(key, value string) bool {
	if r == nil {
		return false
	}
	line := key + "="
	if value != "" {
		line += value + "\n"
	}
	inner := "\n" + line
	for _, record := range r.machines {
		if strings.HasPrefix(record.labels, line) || strings.Contains(record.labels, inner) {
			return true
		}
	}
	return false
}

// Equal reports whether other records, which may be nil, have the same version and content.
func (r *Records) Equal(other *Records) bool {
	return other != nil && r.Version == other.Version && maps.Equal(r.keys, other.keys) &&
		reflect.DeepEqual(r.Catalogue, other.Catalogue) && reflect.DeepEqual(r.machines, other.machines)
}

// Extends reports whether the records have the same groups as earlier ones, and say the same of their machines.
func (r *Records) Extends(old *Records) bool {
	if r == old || r == nil {
		return r == old
	}
	for name, record := range old.machines {
		if next := r.machines[name]; next != record && !reflect.DeepEqual(next, record) {
			return false
		}
	}
	return reflect.DeepEqual(r.Catalogue, old.Catalogue)
}

// All yields the record of each machine.
func (r *Records) All() iter.Seq2[string, *Record] { return maps.All(r.machines) }

// Apply returns the records that follow from the pages of an answer, which comes from outside. They may have room
// bytes; more is an error with the code TooMany. Records without a Via are those of a Copy.
func (r *Records) Apply(pages []session.DirectoryResult, room int) (*Records, error) {
	first := pages[0]
	if len(first.Version) > maxVersion {
		return nil, errMalformed("the version is too long (%d bytes)", len(first.Version))
	}
	if size := max(len(first.Key), len(first.Position.LogID), len(first.Position.Hash)); size > maxKey {
		return nil, errMalformed("the key or the position is too long (%d bytes)", size)
	}

	next := &Records{Via: r.Via, machines: make(map[string]*Record), keys: make(map[string]string)}
	if first.IsChange {
		*next = *r
		next.machines = maps.Collect(maps.All(r.machines))
		next.keys = maps.Collect(maps.All(r.keys))
	}
	next.isComplete = first.IsChange || first.Continues
	next.Position = first.Position
	next.Key = first.Key
	next.Version = first.Version // A later page may be newer, so the next answer may repeat some of it.
	if first.Catalogue != nil {
		if err := next.setCatalogue(*first.Catalogue); err != nil {
			return nil, err
		}
	}

	for _, page := range pages {
		if page.IsChange != first.IsChange {
			return nil, errMalformed("the pages of the response are inconsistent")
		}
		if err := next.addPage(page, room); err != nil {
			return nil, err
		}
	}
	return next, nil
}

func errMalformed(format string, args ...any) error {
	return call.Errorf(call.Invalid, "its records are malformed: %.300s", fmt.Sprintf(format, args...))
}

// ErrTooManyRecords returns the error for a branch that exceeds MaxBranchRecords.
func ErrTooManyRecords() error {
	return call.Errorf(call.TooMany, "the labels and groups below this sub-overlord exceed the limit of %d MiB",
		MaxBranchRecords>>20)
}

func (r *Records) setCatalogue(c session.GroupCatalogue) error {
	r.Size += measureCatalogue(c) - measureCatalogue(r.Catalogue)
	r.Catalogue = c
	r.dynamic = make(map[string]func() *storage.LiveGroup)
	for name, definition := range c.Groups {
		if err := checkGroupName(name); err != nil {
			return err
		}
		if definition.Target != "" {
			r.dynamic[name] = sync.OnceValue(func() *storage.LiveGroup { return CompileGroup(name, definition) })
		}
	}
	return nil
}

// CompileGroup compiles a dynamic group of another overlord. The result may be invalid.
func CompileGroup(name string, d session.GroupDefinition) *storage.LiveGroup {
	row := store.Group{Name: name, Live: d.Target, Where: d.Where}
	expr, err := target.Parse(d.Target)
	if err != nil || expr.UsesGroups() {
		return &storage.LiveGroup{Group: row, Invalid: call.Errorf(call.Invalid, "the group %s has an invalid target", name)}
	}
	return storage.NewLiveGroup(row, expr)
}

func checkGroupName(name string) error {
	if plain, err := target.GroupName(name); err != nil || plain != name {
		return errMalformed("invalid group %.80q", name)
	}
	return nil
}

func (r *Records) addPage(page session.DirectoryResult, room int) error {
	gone, err := target.Unfold(page.Gone)
	if err != nil {
		return errMalformed("%v", err)
	}
	for _, name := range gone {
		r.put(name, nil)
	}

	work := 0 // A page that repeats its names must not keep this loop busy.
	for _, shared := range page.Records {
		names, err := target.Unfold(shared.Machines)
		if err != nil {
			return errMalformed("%v", err)
		}
		record, err := readRecord(shared.MachineRecord, r.Via == "")
		if err != nil {
			return err
		}

		for _, name := range names {
			work += record.size
			r.put(name, record)
			if max(r.Size, work) > room {
				return ErrTooManyRecords()
			}
		}
	}
	for name, key := range page.Keys {
		if _, isValid := pki.ParseFingerprint(key); !isValid || r.machines[name] == nil {
			return errMalformed("invalid key of %.80q", name)
		}
		r.keys[name] = key
	}
	if r.Size > room {
		return ErrTooManyRecords()
	}
	return nil
}

// put sets the record of a machine, or deletes it for nil.
func (r *Records) put(name string, record *Record) {
	if old := r.machines[name]; old != nil {
		r.Size -= len(name) + old.size
		r.resting -= len(old.Maintenance)
		delete(r.machines, name)
		delete(r.keys, name)
	}
	if record != nil {
		r.Size += len(name) + record.size
		r.resting += len(record.Maintenance)
		r.machines[name] = record
	}
}

func measureCatalogue(c session.GroupCatalogue) int {
	size := len(strings.Join(c.Sources, "")) + len(c.Sources)*entryBytes
	for name, d := range c.Groups {
		size += len(name) + len(d.Target) + len(d.Where) + entryBytes
	}
	for _, text := range c.Policies {
		size += len(text) + entryBytes
	}
	for _, l := range c.Above {
		size += len(l.Name) + measureCatalogue(l.GroupCatalogue) + entryBytes
	}
	return size
}

// ShareRecords folds the names of those of some machines that have the same record, and returns the others.
func ShareRecords[R any](
	names []string, records map[string]*R, encode func(*R) session.MachineRecord,
) (shared []session.SharedRecord, without []string) {
	machines := make(map[*R][]string)
	for _, name := range names {
		machines[records[name]] = append(machines[records[name]], name)
	}
	for record, names := range machines {
		if record != nil {
			shared = append(shared, session.SharedRecord{Machines: target.Fold(names), MachineRecord: encode(record)})
		}
	}
	slices.SortFunc(shared, func(a, b session.SharedRecord) int { return strings.Compare(a.Machines, b.Machines) })
	return shared, machines[nil]
}

// storedRecords is the form of Records in the store.
type storedRecords struct {
	Via string `json:"via"`
	session.DirectoryResult
}

// MarshalJSON implements json.Marshaler.
func (r *Records) MarshalJSON() ([]byte, error) {
	shared, _ := ShareRecords(slices.Sorted(maps.Keys(r.machines)), r.machines, (*Record).encode)
	page := session.DirectoryResult{
		Version: r.Version, Key: r.Key, Position: r.Position, Keys: r.keys, Records: shared, Catalogue: &r.Catalogue,
	}
	return json.Marshal(storedRecords{Via: r.Via, DirectoryResult: page})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Records) UnmarshalJSON(text []byte) error {
	var stored storedRecords
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	read, err := (&Records{Via: stored.Via}).Apply([]session.DirectoryResult{stored.DirectoryResult}, MaxCopy)
	if err == nil {
		*r = *read
	}
	return err
}
