package directory

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unique"

	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// MaxBranchRecords bounds the bytes of the records of a direct sub-overlord and of all below it.
	MaxBranchRecords = 32 << 20

	maxVersion = 64
	maxText    = 500 // maxText bounds the operator and the reason of a maintenance.
	entryBytes = 16  // entryBytes is what a name, label, group or maintenance counts beside its text.
)

// Records is what one sub-overlord has last said of the machines at all levels below it. It never changes.
type Records struct {
	Via string
	// Version is empty for a released sub-overlord, which cannot tell when its records change. Such a one reports only
	// the labels of its own machines, and all its groups look static.
	Version   string
	Catalogue session.GroupCatalogue
	Size      int // Size is what the records count against MaxBranchRecords.

	machines map[string]*session.MachineRecord
	resting  int // resting counts the maintenances of all machines.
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
	for _, record := range r.machines {
		if found := record.Labels[key]; found != "" && (value == "" || value == found) {
			return true
		}
	}
	return false
}

// Equal reports whether other records, which may be nil, have the same version and content.
func (r *Records) Equal(other *Records) bool {
	return other != nil && r.Version == other.Version &&
		reflect.DeepEqual(r.Catalogue, other.Catalogue) && reflect.DeepEqual(r.machines, other.machines)
}

// Apply returns the records that follow from the pages of an answer, which comes from outside. They may have room
// bytes; more is an error with the code TooMany.
func (r *Records) Apply(pages []session.DirectoryResult, room int) (*Records, error) {
	first := pages[0]
	if len(first.Version) > maxVersion {
		return nil, errMalformed("the version has %d bytes", len(first.Version))
	}

	next := &Records{Via: r.Via, machines: make(map[string]*session.MachineRecord)}
	if first.IsChange {
		*next = *r
		next.machines = maps.Collect(maps.All(r.machines))
	}
	next.Version = first.Version // A later page may be newer, so the next answer may repeat some of it.
	if first.Catalogue != nil {
		if err := next.setCatalogue(*first.Catalogue); err != nil {
			return nil, err
		}
	}

	for _, page := range pages {
		if page.IsChange != first.IsChange {
			return nil, errMalformed("its pages do not fit together")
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
	return call.Errorf(call.TooMany, "the labels and groups of its branch have more than %d MiB", MaxBranchRecords>>20)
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
		record, err := checkRecord(shared.MachineRecord)
		if err != nil {
			return err
		}

		size := MeasureRecord(record)
		for _, name := range names {
			work += size
			r.put(name, record)
			if max(r.Size, work) > room {
				return ErrTooManyRecords()
			}
		}
	}
	if r.Size > room {
		return ErrTooManyRecords()
	}
	return nil
}

// put sets the record of a machine, or deletes it for nil.
func (r *Records) put(name string, record *session.MachineRecord) {
	if old := r.machines[name]; old != nil {
		r.Size -= len(name) + MeasureRecord(old)
		r.resting -= len(old.Maintenance)
		delete(r.machines, name)
	}
	if record != nil {
		r.Size += len(name) + MeasureRecord(record)
		r.resting += len(record.Maintenance)
		r.machines[name] = record
	}
}

// checkRecord returns a valid copy of a record, which shares its texts with other records.
func checkRecord(in session.MachineRecord) (*session.MachineRecord, error) {
	if err := label.Set(in.Labels).Check(); err != nil {
		return nil, errMalformed("%v", err)
	}

	out := &session.MachineRecord{SinceMs: in.SinceMs}
	if len(in.Labels) > 0 {
		out.Labels = make(map[string]string, len(in.Labels))
	}
	for key, value := range in.Labels {
		out.Labels[unique.Make(key).Value()] = value
	}
	for _, group := range in.Groups {
		if err := checkGroupName(group); err != nil {
			return nil, err
		}
		out.Groups = append(out.Groups, unique.Make(group).Value())
	}
	out.Groups = nameset.Sort(out.Groups)
	for _, p := range in.Maintenance {
		p.Operator = truncate.Line(p.Operator, maxText)
		p.Reason = truncate.Line(p.Reason, maxText)
		p.SinceMs = BoundTime(p.SinceMs)
		p.UntilMs = BoundTime(p.UntilMs)
		out.Maintenance = append(out.Maintenance, p)
	}
	return out, nil
}

// BoundTime drops a time that RFC 3339 cannot write, since one such time would spoil a whole list.
func BoundTime(ms int64) int64 {
	const year10000 = 253_402_300_800_000
	if ms < 0 || ms >= year10000 {
		return 0
	}
	return ms
}

// MeasureRecord estimates the encoded size of a record.
func MeasureRecord(r *session.MachineRecord) int {
	size := 2 * entryBytes
	for key, value := range r.Labels {
		size += len(key) + len(value) + entryBytes
	}
	for _, group := range r.Groups {
		size += len(group) + entryBytes
	}
	for _, p := range r.Maintenance {
		size += len(p.Operator) + len(p.Reason) + 6*entryBytes
	}
	return size
}

func measureCatalogue(c session.GroupCatalogue) int {
	size := len(strings.Join(c.Sources, "")) + len(c.Sources)*entryBytes
	for name, d := range c.Groups {
		size += len(name) + len(d.Target) + len(d.Where) + entryBytes
	}
	return size
}

// ShareRecords folds the names of those of some machines that have the same record, and returns the others.
func ShareRecords(
	names []string, records map[string]*session.MachineRecord,
) (shared []session.SharedRecord, without []string) {
	machines := make(map[*session.MachineRecord][]string)
	for _, name := range names {
		machines[records[name]] = append(machines[records[name]], name)
	}
	for record, names := range machines {
		if record != nil {
			shared = append(shared, session.SharedRecord{Machines: target.Fold(names), MachineRecord: *record})
		}
	}
	return shared, machines[nil]
}

// storedRecords is the form of Records in the store.
type storedRecords struct {
	Via string `json:"via"`
	session.DirectoryResult
}

// MarshalJSON implements json.Marshaler.
func (r *Records) MarshalJSON() ([]byte, error) {
	shared, _ := ShareRecords(slices.Sorted(maps.Keys(r.machines)), r.machines)
	page := session.DirectoryResult{Version: r.Version, Records: shared, Catalogue: &r.Catalogue}
	return json.Marshal(storedRecords{Via: r.Via, DirectoryResult: page})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Records) UnmarshalJSON(text []byte) error {
	var stored storedRecords
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	read, err := (&Records{Via: stored.Via}).Apply([]session.DirectoryResult{stored.DirectoryResult}, MaxBranchRecords)
	if err == nil {
		*r = *read
	}
	return err
}
